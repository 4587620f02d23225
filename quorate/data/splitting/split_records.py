"""Stores the table of a split as a record, and reads it back.

A record knows an image by its content, or else by its name, because it may have been saved anew. It keeps the images
that are gone, because they may return. A resumed run no longer uses a file that was edited.

All functions need images `with_contents`.
"""

from collections.abc import Sequence
from dataclasses import replace
from typing import get_args

import numpy as np

from quorate.data.image_contents import content_of
from quorate.data.images import Images
from quorate.data.splitting.record_keys import USES, KnownKeys, key_set, key_text, name_key
from quorate.data.splitting.table import NO_FOLD, Row, Table
from quorate.schemas.errors import DataError
from quorate.schemas.experiment import Data
from quorate.schemas.scores.central_test import CENTRAL_TEST
from quorate.schemas.splits import FOLDS, Scored, SplitRecord, Use

SCORED_PARTS: tuple[Scored, ...] = get_args(Scored)

_NONE_KNOWN = "the data hold none of the images that the run began with"


def record_of(table: Table, earlier: Sequence[SplitRecord], *, keeps_groups: bool) -> SplitRecord:
    """Return a record with the uses of a table, and with those that the earlier records give to other images."""
    now: dict[Use, set[str]] = {use: set() for use in USES}
    for row in table:
        now[row.use].update(filter(None, (row.content, row.name, row.group, row.picture)))
    present = set[str]().union(*now.values())
    known = KnownKeys(*earlier)
    keys = {use: key_text(now[use] | (known.keys[use] - present)) for use in USES}
    return SplitRecord(keys=keys, is_complete=all(record.is_complete for record in earlier), keeps_groups=keeps_groups)


def keeps_groups(images: Images) -> bool:
    """Whether the images have groups that a split keeps together."""
    return bool(images.groups) and not images.is_pinned


def fold_keys(table: Table) -> tuple[str, ...]:
    """Return the `folds` of a table's record."""
    folds = ([row for row in table if row.fold == fold] for fold in range(FOLDS))
    return tuple(key_text(key for row in rows for key in (row.content, row.name, row.group)) for rows in folds)


def unscored_keys(table: Table) -> dict[Scored, str]:
    """Return what a table's record lists as `seen`: the validation and test images that are not scored."""
    unscored = [row for row in table if not row.is_scored]
    keys = {part: [(row.content, row.name) for row in unscored if row.part == part] for part in SCORED_PARTS}
    return {part: key_text(key for pair in pairs for key in pair) for part, pairs in keys.items() if pairs}


def recorded_table(drawn: Table, record: SplitRecord) -> list[Row]:
    """Return the table that a record stands for. drawn: the rows of its images, with the uses of a first run."""
    known = KnownKeys(record)
    folds = recorded_folds(record)

    def recorded(row: Row) -> Row:
        key = known.key_of(row.content, row.name)
        uses = known.uses(key)  # several, if identical files lie in several parts
        use = row.use if row.use in uses else uses[0]
        fold = folds.get(key, NO_FOLD) if use == "train" and not row.is_held_out else NO_FOLD
        return replace(row, use=use, fold=fold, is_scored=True)

    return with_recorded_scoring(list(map(recorded, drawn)), record)


def with_recorded_scoring(table: Table, record: SplitRecord) -> list[Row]:
    """Return the table in which no image is scored that a record lists as `seen`, or omits from `central_test`."""
    if not record.leaves_images_out:
        return list(table)
    known = KnownKeys(record)
    seen: dict[Use, set[str]] = {part: key_set(keys) for part, keys in record.seen.items()}
    central = key_set(record.central_test or "")

    def is_left_out(row: Row) -> bool:
        key = known.key_of(row.content, row.name)
        is_central = record.central_test is not None and row.is_held_out and row.owner == CENTRAL_TEST
        return key in seen.get(row.part, ()) or (is_central and key not in central)

    return [replace(row, is_scored=False) if is_left_out(row) else row for row in table]


def recorded_folds(record: SplitRecord) -> dict[str, int]:
    """Return the fold of each key in a record's folds; NO_FOLD for a name that images of several folds have."""
    found: dict[str, int] = {}
    for fold, text in enumerate(record.folds):
        found |= {key: NO_FOLD if key in found else fold for key in key_set(text)}
    return found


def recorded_images(images: Images, record: SplitRecord) -> Images:
    """Return the images without those that were added after the record was made. Raises DataError if none is left."""
    known = KnownKeys(record)
    kept = np.flatnonzero([bool(known.uses(content)) for content in images.contents])
    if not len(kept):  # the copy on this machine was saved anew
        kept = np.flatnonzero([bool(known.uses(name_key(images, i))) for i in range(len(images))])
    if not len(kept):
        raise DataError(_NONE_KNOWN, hint="start a new run")
    return images if len(kept) == len(images) else replace(images.take(kept), splits=images.splits)


def require_known(images: Images, record: SplitRecord, data: Data) -> None:
    """Raise DataError if the user's files only have the names of the recorded ones. Stops at the first known content.

    Other data sets write their files themselves, and each machine may give them other bytes.
    """
    known = KnownKeys(record)
    if data.name in ("folder", "csv") and not any(map(known.uses, images.contents or map(content_of, images.paths))):
        hint = "a converted or re-saved file counts as another image; restore the originals, or start a new run"
        raise DataError(_NONE_KNOWN, hint=hint)
