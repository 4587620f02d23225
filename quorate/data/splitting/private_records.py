"""The record of a private run's split, in which the side of a unit depends on no other unit.

A hash draws each side. The record can only take images out: those that an earlier model has learned from, and those
whose side is no longer that of the run's start. It knows a patient by the id, and any other unit by its picture.
"""

from collections.abc import Sequence, Set
from dataclasses import replace
from itertools import zip_longest

import numpy as np

from quorate.data.images import Images
from quorate.data.multimaps import lists_by_key
from quorate.data.splitting.owners import Owner, Owners
from quorate.data.splitting.split_records import LEARNED_FROM, _all_images, _Image, _images_of, _keeps_groups, _Uses
from quorate.schemas.splits import SplitChanges, SplitRecord


def private_record(
    images: Images, owners: Owners, earlier: Sequence[SplitRecord], *, by_patient: bool
) -> tuple[SplitRecord, SplitChanges]:
    """Return the record of a run that begins. Each unit keeps its drawn part, or else leaves the test."""
    known = _Uses(*earlier)
    listed = _all_images(images, owners)
    had_patients = all(record.keeps_groups for record in earlier)
    units = lists_by_key((_unit(image, by_patient), image) for image in listed)
    learned = {unit for unit, own in units.items() if _was_learned(own, known, by_patient, had_patients)}
    untested = {unit for unit, own in units.items() if _was_left_out(own, known, by_patient)}

    def as_recorded(image: _Image) -> _Image:
        is_learned = image.is_untested or _unit(image, by_patient) in learned
        use = "free" if image.use == "test" and _unit(image, by_patient) in untested else image.use
        use = "val" if is_learned and use not in LEARNED_FROM else use
        return replace(image, use=use, picture="" if _is_patient(image, by_patient) else image.picture)

    final = list(map(as_recorded, listed))
    changes = SplitChanges(
        new=sum(not known.of(image.content) for image in listed),
        not_tested=sum(before.use != now.use for before, now in zip(listed, final, strict=True)),
        is_complete=all(record.is_complete for record in earlier),
    )
    record = known.updated(final, is_complete=changes.is_complete, keeps_groups=_keeps_groups(images))
    pictures = {image.picture for image in final} - {image.content for image in final}
    return record.model_copy(update={"pictures": "".join(sorted(pictures))}), changes


def with_recorded_pictures(images: Images, record: SplitRecord, *, by_patient: bool) -> Images:
    """Return the images without the pictures that the record does not know. Its run took each file for a picture."""
    known = _Uses(record)
    rows = zip_longest(images.pictures, images.groups if by_patient and images.pictures else ())
    return replace(images, pictures=tuple(picture if group or known.of(picture) else "" for picture, group in rows))


def on_recorded_sides(owners: Owners, record: SplitRecord, *, by_patient: bool) -> Owners:
    """Return the owners without the images whose drawn side is not the recorded one."""
    known = _Uses(record)
    by_patient = by_patient and record.keeps_groups
    clients = {name: _on_sides(owner, known, {"test"}, by_patient) for name, owner in owners.clients.items()}
    held_out = {name: _on_sides(owner, known, {"test", "free"}, by_patient) for name, owner in owners.held_out.items()}
    return replace(owners, clients=clients, held_out=held_out)


def _on_sides(owner: Owner, known: _Uses, tested: Set[str], by_patient: bool) -> Owner:
    """tested: the recorded uses of an image that may be in the test."""
    test = []
    moved = []
    for i, image in enumerate(_images_of(owner, is_held_out=False)):
        uses = known.of_image(image)
        is_patient = _is_patient(image, by_patient)
        is_learned = known.has_learned(image.aliases if is_patient else [image.picture])
        if image.use == "test" and not is_learned and not tested.isdisjoint(uses):
            test.append(i)
        elif image.use in LEARNED_FROM and (set(uses).isdisjoint(LEARNED_FROM) or (is_patient and not is_learned)):
            moved.append(i)
    parts = replace(owner.parts, test=np.intersect1d(owner.parts.test, np.array(test, dtype=np.int64)))
    owner = replace(owner, parts=parts)
    return owner.without(moved) if moved else owner


def _is_patient(image: _Image, by_patient: bool) -> bool:
    return by_patient and bool(image.aliases)


def _unit(image: _Image, by_patient: bool) -> str:
    return image.group if _is_patient(image, by_patient) else image.picture or image.content


def _was_left_out(unit: Sequence[_Image], known: _Uses, by_patient: bool) -> bool:
    """Whether an earlier run had a patient in no part, and has learned from one of the patient's files."""
    uses = {use for alias in unit[0].aliases for use in known.of(alias)} if by_patient else set()
    return uses == {"free"} and known.has_learned(image.content for image in unit)


def _was_learned(unit: Sequence[_Image], known: _Uses, by_patient: bool, had_patients: bool) -> bool:
    """Whether an earlier model has learned from the images of one unit.

    Among known patients, a new one that consists mostly of learned files is one of them under another id. A file that
    it only shares with them, such as a placeholder, does not count.
    """
    is_patient = _is_patient(unit[0], by_patient)
    if is_patient and any(map(known.of, unit[0].aliases)):
        return known.has_learned(unit[0].aliases)
    files = {image.content for image in unit}
    count = sum(known.has_learned([file]) for file in files)
    allowed = len(files) / 2 if is_patient and had_patients else 0
    return count > allowed or known.has_learned(image.picture for image in unit)
