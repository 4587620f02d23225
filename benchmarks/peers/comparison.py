"""What all parts of the comparison share: the place, and a line of the table that sums them up."""

from collections.abc import Mapping, Sequence
from itertools import zip_longest
from math import inf
from statistics import median
from typing import Self

from benchmarks.machine import Where
from benchmarks.markdown import table, verdict
from quorate.schemas.base import Frozen

QUORATE = "Quorate"


class Part(Frozen):
    """The results of one part. where: with the versions of the peers."""

    where: Where


class Row(Frozen):
    """A line of the table. figures: the median of each product. ratio: Quorate's by that of the best peer.

    The ratio is taken within each repetition. goal: the ratio at most.
    """

    work: str
    unit: str
    figures: dict[str, float]
    ratio: float
    goal: float

    @classmethod
    def of(cls, work: str, unit: str, seconds: Mapping[str, Sequence[float]], goal: float, ours: str = QUORATE) -> Self:
        """A line for seconds by product, one figure per repetition. ours: which of Quorate's set-ups it shows."""
        seconds = {QUORATE: seconds[ours]} | {n: each for n, each in seconds.items() if not n.startswith(QUORATE)}
        peers = [figures for name, figures in seconds.items() if name != QUORATE]
        best = [min(repetition) for repetition in zip_longest(*peers, fillvalue=inf)]  # one may have run less often
        ratio = median(own / other for own, other in zip(seconds[QUORATE], best, strict=False))
        figures = {name: median(each) for name, each in seconds.items()}
        return cls(work=work, unit=unit, figures=figures, ratio=ratio, goal=goal)


def goals(rows: Sequence[Row]) -> str:
    """The table of the goals, for the full report."""
    cells = [[row.work, f"{row.ratio:.2f}", f"{row.goal:.2f}", verdict(row.ratio, row.goal)] for row in rows]
    return table(["work", "Quorate / best peer", "goal at most", ""], cells)


def summary(rows: Sequence[Row]) -> str:
    """The table of docs/benchmarks.md."""
    heads = ["work", "Quorate", "peers", "Quorate / best peer"]
    cells = [
        [row.work, f"{row.figures[QUORATE]:.2f} {row.unit}",
         ", ".join(f"{name} {x:.2f} {row.unit}" for name, x in row.figures.items() if name != QUORATE),
         f"{row.ratio:.2f}"]
        for row in rows
    ]  # fmt: skip
    return table(heads, cells)
