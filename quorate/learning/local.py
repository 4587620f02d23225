"""`LocalMethod`: the base class of methods whose clients train by plain local steps."""

from abc import abstractmethod
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import islice

import structlog
import torch
from torch import nn

from quorate.compute import device
from quorate.compute.tensors import Tensors, size
from quorate.learning.batched_training import fit_many, padded
from quorate.learning.method import Client, Examples, Method, Update
from quorate.learning.setting import Setting
from quorate.learning.training import Penalty, Recipe, local_update, make_update, one_thread

MAX_TOGETHER = 8 * 1024 * 1024
"""Bytes of parameters that are trained together on the CPU: more would not fit into the processor's cache."""

MEMORY_SHARE = 10
"""On a GPU they may be a tenth of its memory: training takes up to five times as much as the parameters, measured for
FedCLIP's gate (`python -m benchmarks details`)."""

log = structlog.get_logger()


@dataclass(frozen=True)
class Fit:
    """What `LocalMethod.local` returns.

    module: the incoming model; each owner trains a copy. recipe: optimiser, loss, batches and epochs.
    penalty: model in training -> scalar, added to the loss of each batch. Under noise, it sees only the parameters,
    and nothing that `forward` has kept.
    """

    module: nn.Module
    recipe: Recipe
    penalty: Penalty | None = None


class LocalMethod(Method):
    """A method whose owners train a copy of the incoming model by plain local steps, and send the difference.

    Write `local` instead of `train`. The owners of one task are then trained together, which is several times as fast
    for small models and differs only by rounding. They are trained one after the other if the method also overrides
    `train`, if the module has `stackable = False`, and with noise.
    """

    @abstractmethod
    def local(self, setting: Setting, group: str, incoming: Tensors) -> Fit:
        """What the owners that start from `incoming` train, and how. Usually `Fit(self.restore(...), recipe)`.

        Return a new module each time, because two threads may train at once.
        """

    def train(self, client: Client) -> Update:
        """Train for one owner as `local` says."""
        fit = self.local(client.setting, client.group, client.incoming)
        return local_update(client, fit.module, fit.recipe, fit.penalty)

    @property
    def trains_together(self) -> bool:
        """Yes, unless the method overrides `train`, or its model passes through a tower of the backbone."""
        return type(self).train is LocalMethod.train and self.traits.cached and not self.learns_words

    @property
    def sends_plain_updates(self) -> bool:
        """Yes, unless the method trains in its own way, refines merged models, or has models of several kinds."""
        own, traits = type(self), self.traits
        is_plain = own.train_many is LocalMethod.train_many and own.refines is Method.refines
        return is_plain and self.trains_together and not (traits.mixed or traits.ensembles)

    def train_many(self, clients: Sequence[Client]) -> Iterator[Update | Exception]:
        """Train the owners of one task, which share their base version and variant, as many together as fit."""
        can_stack = len(clients) > 1 and clients[0].train.y.dim() == 1 and not clients[0].noise
        if not (self.trains_together and can_stack):
            yield from super().train_many(clients)
            return
        first = clients[0]
        fit = self.local(first.setting, first.group, first.incoming)
        if not getattr(fit.module, "stackable", True):
            yield from super().train_many(clients)
            return
        room = max(MAX_TOGETHER, device.memory(first.setting.texts.device) // MEMORY_SHARE)
        count = max(1, room // max(1, size(dict(fit.module.named_parameters()))))
        remaining = iter(clients)
        while batch := list(islice(remaining, count)):
            yield from self._together(fit, batch)

    def _together(self, fit: Fit, clients: list[Client]) -> Iterator[Update | Exception]:
        try:
            updates = _updates(fit, clients)
        except (ArithmeticError, LookupError, RuntimeError, TypeError, ValueError) as e:
            reason, halves = f"{type(e).__name__}: {e}"[:200], isinstance(e, torch.OutOfMemoryError)
        else:
            yield from updates
            return
        if halves and len(clients) > 1:
            log.info("training half as many together", clients=len(clients), reason=reason)
            middle = len(clients) // 2
            yield from self._together(fit, clients[:middle])
            yield from self._together(fit, clients[middle:])
        else:  # Perhaps one client failed, or the model cannot be stacked. Training them one by one finds out.
            log.info("training one by one", clients=len(clients), reason=reason)
            yield from super().train_many(clients)


@one_thread()
def _updates(fit: Fit, clients: list[Client]) -> list[Update]:
    generators = [client.generator("batches") for client in clients]
    fitted = fit_many(fit.module, [client.train for client in clients], fit.recipe, generators, fit.penalty)
    accuracies = _accuracies(fit.module, [client.val for client in clients])
    unchanged = {name: torch.zeros_like(t) for name, t in fit.module.state_dict().items()}
    return [
        make_update(client, fit.recipe, unchanged | f.changed, loss=f.loss, validation=validation)
        for client, f, validation in zip(clients, fitted, accuracies, strict=True)
    ]


@torch.no_grad()
def _accuracies(module: nn.Module, parts: list[Examples]) -> list[float]:
    """`accuracy` on each part, from one pass."""
    correct = (module(torch.cat([p.x for p in parts])).argmax(dim=1) == torch.cat([p.y for p in parts])).float().cpu()
    sizes = [len(p) for p in parts]
    rows = padded(correct, sizes, 0)
    shares: list[float] = (rows.sum(dim=1) / rows.new_tensor(sizes)).tolist()
    return shares
