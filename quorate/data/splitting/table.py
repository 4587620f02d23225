"""The split of a run as a table, with a row for each image."""

from collections.abc import Sequence
from dataclasses import dataclass

from quorate.data.disjoint_sets import DisjointSets
from quorate.data.splitting.record_keys import LEARNED_FROM
from quorate.schemas.splits import Use

NO_FOLD = -1

NO_OWNER = ""
"""The owner of an image that the partition has left out."""


@dataclass(frozen=True, slots=True)
class Row:
    """One image, and what the split does with it.

    content, name, group: its keys in a record. aliases: the keys that its group may have in earlier records.
    copy: shared with its copies. near_copy: shared with its `near_copies`, if the images have any.
    picture, may_test: as in `Images`. label: the class within which the parts get their shares.
    is_given: the data or `label --test` decide its use, and not chance.
    use: what the record says of it, also to later runs. `part` is what this run does with it.
    fold: of a training image, if the run cross-validates. is_scored: no guard has left it out of the scores.
    """

    content: str
    name: str
    group: str
    copy: str
    aliases: tuple[str, ...] = ()
    near_copy: str = ""
    picture: str = ""
    may_test: bool = True
    label: int = 0
    owner: str = NO_OWNER
    is_held_out: bool = False
    is_given: bool = False
    use: Use = "free"
    fold: int = NO_FOLD
    is_scored: bool = True

    @property
    def part(self) -> Use:
        """Its part in this run; `free` for none. A held-out image tests, unless its use says that it was learned."""
        if self.is_held_out:
            return "free" if self.use in LEARNED_FROM else "test"
        return "free" if self.owner == NO_OWNER else self.use


type Table = Sequence[Row]


def row_units(table: Table, *, with_near_copies: bool = False) -> list[str]:
    """Return a key for each row, which is the same within a unit: all images that groups and copies connect.

    with_near_copies: the near copies that could not be kept in one part connect images too.
    """
    copies = [(with_near_copies and row.near_copy) or row.copy for row in table]
    pairs = ((row.content, key) for row, copy in zip(table, copies, strict=True) for key in (row.group, copy))
    sets = DisjointSets(pairs)
    return [sets.root(row.content) for row in table]
