"""An image tower whose first blocks are frozen. On a CPU their output is computed once for each image, and then read.

A GPU computes them in each step, because looking an image up would need its pixels on the CPU.
"""

import hashlib
import re
from pathlib import Path

import torch
from torch import nn
from torch.func import functional_call

from quorate.compute.standard_settings import without_autocast
from quorate.compute.tensors import Tensors
from quorate.data.encoding.tensor_cache import cache_of
from quorate.learning.setting import Setting
from quorate.learning.training import one_thread
from quorate.models._fewer_copies import with_fewer_copies
from quorate.models._module_copies import replaced

BLOCK = r"(transformer\.resblocks|trunk\.blocks|layer\d)\.\d+"
"""Names of the blocks of open_clip's vision transformers, of timm's, and of open_clip's ResNets."""


def block_names(tower: nn.Module) -> list[str]:
    """The blocks through which an image passes one after the other; none for a tower of another kind."""
    return [name for name, _ in tower.named_modules() if re.fullmatch(BLOCK, name)]


class FrozenBlocks:
    """The first `count` blocks of a tower, at least one. Copies of a model share it."""

    def __init__(self, tower: nn.Module, count: int, setting: Setting) -> None:
        *self._earlier, self._last = block_names(tower)[:count]
        self._tower, self._next = tower, block_names(tower)[count]
        self._salt = f"{setting.fingerprint} {count}".encode()
        self._folder: Path | None = setting.features.cache.folder if setting.features else None
        self._experiment = setting.experiment.name

    def __deepcopy__(self, memo: object) -> "FrozenBlocks":
        return self

    def applies_to(self, x: torch.Tensor) -> bool:
        """Whether these are plain pixels on the CPU, which need no gradient and are not being traced."""
        is_plain = type(x) is torch.Tensor and not (x.requires_grad or torch.compiler.is_compiling())
        return is_plain and x.device.type == "cpu"

    def features(self, x: torch.Tensor, weights: Tensors) -> torch.Tensor:
        """The tower's output for images (B, 3, H, W), with other weights in its later blocks."""
        skipped = dict.fromkeys(self._earlier, _Constant(x))
        rest = replaced(self._tower, skipped | {self._last: _Constant(torch.cat([self._output(row) for row in x]))})
        features: torch.Tensor = functional_call(rest, weights, (x[:1],))  # the layers before the blocks need an input
        return features

    def _output(self, image: torch.Tensor) -> torch.Tensor:
        key = hashlib.blake2b(self._salt + image.numpy().tobytes()).digest()
        return cache_of(self._folder, self._experiment).get(key, lambda: self._compute(image))

    @torch.no_grad()
    @one_thread()
    @without_autocast()
    def _compute(self, image: torch.Tensor) -> torch.Tensor:
        """One image at a time and in fp32, so that the bits do not depend on the batch or the model that came first."""
        try:
            with_fewer_copies(replaced(self._tower, {self._next: _Stop()}))(image[None])
        except _Stopped as stopped:
            return stopped.x
        raise AssertionError(f"the tower does not use its block {self._next}")


class _Constant(nn.Module):
    """Takes the place of a block, and returns a given tensor."""

    def __init__(self, value: torch.Tensor) -> None:
        super().__init__()
        self.value = value

    def forward(self, *_: object, **__: object) -> torch.Tensor:
        return self.value


class _Stopped(Exception):
    def __init__(self, x: torch.Tensor) -> None:
        self.x = x


class _Stop(nn.Module):
    """Takes the place of a block, and ends the pass with its input."""

    def forward(self, x: torch.Tensor, *_: object, **__: object) -> torch.Tensor:
        raise _Stopped(x)
