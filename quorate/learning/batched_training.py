"""Trains many clients at once: the loop of `training.fit`, with the clients' models in stacked tensors.

`torch.func.vmap` applies the loss of one client to all. Each client has its own batches, number of steps and optimiser
state, so its result differs from training alone only by rounding.
"""

import math
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import accumulate

import torch
from torch import nn
from torch.func import functional_call, vmap
from torch.nn import functional

from quorate.compute.tensors import Tensors, keep_freed_memory
from quorate.learning.method import Examples
from quorate.learning.training import PADDING, BatchLoss, Penalty, Recipe, epoch, loss_by, one_thread


@dataclass(frozen=True)
class Fitted:
    """The result of one client. changed: trained minus incoming, by parameter, on the CPU. loss: see `fit`."""

    changed: Tensors
    loss: float


@one_thread()
def fit_many(
    module: nn.Module,
    parts: Sequence[Examples],
    recipe: Recipe,
    generators: Sequence[torch.Generator],
    penalty: Penalty | None = None,
) -> list[Fitted]:
    """As `fit`, for one copy of the module per client. The module itself does not change, and may be on any device.

    parts, generators: one per client; generators are of the CPU. Raises RuntimeError for a module that torch.func.vmap
    cannot handle.
    """
    keep_freed_memory()
    batch_loss, count = loss_by(module, recipe, penalty), len(parts)
    if batch_loss.loss_of is functional.cross_entropy:
        batch_loss.loss_of = cross_entropy
    schedules = [  # the batches of each client, over all epochs
        [batch for _ in range(recipe.epochs) for batch in epoch(part, recipe, generator)]
        for part, generator in zip(parts, generators, strict=True)
    ]
    order = sorted(range(count), key=lambda i: -len(schedules[i]))  # clients that still train are at the front
    start = {name: p.detach() for name, p in batch_loss.named_parameters() if p.requires_grad}
    device = next((p.device for p in start.values()), parts[0].x.device)
    stacked = {name: p.expand(count, *p.shape).clone().requires_grad_() for name, p in start.items()}
    prepared = [batch_loss.prepared(parts[i] if parts[i].x.device == device else parts[i].to(device)) for i in order]
    steps = _steps(prepared, [schedules[i] for i in order], device)
    losses = _train(batch_loss, stacked, steps, recipe)
    changed = {name: p.detach().sub_(start[name]).cpu().unbind() for name, p in stacked.items()}  # copied together
    names, fitted = _names(batch_loss), dict[int, Fitted]()
    for row, i in enumerate(order):
        own, end = {name: changed[of][row] for name, of in names.items()}, len(schedules[i])
        own = batch_loss.kept(own, parts[i])
        last_epoch = losses[end - end // recipe.epochs : end]
        fitted[i] = Fitted(own, sum(loss[row] for loss in last_epoch) / len(last_epoch) if last_epoch else math.nan)
    return [fitted[i] for i in range(count)]


def cross_entropy(logits: torch.Tensor, labels: torch.Tensor) -> torch.Tensor:
    """As torch's, which imports sympy when it is used with vmap: that takes each process two seconds."""
    real = labels != PADDING
    own = logits.log_softmax(dim=1).gather(1, torch.where(real, labels, 0)[:, None]).squeeze(1)
    return torch.where(real, -own, 0).sum() / real.sum()


def padded(values: torch.Tensor, sizes: Sequence[int], padding: int) -> torch.Tensor:
    """Cut a CPU vector into rows of these sizes. Unlike `pad_sequence`, it makes no call to torch for each row.

    >>> padded(torch.tensor([5, 6, 7]), [1, 2], -1).tolist()
    [[5, -1], [6, 7]]
    """
    is_real = torch.arange(max(sizes)) < torch.tensor(sizes)[:, None]
    return values.new_full(is_real.shape, padding).masked_scatter_(is_real, values)


def _steps(
    parts: Sequence[Examples], schedules: Sequence[list[torch.Tensor]], device: torch.device
) -> Iterator[tuple[torch.Tensor, torch.Tensor]]:
    """The batches of each step, x float32 (C, B, D) and y int64 (C, B), for the first C clients, which still train.

    Shorter batches are padded with their first row, because a model might not accept zeros.
    """
    x = torch.cat([part.x for part in parts]).to(device)
    y = torch.cat([*(part.y for part in parts), parts[0].y.new_tensor([PADDING])]).to(device)
    starts = torch.tensor(list(accumulate(map(len, parts), initial=0)))
    for step in range(max(map(len, schedules))):
        chosen = [own[step] for own in schedules if len(own) > step]
        places = padded(torch.cat(chosen), [batch.numel() for batch in chosen], -1)
        rows = torch.where(places < 0, -1, places + starts[: len(chosen), None])
        images = torch.where(rows < 0, rows[:, :1], rows).to(device)
        yield x.index_select(0, images.flatten()).view(*images.shape, *x.shape[1:]), y[rows.to(device)]


def _train(
    batch_loss: BatchLoss, stacked: Tensors, steps: Iterable[tuple[torch.Tensor, torch.Tensor]], recipe: Recipe
) -> list[list[float]]:
    """Train the stacked parameters in place. Returns, for each step, the losses of the clients that take it."""
    optimiser, active = recipe.optimise(stacked.values()), stacked
    client_losses = vmap(lambda parameters, x, y: functional_call(batch_loss, parameters, (x, y)))
    losses: list[torch.Tensor] = []
    batch_loss.train()
    for x, y in steps:
        if any(len(p) > len(y) for p in active.values()):  # some clients have finished
            active = {name: p.detach()[: len(y)].requires_grad_() for name, p in stacked.items()}
            optimiser.narrow(active.values())
        optimiser.zero_grad()
        loss = client_losses(active, x, y)
        loss.sum().backward()  # no client's loss depends on another one's parameters
        optimiser.step()
        batch_loss.after_step(active.values())
        losses.append(loss.detach())
    batch_loss.eval()
    return [loss.tolist() for loss in losses]


def _names(batch_loss: BatchLoss) -> dict[str, str]:
    """For each parameter of the model its name in the batch loss. Tied parameters share the first one's name."""
    first = {id(p): name for name, p in batch_loss.named_parameters() if p.requires_grad}
    parameters = batch_loss.module.named_parameters(remove_duplicate=False)
    return {name: first[id(p)] for name, p in parameters if p.requires_grad}
