"""The record of a private run's split, in which the side of a unit depends on no other unit.

A hash draws each side. The record can only take images out: those that an earlier model has learned from, and those
whose side is no longer that of the run's start. It knows a patient by the id, and any other unit by its picture.
"""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from functools import partial
from itertools import compress, zip_longest

import numpy as np

from quorate.data.images import Images
from quorate.data.multimaps import lists_by_key
from quorate.data.splitting.guard import may_test_on
from quorate.data.splitting.owner_rows import table_of, whole_table, with_rows, without_unscored
from quorate.data.splitting.owners import Owner, Owners
from quorate.data.splitting.private_units import private_units
from quorate.data.splitting.record_keys import LEARNED_FROM, KnownKeys, key_text
from quorate.data.splitting.split_records import keeps_groups, record_of, with_recorded_scoring
from quorate.data.splitting.table import Row, Table
from quorate.schemas.splits import SplitChanges, SplitRecord


def without_learned_tests(owner: Owner, learners: Iterable[Owner], *, by_patient: bool) -> Owner:
    """Return the owner without the test images of the units of privacy that the learners train or validate on."""
    learned = set[str]()
    for learner in learners:
        parts = learner.parts
        learned.update(private_units(learner.images, by_patient=by_patient)[np.union1d(parts.train, parts.whole.val)])
    test = owner.parts.test
    is_kept = may_test_on(private_units(owner.images, by_patient=by_patient)[test], learned)
    return replace(owner, parts=replace(owner.parts, test=test[is_kept]))


def private_record(
    images: Images, owners: Owners, earlier: Sequence[SplitRecord], *, by_patient: bool
) -> tuple[SplitRecord, SplitChanges]:
    """Return the record of a run that begins. Each unit keeps its drawn part, or else leaves the test."""
    drawn = whole_table(owners, images)
    table = _without_earlier_units(drawn, earlier, by_patient)
    record = record_of(table, earlier, keeps_groups=keeps_groups(images))
    known = KnownKeys(*earlier)
    changes = SplitChanges(
        new=sum(not known.uses(row.content) for row in table),
        not_tested=sum(before.use != now.use for before, now in zip(drawn, table, strict=True)),
        is_complete=record.is_complete,
    )
    pictures = {row.picture for row in table} - {row.content for row in table}
    return record.model_copy(update={"pictures": key_text(pictures)}), changes


def _without_earlier_units(drawn: Table, earlier: Sequence[SplitRecord], by_patient: bool) -> list[Row]:
    """The table in which no unit tests that an earlier model has learned from. Such a unit is on record as `val`."""
    known = KnownKeys(*earlier)
    had_patients = all(record.keeps_groups for record in earlier)
    units = [_unit(row, by_patient) for row in drawn]
    members = lists_by_key(zip(units, drawn, strict=True))
    learned = (unit for unit, rows in members.items() if _was_learned(rows, known, by_patient, had_patients))
    may_test = may_test_on(units, learned)
    left_out = {unit for unit, rows in members.items() if _was_left_out(rows, known, by_patient)}

    def changed(i: int, row: Row) -> Row:
        use = "free" if row.use == "test" and units[i] in left_out else row.use
        use = use if use in LEARNED_FROM or (row.is_scored and may_test[i]) else "val"
        return replace(row, use=use, picture="" if _is_patient(row, by_patient) else row.picture)

    return [changed(i, row) for i, row in enumerate(drawn)]


def with_recorded_pictures(images: Images, record: SplitRecord, *, by_patient: bool) -> Images:
    """Return the images without the pictures that the record does not know. Its run took each file for a picture."""
    known = KnownKeys(record)
    rows = zip_longest(images.pictures, images.groups if by_patient and images.pictures else ())
    return replace(images, pictures=tuple(picture if group or known.uses(picture) else "" for picture, group in rows))


def on_recorded_sides(owners: Owners, record: SplitRecord, *, by_patient: bool) -> Owners:
    """Return the owners without the images whose drawn side is not the recorded one, or that the record leaves out."""
    on_sides = partial(_on_sides, known=KnownKeys(record), by_patient=by_patient and record.keeps_groups)
    owners = with_rows(owners, table_of(owners), on_sides)
    if not record.leaves_images_out:
        return owners
    return without_unscored(owners, with_recorded_scoring(table_of(owners), record))


def _on_sides(owner: Owner, rows: Table, known: KnownKeys, by_patient: bool) -> Owner:
    """The owner without the images that have come to be learned from, and whose test has none that has come to test."""
    units = [_unit(row, by_patient) for row in rows]
    is_learned = [known.has_learned(row.aliases if _is_patient(row, by_patient) else [row.picture]) for row in rows]
    may_test = may_test_on(units, compress(units, is_learned))
    is_scored = []
    moved = []
    for i, row in enumerate(rows):
        uses = set(known.uses(known.key_of(row.content, row.name)))
        was_tested = "test" in uses or (row.is_held_out and "free" in uses)
        is_scored.append(row.part != "test" or (was_tested and bool(may_test[i])))
        was_learned = not uses.isdisjoint(LEARNED_FROM) and (is_learned[i] or not _is_patient(row, by_patient))
        if row.part in LEARNED_FROM and not was_learned:
            moved.append(i)
    owner = owner.scoring(is_scored)
    return owner.without(moved) if moved else owner


def _is_patient(row: Row, by_patient: bool) -> bool:
    return by_patient and bool(row.aliases)


def _unit(row: Row, by_patient: bool) -> str:
    return row.group if _is_patient(row, by_patient) else row.picture or row.content


def _was_left_out(unit: Table, known: KnownKeys, by_patient: bool) -> bool:
    """Whether an earlier run had a patient in no part, and has learned from one of the patient's files."""
    uses = {use for alias in unit[0].aliases for use in known.uses(alias)} if by_patient else set()
    return uses == {"free"} and known.has_learned(row.content for row in unit)


def _was_learned(unit: Table, known: KnownKeys, by_patient: bool, had_patients: bool) -> bool:
    """Whether an earlier model has learned from the images of one unit.

    Among known patients, a new one that consists mostly of learned files is one of them under another id. A file that
    it only shares with them, such as a placeholder, does not count.
    """
    is_patient = _is_patient(unit[0], by_patient)
    if is_patient and any(map(known.uses, unit[0].aliases)):
        return known.has_learned(unit[0].aliases)
    files = {row.content for row in unit}
    count = sum(known.has_learned([file]) for file in files)
    allowed = len(files) / 2 if is_patient and had_patients else 0
    return count > allowed or known.has_learned(row.picture for row in unit)
