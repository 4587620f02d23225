"""Keeps the images that a model has seen out of its scores, whoever has made the split.

A test image is seen if its unit has a training or validation image, and a validation image if its unit has a training
image. For a test image, a near copy counts too. Seen images are in no part. The record lists them, because only the
first task of a run knows the copies.
"""

from dataclasses import replace

import numpy as np

from quorate.data.images import Images, Indices
from quorate.data.splitting.central_images import with_recorded_central_test
from quorate.data.splitting.owners import Owner, Owners
from quorate.data.splitting.split_records import (
    _all_images,
    _keys,
    _units,
    _units_with_near_copies,
    _Uses,
    as_recorded,
    key_set,
)
from quorate.schemas.splits import Scored, SplitRecord

SEEN_THROUGH: dict[Scored, tuple[str, ...]] = {"val": ("train",), "test": ("train", "val")}


def seen_keys(images: Images, owners: Owners, record: SplitRecord) -> dict[Scored, str]:
    """Return the keys of the seen images in each part of a record. The images need their `contents`."""
    keys = images.near_copies or images.copies or images.contents
    if images.is_pinned or not (images.groups or len(set(keys)) < len(images)):
        return {}
    listed = _all_images(images, as_recorded(owners, record))
    listed = [replace(i, use="test") if i.is_held_out and not i.is_untested else i for i in listed]
    found = {}
    for part, others in SEEN_THROUGH.items():
        units = _units_with_near_copies(listed) if part == "test" else _units(listed)
        learned = {units[image.content] for image in listed if image.use in others}
        seen = [image for image in listed if image.use == part and units[image.content] in learned]
        found[part] = "".join(sorted({key for image in seen for key in (image.content, image.name)}))
    return {part: keys for part, keys in found.items() if keys}


def without_seen(owners: Owners, record: SplitRecord) -> Owners:
    """Return the owners without the images that the record lists as seen, or leaves out of the central test."""
    owners = with_recorded_central_test(owners, record)
    if not record.seen:
        return owners
    known = _Uses(record)
    seen = {part: key_set(record.seen.get(part, "")) for part in SEEN_THROUGH}

    def unseen(owner: Owner, part: Scored) -> Indices:
        places: Indices = getattr(owner.parts, part)
        keys = (_keys(owner.images, i)[:2] for i in places.tolist())
        is_seen = [(content if known.of(content) else name) in seen[part] for content, name in keys]
        return places[~np.array(is_seen, dtype=np.bool_)]

    def reduced(owner: Owner) -> Owner:
        return replace(owner, parts=replace(owner.parts, val=unseen(owner, "val"), test=unseen(owner, "test")))

    clients = {name: reduced(owner) for name, owner in owners.clients.items()}
    held_out = {name: reduced(owner) for name, owner in owners.held_out.items()}
    count = sum(len(owners.clients[name].parts.test) - len(own.parts.test) for name, own in clients.items())
    return replace(owners, clients=clients, held_out=held_out, not_tested=count)
