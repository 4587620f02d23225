"""The first step of a split: finds the parts and folds that earlier runs or the data have decided.

An image is known by its content and its group, or else by its name, because it may have been saved anew.
A training image stays one even if it moves to a folder `test` or to a held-out domain, and so does its whole unit.
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence

from quorate.data.splitting.guard import may_score
from quorate.data.splitting.record_keys import LEARNED_FROM, USES, KnownKeys
from quorate.data.splitting.split_records import recorded_folds
from quorate.data.splitting.table import NO_FOLD, Row, Table
from quorate.schemas.splits import SplitRecord, Use


def kept_parts(table: Table, units: Sequence[str], known: KnownKeys) -> dict[str, Use]:
    """Return the part of each unit that has one already. units: one for each row.

    A unit whose images have several parts is scored in the one that the guard allows, and otherwise trains.
    """
    found = {(unit, use) for unit, row in zip(units, table, strict=True) for use in _decided_uses(row, known)}
    claims = sorted(found, key=lambda claim: USES.index(claim[1]))
    allowed = may_score(claims, ((unit, use) for unit, use in claims if use in LEARNED_FROM))
    return {unit: use for (unit, use), is_allowed in zip(claims, allowed, strict=True) if is_allowed or use == "train"}


def _decided_uses(row: Row, known: KnownKeys) -> set[Use]:
    """The parts that an image had, and the one that the data give it. They cannot make a validation image train."""
    uses = {use for key in (row.content, row.group, *row.aliases) for use in known.uses(key)}
    if not (uses or row.is_given):
        uses.update(known.uses(row.name))
    if row.is_given and not (row.use == "train" and "val" in uses):
        uses.add(row.use)
    return uses - {"free"}


def kept_folds(
    table: Table, units: Sequence[str], earlier: Sequence[SplitRecord], namesake: SplitRecord | None
) -> dict[str, int]:
    """Return the fold of each unit that has been learned from, or NO_FOLD if no fold may score it.

    units: one for each row. earlier: the records of the model that the run starts from.
    namesake: the record of this run, if it has begun before.
    """
    learned = list(_learned_folds(table, units, earlier, namesake))
    highest = defaultdict[str, int](int)
    for unit, fold in learned:
        highest[unit] = max(highest[unit], fold)
    allowed = may_score(highest.items(), learned)
    claims = zip(highest.items(), allowed, strict=True)
    return {unit: fold if is_allowed else NO_FOLD for (unit, fold), is_allowed in claims}


def _learned_folds(
    table: Table, units: Sequence[str], earlier: Sequence[SplitRecord], namesake: SplitRecord | None
) -> Iterator[tuple[str, int]]:
    """Each unit with each fold in which it was learned. NO_FOLD: all earlier models have learned from it."""
    known = KnownKeys(*earlier)
    before = recorded_folds(earlier[0]) if len(earlier) == 1 else {}
    so_far = recorded_folds(namesake) if namesake else {}
    for unit, row in zip(units, table, strict=True):
        keys = (known.key_of(row.content, row.name), row.group, *row.aliases)
        yield from ((unit, before.get(key, NO_FOLD)) for key in keys if known.has_learned([key]))
        if row.content in so_far:
            yield unit, so_far[row.content]
