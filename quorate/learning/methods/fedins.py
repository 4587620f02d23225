"""FedIns: a pool of scales and shifts, of which each image chooses its own."""

import copy
import math
from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import Annotated, Literal, cast

import torch
from pydantic import Field, PositiveFloat, PositiveInt, model_validator
from torch import nn
from torch.nn import functional

from quorate.compute.device import repeatable_attention, within_memory
from quorate.compute.tensors import Tensors
from quorate.data.encoding.lazy_images import in_batches
from quorate.learning.adapters._image_tower import image_tower
from quorate.learning.adapters._scaled_layers import scaled, widths
from quorate.learning.local import Fit, LocalMethod
from quorate.learning.method import Client, Traits, Update
from quorate.learning.recipe_warnings import recipe_warnings
from quorate.learning.setting import Setting
from quorate.learning.training import Recipe
from quorate.learning.unused_params import unused, unused_auto_steps
from quorate.schemas.method_profile import MethodProfile

SPREAD = 0.02
"""The standard deviation of the initial scales and shifts."""


class FedIns(LocalMethod):
    """Each image is scaled, shifted and classified by the slots of a shared pool whose keys are nearest to it.

    A slot has a key, a scale and a shift for CLIP's feature, and a linear head. The `chosen` slots whose keys have the
    highest cosine with an image are averaged, in training and in use. Owners train the pool, the server averages it
    slot by slot, and the model works for everybody.
    """

    when = (
        "Images come from several scanners, sites or styles, and one model should suit them all. Also try `match: 0`."
    )
    costs = "Owners of one task are trained one after the other. With many classes the updates are large."
    sends = (
        "Up and down: `slots` times (3 + classes) numbers per number of a feature, and with `inside` two more per slot "
        "and output of a layer."
    )
    paper = "Feng et al., Towards Instance-adaptive Inference for Federated Learning, arXiv 2308.06051"
    deviations = (
        "with `auto_steps` an owner with few images of many classes takes shorter steps and offsets its class counts",
        "by default one scale and shift acts on CLIP's feature; `inside: true` adds those in the image tower",
        "inside the tower there is none between the projection of queries, keys and values and the attention",
        "the heads start from the class texts, so that version 0 is close to zero-shot",
        "owners train on batches with AdamW, not image by image with SGD",
        "with privacy the keys stay as they were drawn, and `match` has no effect",
    )
    profile = MethodProfile(standardised_params={"slots": 6, "chosen": 3}, model_params=("slots", "chosen", "inside"))
    traits = Traits(standardised=True, noisy_steps=True)

    class Params(Recipe):
        """The pool, and how a client trains it.

        slots: the size of the pool. chosen: slots per image. match: the weight of the cosines between images and the
        keys that they chose in the loss; the weight of the cross entropy is 1 - match. inside: also scale and shift the
        layers of the image tower. Every image then passes through it twice per step.
        """

        slots: PositiveInt = 25
        chosen: PositiveInt = 3
        match: Annotated[float, Field(ge=0, lt=1)] = 0.1
        inside: bool = False
        lr: PositiveFloat = 1e-3
        weight: Literal["images", "uniform"] = "uniform"

        @model_validator(mode="after")
        def _has_enough(self) -> "FedIns.Params":
            if self.chosen > self.slots:
                raise ValueError(f"chosen is {self.chosen}, but there are {self.slots} slots")
            return self

    def __init__(self, params: Params) -> None:
        super().__init__(params)
        self.params: FedIns.Params = params
        if params.inside:
            self.traits = replace(self.traits, cached=False, noisy_steps=False)

    def model_warnings(self, setting: Setting) -> Iterator[str]:
        """Of the recipe, and of a pool in which images have no choice."""
        p = self.params
        yield from recipe_warnings(p, p)
        if p.inside and p.auto_steps:
            yield from unused_auto_steps(p, "`inside` has no automatic steps (set lr)")
        if p.chosen == p.slots:
            yield from unused(p, "match", because="every image takes all slots (raise slots)")

    def build(self, setting: Setting, group: str, generator: torch.Generator) -> nn.Module:
        """The pool."""
        return (TowerPool if self.params.inside else Pool)(setting, self.params.slots, self.params.chosen, generator)

    def local(self, setting: Setting, group: str, incoming: Tensors) -> Fit:
        """Train the pool; the whole loss is divided by the weight of the cross entropy."""

        def match(pool: nn.Module) -> torch.Tensor:
            return self.params.match / (1 - self.params.match) * (1 - cast(torch.Tensor, pool.matched))

        cautious = self.traits.cached and self.params.is_automatic(setting.experiment)
        return Fit(
            self.restore(setting, group, incoming), self.params.conditioned() if cautious else self.params, match
        )

    def train(self, client: Client) -> Update:
        """Train one client, and report how evenly its images use the slots: `usage`, from 0 (one slot) to 1."""
        update = super().train(client)
        if client.noise:
            return update
        trained = {name: t + update.tensors[name] for name, t in client.incoming.items()}
        pool = self.restore(client.setting, client.group, trained)
        assert isinstance(pool, Pool)
        with torch.no_grad():
            queries = (within_memory(pool.query, x) for x in in_batches(client.train.x))
            shares = torch.cat([pool.weights(query)[0] for query in queries]).mean(dim=0)
        usage = float(torch.special.entr(shares).sum()) / math.log(max(2, self.params.slots))
        return replace(update, metrics=update.metrics | {"usage": usage})


class Pool(nn.Module):
    """Slots with a key, a scale, a shift and a linear head. matched: the sum of the chosen cosines, mean of a batch."""

    stackable = False

    def __init__(self, setting: Setting, slots: int, chosen: int, generator: torch.Generator) -> None:
        super().__init__()
        classes, dim = setting.texts.shape

        def drawn(mean: float) -> nn.Parameter:
            return nn.Parameter(mean + SPREAD * torch.randn(slots, dim, generator=generator))

        self.keys, self.scales, self.shifts = drawn(0), drawn(1), drawn(0)
        self.heads = nn.Parameter(setting.texts.detach().cpu().repeat(slots, 1, 1))
        self.biases = nn.Parameter(torch.zeros(slots, classes))
        self.chosen, self.scale, self.length = chosen, setting.scale, math.sqrt(dim)
        self.matched = torch.zeros(())

    def weights(self, x: torch.Tensor) -> tuple[torch.Tensor, torch.Tensor]:
        """The weight of each slot for each image (B, M), which sum to 1, and the sum of the chosen cosines (B,)."""
        cosines = functional.normalize(x, dim=1) @ functional.normalize(self.keys, dim=1).T
        best = cosines.topk(self.chosen, dim=1)
        return torch.zeros_like(cosines).scatter(1, best.indices, 1 / self.chosen), best.values.sum(dim=1)

    def query(self, x: torch.Tensor) -> torch.Tensor:
        """The features of the unchanged backbone, by which images choose their slots: (B, D)."""
        return x

    def features(self, x: torch.Tensor, weights: torch.Tensor) -> torch.Tensor:
        """The features of images that have chosen their slots: (B, D)."""
        return x

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        """Features (B, D) -> logits (B, K)."""
        weights, cosines = self.weights(self.query(x))
        if self.training:  # torch.export, which comes later, allows no assignment
            self.matched = cosines.mean()
        seen = functional.normalize(self.features(x, weights), dim=1) * self.length  # about 1, like a layer's outputs
        adapted = (weights @ self.scales) * seen + weights @ self.shifts
        logits = self.scale / self.length * torch.einsum("bd,mkd->bmk", adapted, self.heads) + self.biases
        return (weights.unsqueeze(2) * logits).sum(dim=1)


class TowerPool(Pool):
    """A pool whose slots also have a scale and a shift for each layer of the image tower. It takes images."""

    def __init__(self, setting: Setting, slots: int, chosen: int, generator: torch.Generator) -> None:
        super().__init__(setting, slots, chosen, generator)
        tower = image_tower(setting)
        self.shared: Callable[[], nn.Module] = lambda: tower  # not a submodule, so it is neither copied nor sent
        self.own: nn.Module | None = None
        outputs = sum(widths(tower).values())
        self.layer_scales = nn.Parameter(1 + SPREAD * torch.randn(slots, outputs, generator=generator))
        self.layer_shifts = nn.Parameter(SPREAD * torch.randn(slots, outputs, generator=generator))

    def query(self, x: torch.Tensor) -> torch.Tensor:
        """One pass through the tower as it is."""
        device = next(self._tower.parameters()).device
        with repeatable_attention(device):
            features: torch.Tensor = self._tower(x.to(device))
        return features.to(x.device)

    def features(self, x: torch.Tensor, weights: torch.Tensor) -> torch.Tensor:
        """A second pass, with the mean scales and shifts of each image's slots."""
        with scaled(self._tower, weights @ self.layer_scales, weights @ self.layer_shifts):
            return self.query(x)

    def settled(self) -> nn.Module:
        """The trained model with its own copy of the tower, for predictions."""
        self.own = copy.deepcopy(self.shared()).cpu()
        return self

    @property
    def _tower(self) -> nn.Module:
        return self.shared() if self.own is None else self.own
