"""Features as the cache has them, in float16. Rows become float32 only when they are used, so memory holds one copy."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import accumulate, pairwise
from typing import Self, cast

import torch
from torch.nn import functional

from quorate.compute.device import CPU

CHUNK = 4096
"""Images that are worked on at a time. With SigLIP's inner blocks they take 88 MB in float32."""


@dataclass(frozen=True)
class HalfFeatures:
    """Stands for a float32 matrix (N, D). stored: float16 (M, D). rows: int64 (N,), those of `stored` that it has.

    unit_parts: the widths of the parts that are scaled to length 1, if any. device: where the float32 rows go.
    """

    stored: torch.Tensor
    rows: torch.Tensor
    unit_parts: tuple[int, ...] = ()
    device: torch.device = CPU

    def __len__(self) -> int:
        return len(self.rows)

    def __getitem__(self, chosen: torch.Tensor | slice) -> torch.Tensor:
        x = self.stored.index_select(0, self.rows[chosen]).float()
        for part in torch.split(x, list(self.unit_parts), dim=1) if self.unit_parts else ():
            functional.normalize(part, dim=1, out=part)
        return x.to(self.device)

    @property
    def shape(self) -> tuple[int, int]:
        """(N, D)."""
        return len(self.rows), self.stored.shape[1]

    def take(self, indices: torch.Tensor) -> Self:
        """Return only these rows, without a copy."""
        return replace(self, rows=self.rows[indices.cpu()])

    def to(self, device: torch.device) -> Self:
        """Return the same features, whose rows go to this device."""
        return replace(self, device=device)


Rows = torch.Tensor | HalfFeatures
"""Features in either form."""


def dense(x: Rows) -> torch.Tensor:
    """Return the features as a tensor."""
    return x[:] if isinstance(x, HalfFeatures) else x


def in_chunks(x: Rows, size: int = CHUNK) -> Iterator[torch.Tensor]:
    """Yield so many rows at a time. Without rows, that is one empty chunk."""
    return (x[start : start + size] for start in range(0, max(1, len(x)), size))


def parts_of(x: Rows, widths: Sequence[int]) -> list[Rows]:
    """Return the first parts of the features, without a copy. widths: of these parts, beginning with the embedding."""
    columns = [slice(start, end) for start, end in pairwise(accumulate(widths, initial=0))]
    if not isinstance(x, HalfFeatures):
        return [x[:, some] for some in columns]
    return [replace(x, stored=x.stored[:, some], unit_parts=x.unit_parts[i : i + 1]) for i, some in enumerate(columns)]


def stored_parts(x: Rows) -> list[Rows]:
    """Return the parts that are scaled to length 1, without that scaling and without a copy; none if there are none."""
    if not isinstance(x, HalfFeatures) or not x.unit_parts:
        return []
    parts = cast(list[HalfFeatures], parts_of(x, x.unit_parts))
    return [replace(part, unit_parts=()) for part in parts]


def embedding(x: Rows, dim: int) -> Rows:
    """Return the features without the statistics of inner blocks, and without a copy."""
    return parts_of(x, [dim])[0]
