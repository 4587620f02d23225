"""The curve of a run's scores on the live page, as places in percent of its frame.

The plots of the report need matplotlib, which is too slow for a page that is made every two seconds.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import pairwise
from math import ceil, floor

from quorate.schemas.from_events.version_scores import VersionScores

OWNERS = 8
"""With more owners, they get no lines of their own."""
POINTS = 60
"""With more evaluations, only every second or third one is drawn, and always the first and the newest."""
TICKS = 5


@dataclass(frozen=True)
class Point:
    """The headline of a version. x counts from the left, and y from the top."""

    x: float
    y: float
    scores: VersionScores


@dataclass(frozen=True)
class Curve:
    """steps: the neighbouring scores that are of the same owners. Only those are joined, because a score also moves
    when an owner is missing from it. owners: the line of each. x_ticks, y_ticks: places by version and by percent.
    """

    points: list[Point]
    steps: list[tuple[Point, Point]]
    owners: dict[str, list[tuple[float, float]]]
    x_ticks: dict[int, float]
    y_ticks: dict[int, float]


def curve_of(scores: Sequence[VersionScores], version: int) -> Curve | None:
    """Return the curve up to the run's present version; None until a trained version has scores."""
    stated = {found.version: score.value for found in scores if (score := found.headline.score)}
    scores = [found for found in scores if found.version in stated]
    if not scores or not scores[-1].version:
        return None
    shown = [*scores[: -1 : ceil(len(scores) / POINTS)], scores[-1]]
    names = sorted({name for found in shown for name in found.owners})
    names = names if 1 < len(names) <= OWNERS else []
    values = [100 * stated[found.version] for found in shown]
    values += [100 * value for found in shown for value in found.owners.values() if names]
    step = _step(max(max(values) - min(values), 5))
    low, last = step * floor(min(*values, 99) / step), max(version, scores[-1].version)
    high = max(step * ceil(max(values) / step), low + step)

    def place(at: float, share: float) -> tuple[float, float]:
        return round(100 * at / last, 2), round(100 * (high - 100 * share) / (high - low), 2)

    points = [Point(*place(found.version, stated[found.version]), found) for found in shown]
    return Curve(
        points=points,
        steps=[(a, b) for a, b in pairwise(points) if a.scores.owners.keys() == b.scores.owners.keys()],
        owners={name: [place(s.version, s.owners[name]) for s in shown if name in s.owners] for name in names},
        x_ticks={at: place(at, 0)[0] for at in range(0, last + 1, _step(last))},
        y_ticks={percent: place(0, percent / 100)[1] for percent in range(low, high + 1, step)},
    )


def _step(span: float) -> int:
    """The round distance between ticks that divides a span into at most TICKS parts."""
    steps: list[int] = [digit * 10**power for power in range(12) for digit in (1, 2, 5)]
    return next(step for step in steps if step * TICKS >= span)
