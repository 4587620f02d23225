"""The second step of a split: gives parts and folds to the units that have none yet."""

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

import numpy as np

from quorate.data.multimaps import lists_by_key
from quorate.data.splitting.group_split import Sizes, deal
from quorate.data.splitting.guard import may_test_on
from quorate.data.splitting.record_keys import USES
from quorate.data.splitting.table import NO_FOLD, Row, Table, row_units
from quorate.schemas.splits import FOLDS, Use

EVERYONE = ""
"""In place of an owner: the classes of all owners together are spread evenly too."""

SCORED = " scored "
"""Before the name of an owner: if some images may only train, the others are spread evenly by themselves too."""


def with_first_parts(drawn: Table) -> list[Row]:
    """Return the table of a first run. It is as drawn, but a held-out image that is not scored counts as learned."""
    if all(row.is_scored for row in drawn):
        return list(drawn)
    pairs = list(zip(row_units(drawn), drawn, strict=True))
    trained = {unit for unit, row in pairs if row.use == "train"}
    return [row if row.is_scored else replace(row, use="train" if unit in trained else "val") for unit, row in pairs]


def with_dealt_parts(drawn: Table, units: Sequence[str], kept: Mapping[str, Use], *, counts_kept: bool) -> list[Row]:
    """Return the table of a later run, in which new units bring the parts close to the sizes that they have in `drawn`.

    units: one for each row. kept: the parts of the other units. counts_kept: these count towards the sizes.
    """
    pairs = list(zip(units, drawn, strict=True))
    counted = [(unit, row) for unit, row in pairs if row.may_test and (counts_kept or unit not in kept)]
    parts = dict(kept)
    for stratum in lists_by_key(((row.owner, row.label), (unit, row)) for unit, row in counted).values():
        _deal_stratum(stratum, parts)
    for unit, row in pairs:
        if row.use != "free":  # the unit has only images that may not test
            parts.setdefault(unit, row.use)
    return [replace(row, use=parts.get(unit, "free")) for unit, row in pairs]


def _deal_stratum(stratum: Iterable[tuple[str, Row]], parts: dict[str, Use]) -> None:
    """Add to `parts` the other units of one class at one owner. Each goes to the part that lacks most."""
    pairs = [(unit, row) for unit, row in stratum if row.use != "free"]
    pairs.sort(key=lambda pair: (USES.index(pair[1].use), pair[1].content))
    wanted = Counter(row.use for _, row in pairs)
    sizes = Counter(unit for unit, _ in pairs)
    have = Counter(parts.get(unit) for unit, _ in pairs)
    for unit, row in pairs:
        if unit in parts:
            continue
        lacking: list[Use] = [part for part in ("train", "test", "val") if have[part] < wanted[part]]
        parts[unit] = min(lacking, key=lambda part: have[part] / wanted[part], default=row.use)
        have[parts[unit]] += sizes[unit]


def with_more_training(table: Table, *, keeps_val: bool, keeps_test: bool) -> list[Row]:
    """Return the table for cross-validation: the clients train on all their images, except those of a given test part.

    keeps_val, keeps_test: that part stays too. A held-out image counts as learned if a client now trains on its unit.
    """
    units = row_units(table)
    trains = [_trains(row, keeps_val=keeps_val, keeps_test=keeps_test) for row in table]
    may_test = may_test_on(units, (unit for unit, is_trained in zip(units, trains, strict=True) if is_trained))
    of_file = {row.content: row.use for row in sorted(table, key=lambda row: USES.index(row.use), reverse=True)}

    def changed(i: int, row: Row) -> Row:
        if trains[i] or (row.is_held_out and not may_test[i]):
            return replace(row, use="train")
        return replace(row, use=of_file[row.content]) if row.is_held_out or row.part == "free" else row

    return [changed(i, row) for i, row in enumerate(table)]


def _trains(row: Row, *, keeps_val: bool, keeps_test: bool) -> bool:
    stays = {"train": False, "val": keeps_val, "test": row.is_given or keeps_test, "free": True}
    return not stays[row.part]


def with_dealt_folds(
    table: Table, units: Sequence[str], kept: Mapping[str, int], generator: np.random.Generator, *, has_chosen: bool
) -> list[Row]:
    """Return the table with the folds of its training images. Units stay together, and classes are spread evenly.

    Images that may only train get a fold too. Otherwise the sums of a fold would be of few images, and show them.
    units: one for each row. kept: the units whose fold is decided. has_chosen: some images may only train.
    """
    pairs = list(zip(units, table, strict=True))
    dealt = [(unit, row) for unit, row in pairs if row.part == "train" and kept.get(unit) != NO_FOLD]
    sizes = _sizes(dealt, has_chosen=has_chosen)
    fixed = {unit: fold for unit, fold in kept.items() if unit in sizes}
    shares = dict.fromkeys(generator.permutation(FOLDS).tolist(), 1 / FOLDS)  # or small sites would all fill the first
    folds = fixed | deal(sizes, fixed, shares, generator, fills_gaps=False)
    return [replace(row, fold=folds.get(unit, NO_FOLD)) if row.part == "train" else row for unit, row in pairs]


def _sizes(pairs: Iterable[tuple[str, Row]], *, has_chosen: bool) -> dict[str, Sizes]:
    """How many images each unit has in each of the strata that the folds share evenly."""
    sizes = defaultdict[str, Sizes](Counter)
    for unit, row in pairs:
        strata = ((row.owner, row.label), (row.owner, None), (EVERYONE, row.label))
        sizes[unit].update(strata)
        if has_chosen and row.may_test:
            sizes[unit].update((SCORED + owner, label) for owner, label in strata)
    return sizes
