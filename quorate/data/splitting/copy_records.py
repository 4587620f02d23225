"""Keeps the sets of copies and near copies with the split, so that an interval counts each set once.

They are found when a run begins. Later tasks only read the record, and need no pixels.
"""

from dataclasses import replace

from quorate.data.images import Images
from quorate.data.multimaps import lists_by_key
from quorate.data.splitting.owners import Owner, Owners
from quorate.data.splitting.record_keys import key_set
from quorate.schemas.splits import SplitRecord


def with_copy_sets(record: SplitRecord, images: Images) -> SplitRecord:
    """Return the record with the sets of copies and near copies that have more than one image."""
    sets = lists_by_key(zip(images.near_copies or images.copies, images.contents, strict=False)).values()
    copies = sorted("".join(sorted(set(contents))) for contents in sets if len(contents) > 1)
    return record.model_copy(update={"copies": tuple(copies)})


def with_recorded_copies(owners: Owners, record: SplitRecord | None) -> Owners:
    """Return the owners with the same parts, and with the recorded sets as the `copies` of their images."""
    if not (record and record.copies):
        return owners
    set_of = {content: str(number) for number, keys in enumerate(record.copies) for content in key_set(keys)}

    def with_copies(owner: Owner) -> Owner:
        copies = tuple(set_of.get(content, content) for content in owner.images.contents)
        return replace(owner, images=replace(owner.images, copies=copies))

    clients = {name: with_copies(owner) for name, owner in owners.clients.items()}
    held_out = {name: with_copies(owner) for name, owner in owners.held_out.items()}
    return replace(owners, clients=clients, held_out=held_out)
