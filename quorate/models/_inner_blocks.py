"""Which inner blocks of an image tower give statistics (`model.inner_blocks`), and a backbone that encodes them.

With SigLIP, blocks 3, 6 and 9 add six vectors to the embedding, which makes 5,376 numbers. Their cache also serves runs
without inner blocks. If the tower needs `inspect_tower`, those runs must set it too.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from operator import attrgetter
from typing import Any

import torch

from quorate.models._base import Backbone
from quorate.models._clip import Clip
from quorate.models._tower_shape import NOT_INSPECTED, depth_and_width, needs_inspection
from quorate.schemas.base import canonical, digest


@dataclass(frozen=True)
class InnerBlocks:
    """numbers: of the blocks, from 1; none if the tower has no such blocks. width: the length of a token."""

    numbers: tuple[int, ...] = ()
    width: int = 0

    @property
    def statistics(self) -> tuple[int, ...]:
        """The length of each vector that follows the embedding: a mean and a deviation for each block."""
        return (self.width, self.width) * len(self.numbers)


def inner_blocks(backbone: Backbone) -> InnerBlocks:
    """The blocks after a quarter, half and three quarters of a vision transformer. Builds no model."""
    if not isinstance(backbone, Clip) or type(backbone).encode_images is not Clip.encode_images:
        return InnerBlocks()
    if "multimodal_cfg" in backbone.checkpoint.architecture:  # CoCa's embedding is not the output of its tower
        return InnerBlocks()
    shape = depth_and_width(backbone.checkpoint.architecture["vision_cfg"], inspect=backbone.checkpoint.inspects_tower)
    if shape is None:
        return InnerBlocks()
    depth, width = shape
    return InnerBlocks(tuple(sorted({max(1, depth * quarters // 4) for quarters in (1, 2, 3)})), width)


def why_no_blocks(backbone: Backbone, name: str) -> str:
    """Why `inner_blocks` has found none. name: what the user calls the backbone."""
    found = backbone.checkpoint if isinstance(backbone, Clip) else None
    if found and not found.inspects_tower and needs_inspection(found.architecture["vision_cfg"]):
        return NOT_INSPECTED
    return f"{name} is not a vision transformer with known blocks"


def _of_clip(name: str) -> Any:
    """A member that the wrapped CLIP answers for."""
    return property(attrgetter(f"_clip.{name}"))


class WithStatistics(Backbone):
    """A CLIP whose image features are its embedding and the statistics of its inner blocks, in their own cache."""

    scale = _of_clip("scale")
    preprocess = _of_clip("preprocess")
    transform = _of_clip("transform")
    takes_bytes = _of_clip("takes_bytes")
    image_variant = _of_clip("image_variant")
    device = _of_clip("device")
    is_slow = _of_clip("is_slow")
    image_batch = _of_clip("image_batch")
    use_cache = _of_clip("use_cache")
    check_weights = _of_clip("check_weights")
    load_for_encoding = _of_clip("load_for_encoding")

    def __init__(self, clip: Clip) -> None:
        self._clip, self._blocks = clip, inner_blocks(clip)

    @cached_property
    def fingerprint(self) -> str:
        """Hex sha256 over the CLIP's fingerprint and the blocks."""
        return digest(canonical([self._clip.fingerprint, "inner blocks", self._blocks.numbers]))

    @property
    def dim(self) -> int:
        """The length of the embedding and all statistics."""
        return self._clip.dim + sum(self._blocks.statistics)

    def encode_images(self, batch: torch.Tensor) -> torch.Tensor:
        """Images as the CLIP takes them -> float32 (B, dim), on the CPU."""
        return self._clip._encode_images(batch, self._blocks.numbers, self.dim)

    def encode_texts(self, texts: Sequence[str]) -> torch.Tensor:
        """The embeddings of the texts, with zeros in place of statistics."""
        return torch.nn.functional.pad(self._clip.encode_texts(texts), (0, self.dim - self._clip.dim))
