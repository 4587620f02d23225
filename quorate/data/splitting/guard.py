"""The one rule against leaks: no model is scored on a unit that it has learned from.

`may_score` holds the rule for every kind of split. Its callers only say what a unit is, and what is learned.
It compares nothing but units. So under privacy, where a unit depends on no other unit, neither does its answer.
"""

from collections import defaultdict
from collections.abc import Iterable
from dataclasses import replace

import numpy as np

from quorate.data.images import Mask
from quorate.data.splitting.record_keys import LEARNED_FROM
from quorate.data.splitting.table import Row, Table, row_units
from quorate.schemas.splits import Use

type Place = Use | int
"""A part, or the number of a fold."""

type Placed = Iterable[tuple[str, Place]]
"""The unit and the place of each of some images."""


def may_score(images: Placed, learned: Placed) -> Mask:
    """Return for each image whether it may be scored: all that is learned from its unit must lie in its own place.

    The model that a place scores leaves out that place, and learns from all others. So a test image needs a unit that
    nothing is learned from, a validation image one without training images, and the image of a fold one that is learned
    in no other fold.
    """
    places = defaultdict[str, set[Place]](set)
    for unit, place in learned:
        places[unit].add(place)
    return np.array([unit not in places or places[unit] == {place} for unit, place in images], dtype=np.bool_)


def may_test_on(units: Iterable[str], learned: Iterable[str]) -> Mask:
    """Return for the unit of each image whether it may test a model that learns from the units `learned`."""
    return may_score(((unit, "test") for unit in units), ((unit, "train") for unit in learned))


def guarded(table: Table) -> list[Row]:
    """Return the table in which no validation or test image is scored if its unit is learned in another part.

    For a test image, near copies belong to the unit too. What an earlier run has learned counts, wherever it is now.
    """
    allowed = {
        "val": _may_score_rows(table, row_units(table)),
        "test": _may_score_rows(table, row_units(table, with_near_copies=True)),
    }
    is_allowed = (row.part not in allowed or allowed[row.part][i] for i, row in enumerate(table))
    return [row if is_kept else replace(row, is_scored=False) for row, is_kept in zip(table, is_allowed, strict=True)]


def _may_score_rows(table: Table, units: Iterable[str]) -> Mask:
    pairs = list(zip(units, table, strict=True))
    learned = ((unit, row.use) for unit, row in pairs if row.use in LEARNED_FROM)
    return may_score(((unit, row.part) for unit, row in pairs), learned)
