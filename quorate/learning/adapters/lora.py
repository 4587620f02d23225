"""LoRA: low-rank changes of the image tower."""

import operator
import re
from collections.abc import Callable, Iterator
from textwrap import shorten

import torch
from pydantic import Field, PositiveFloat, PositiveInt
from torch import nn

from quorate.compute.tensors import Tensors
from quorate.learning.adapters._factored_weight import FactoredWeight
from quorate.learning.adapters._frozen_blocks import FrozenBlocks, block_names
from quorate.learning.adapters._image_tower import (
    Precision,
    TowerModel,
    image_tower,
    matrices,
    parameter_name,
    precision_for,
    precision_warnings,
)
from quorate.learning.layers import random_parameter
from quorate.learning.setting import Setting
from quorate.schemas.base import Frozen, Plugin
from quorate.schemas.errors import ConfigError


class LowRank(TowerModel):
    """The image tower with W + alpha/r B A instead of each matrix W (out, in): up is B (out, r), down is A (r, in).

    B starts at 0, and A ~ U(-1/sqrt(in), 1/sqrt(in)). The weight (out, in, h, w) of a convolution counts as a matrix
    (out, in h w). If a side of the matrix is smaller than r, the rank is that side.
    """

    def __init__(self, tower: nn.Module, setting: Setting, params: "Lora.Params", generator: torch.Generator) -> None:
        super().__init__(tower, setting.texts, setting.scale, precision_for(params.precision, setting))
        available, self.frozen = matrices(tower), None
        if params.blocks:
            frozen, trained = _split(block_names(tower), params.blocks)
            available = {name: w for name, w in available.items() if name.startswith(tuple(f"{b}." for b in trained))}
            if frozen and not setting.experiment.augment:
                self.frozen = FrozenBlocks(tower, len(frozen), setting)
        selected = {name: w for name, w in available.items() if any(t in name for t in params.targets or ("",))}
        if not selected:
            targets, names = " or ".join(params.targets) or "anything", shorten(", ".join(available) or "none", 200)
            raise ConfigError(f"lora: no matrix of this image tower matches {targets}", hint=f"its matrices: {names}")
        self.names, self.scaling = tuple(selected), params.alpha / params.rank
        self.base: Callable[[str], torch.Tensor] = lambda name: selected[name].detach()  # shared, see TowerModel
        for name, weight in selected.items():
            rows, columns = len(weight), weight[0].numel()
            rank = min(params.rank, rows, columns)
            down = random_parameter((rank, columns), columns, generator)
            self.register_parameter(f"{parameter_name(name)}-down", down)
            self.register_parameter(f"{parameter_name(name)}-up", nn.Parameter(torch.zeros(rows, rank)))

    def weights(self) -> Tensors:
        """The changed matrices."""
        return {name: self._factored(name).whole for name in self.names}

    def trained_weights(self, device: torch.device) -> Tensors:
        """The same, without computing the matrices where layers can do without."""
        return {name: self._factored(name) for name in self.names}

    def features(self, x: torch.Tensor, weights: Tensors) -> torch.Tensor:
        """The output of the tower, from that of its frozen blocks where this is faster."""
        if self.frozen and self.frozen.applies_to(x):
            return self.frozen.features(x, weights)
        return super().features(x, weights)

    def _factored(self, name: str) -> FactoredWeight:
        weight = self.base(name)
        up, down = (self.get_parameter(f"{parameter_name(name)}-{part}").to(weight.device) for part in ("up", "down"))
        return FactoredWeight.of(weight, self.scaling * up, down)


def _split(blocks: list[str], last: int) -> tuple[list[str], list[str]]:
    """The frozen blocks, and the last ones. Raises ConfigError if there are not so many."""
    if not blocks:
        raise ConfigError("lora: `blocks` needs a vision transformer or a ResNet", hint="choose matrices by `targets`")
    if last > len(blocks):
        hint = f"set blocks: {len(blocks)} or fewer"
        raise ConfigError(f"lora: `blocks` is {last}, but this image tower has only {len(blocks)}", hint=hint)
    return blocks[:-last], blocks[-last:]


class Lora(Plugin):
    """Low-rank changes of the image tower's matrices. Starts as zero-shot; every step passes through the tower.

    Images pass through the tower in each step instead of being encoded once. That is hundreds of
    times the work of an adapter on cached features, but it can change the features themselves. Updates are small.
    The method `lora` trains this adapter with settings that need no tuning.
    """

    paper = "Hu et al., LoRA: Low-Rank Adaptation of Large Language Models, arXiv 2106.09685"
    deviations = (
        "by default it changes every matrix and convolution of the image tower; the paper changes those of attention",
        "no dropout on the low-rank path",
    )
    cached = False

    class Params(Frozen):
        """rank: the rank of each change. alpha: the change is scaled by alpha / rank.

        targets: change only matrices whose names contain one of these. By default all matrices change; `[attn]` selects
        the attention of a ViT. precision: `bf16` is faster on GPUs that support it (Ampere and newer); other devices
        compute in fp32. `auto` also takes bf16 on a CPU that has it, unless the backbone encodes in fp32.
        blocks: change only the last so many blocks. A CPU then computes the others once per image.
        Their output goes into QUORATE_CACHE: 0.6 MB per image with SigLIP, and at most 4 GiB per process.
        Images that do not fit are computed again in each epoch, as are all with `augment`.
        """

        rank: PositiveInt = 4
        alpha: PositiveFloat = 8.0
        targets: tuple[str, ...] = ()
        precision: Precision = "fp32"
        blocks: PositiveInt | None = Field(default=None, exclude_if=operator.not_)

    params: Params

    def model_warnings(self, setting: Setting) -> Iterator[str]:
        """Of each target that matches no matrix, of `rank` and of `precision`. Raises ConfigError if none matches."""
        tower = image_tower(setting)
        changed = LowRank(tower, setting, self.params, torch.Generator()).names
        for target in self.params.targets:
            if not any(target in name for name in changed):
                place = "the trained blocks" if self.params.blocks else "this image tower"
                kinds = dict.fromkeys(re.sub(r".*\d\.(?=.*\.)|\.weight$", "", name) for name in matrices(tower))
                known = shorten(", ".join(kinds), 200)
                yield f"targets: {target!r} matches no matrix of {place}, so it has no effect (the tower has {known})"
        if "" in self.params.targets:
            yield "targets has no effect, because an empty name matches every matrix (remove that name)"
        most = max(min(len(w), w[0].numel()) for name, w in matrices(tower).items() if name in changed)
        if self.params.rank > most:
            yield f"rank is above the full rank of every matrix, so it only lowers alpha / rank (set {most} or less)"
        yield from precision_warnings(self.params.precision, setting)

    def build(self, setting: Setting, generator: torch.Generator) -> nn.Module:
        """The model, with r (out + in) parameters per matrix. Raises ConfigError if there is no matrix to change."""
        return LowRank(image_tower(setting), setting, self.params, generator)
