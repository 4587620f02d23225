"""Turns owners into the rows of a table, and gives owners the parts of their rows. The images need their `contents`."""

from collections.abc import Callable, Iterator
from dataclasses import replace

import numpy as np

from quorate.data.images import Images
from quorate.data.multimaps import lists_by_key
from quorate.data.selection import TEST
from quorate.data.splitting.owners import Owner, Owners
from quorate.data.splitting.record_keys import group_aliases, image_keys
from quorate.data.splitting.table import NO_FOLD, Row, Table
from quorate.data.train_test_split import PARTS, Parts
from quorate.schemas.splits import FOLDS, Use


def table_of(owners: Owners) -> list[Row]:
    """Return the rows of the clients' images, and then those of the held-out ones."""
    table = [row for owner in owners.clients.values() for row in _rows(owner, is_held_out=False)]
    return table + [row for owner in owners.held_out.values() for row in _rows(owner, is_held_out=True)]


def whole_table(owners: Owners, images: Images) -> list[Row]:
    """Return `table_of` these owners, and then a row for each of the images that the partition has left out."""
    table = table_of(owners)
    owned = {row.content for row in table}
    copies = images.copies or images.contents
    return table + [Row(*image_keys(images, i), copies[i]) for i, key in enumerate(images.contents) if key not in owned]


def _rows(owner: Owner, *, is_held_out: bool) -> Iterator[Row]:
    images = owner.images
    whole = owner.parts.whole
    uses: dict[int, Use] = {i: part for part in PARTS for i in getattr(whole, part).tolist()}
    copies = images.copies or images.contents
    aliases = group_aliases(images)
    may_test = images.may_test.tolist()
    for i, label in enumerate(images.labels.tolist()):
        yield Row(
            *image_keys(images, i),
            copy=copies[i],
            aliases=aliases[i],
            near_copy=images.near_copies[i] if images.near_copies else "",
            picture=images.pictures[i] if images.pictures else "",
            may_test=may_test[i],
            label=0 if images.groups and images.is_pinned else label,
            owner=owner.name,
            is_held_out=is_held_out,
            is_given=is_held_out or bool(images.parts) or images.selection[i : i + 1] == (TEST,),
            use="free" if is_held_out else uses.get(i, "free"),
            is_scored=not is_held_out or i in uses,
        )


def with_rows(owners: Owners, table: Table, change: Callable[[Owner, Table], Owner]) -> Owners:
    """Return the owners after each was changed by its rows. The table has the order of `table_of`."""
    rows = lists_by_key((row.owner, row) for row in table)
    clients = {name: change(owner, rows.get(name, ())) for name, owner in owners.clients.items()}
    held_out = {name: change(owner, rows.get(name, ())) for name, owner in owners.held_out.items()}
    return replace(owners, clients=clients, held_out=held_out)


def with_parts(owner: Owner, rows: Table) -> Owner:
    """Return the owner with the parts and the folds of its rows. Without any image in a fold, it gets no folds."""
    parts = np.array([row.part for row in rows], dtype=np.str_)
    numbers = np.array([row.fold for row in rows], dtype=np.int64)
    count = FOLDS if (numbers != NO_FOLD).any() else 0
    folds = tuple(np.flatnonzero(numbers == fold) for fold in range(count))
    return replace(owner, parts=Parts(*(np.flatnonzero(parts == part) for part in PARTS), folds=folds))


def without_unscored(owners: Owners, table: Table) -> Owners:
    """Return the owners without the validation and test images whose rows are not scored. `not_tested` counts them."""
    left = with_rows(owners, table, lambda owner, rows: owner.scoring([row.is_scored for row in rows]))
    count = sum(len(owner.parts.test) - len(left.clients[name].parts.test) for name, owner in owners.clients.items())
    return replace(left, not_tested=count)
