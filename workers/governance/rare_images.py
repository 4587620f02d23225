"""Leaves out the images that a site at the level `masks` would show, because too few others are like them.

A sum holds the mean feature of each class, so a class of one patient would show that patient's images. With several
labels, the same holds for the few images that have a label, that lack it, or for which it is unknown.

The images of `label --test` enter no sum. They stay if there are enough of them, as for any class that none trains on.
"""

from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from itertools import zip_longest

import numpy as np

from quorate.data.images import NO_CLASS, Images, Indices
from quorate.data.label_matrix import label_matrix, present_classes
from quorate.data.selection import TEST
from quorate.data.splitting.owners import Owner, Owners
from quorate.schemas.objective import ABSENT, PRESENT, UNKNOWN
from quorate.schemas.policy import Policy

Kind = tuple[str, int]
"""A class or a label, and whether an image has it, as in a `label_matrix`."""


def without_rare_images(owners: Owners, policy: Policy) -> tuple[Owners, tuple[str, ...]]:
    """Return the owners as a run may know them, and the classes whose names stay at the site.

    Images that are left out can make another class rare, or a part too small.
    """
    everyone = list((owners.clients | owners.held_out).values())
    before = _classes_in(everyone)
    while any(dropped := _too_rare(everyone, policy)):
        everyone = [owner.without(images) for owner, images in zip(everyone, dropped, strict=True)]
    hidden = before - _classes_in(everyone)
    left = [replace(owner, images=_unnamed(owner.images, hidden)) for owner in everyone if len(owner.images)]
    shown = replace(
        owners,
        clients={owner.name: owner for owner in left if owner.name in owners.clients},
        held_out={owner.name: owner for owner in left if owner.name in owners.held_out},
        classes=tuple(name for name in owners.classes if name not in hidden),
    )
    return shown, tuple(sorted(hidden))


def has_rare_images(owners: Sequence[Owner], policy: Policy) -> bool:
    """Whether some would be left out. That can change when images are deleted during a run."""
    return any(_too_rare(owners, policy))


def _too_rare(owners: Sequence[Owner], policy: Policy) -> list[set[int]]:
    """For each owner, the images of small parts and of rare kinds."""
    rare = _rare_kinds(owners, policy)
    found = []
    for owner in owners:
        parts = (owner.parts.train, owner.parts.val, owner.parts.test)
        small = [part for part in parts if policy.is_too_few(len(part))]
        drawn = [image for image, selection in enumerate(owner.images.selection) if selection == TEST]
        for_test = np.intersect1d(drawn, owner.parts.test)
        of_rare_kinds = [
            images[~np.isin(images, for_test)] if rare[kind] else images
            for kind, images in _kinds(owner.images)
            if kind in rare
        ]
        found.append({image for images in (*small, *of_rare_kinds) for image in images.tolist()})
    return found


def _rare_kinds(owners: Sequence[Owner], policy: Policy) -> dict[Kind, bool]:
    """The rare kinds, and whether each has training images.

    Each sum holds all owners of the site, so they count together. A kind that none trains on counts all images.
    """
    in_all = defaultdict[Kind, set[object]](set)
    in_training = defaultdict[Kind, set[object]](set)
    for owner in owners:
        patients = _patients(owner.images)
        for kind, images in _kinds(owner.images):
            in_all[kind].update(patients[image] for image in images)
            in_training[kind].update(patients[image] for image in np.intersect1d(images, owner.parts.train))
    rare = [kind for kind in in_all if policy.is_too_few(len(in_training[kind] or in_all[kind]))]
    return {kind: bool(in_training[kind]) for kind in rare}


def _patients(images: Images) -> list[object]:
    """An image without a patient counts as one, together with its identical files."""
    rows = zip_longest(images.groups, images.contents, images.paths)
    return [group or content or path for group, content, path in rows]


def _kinds(images: Images) -> Iterator[tuple[Kind, Indices]]:
    """Each kind with its images. Captions have none."""
    if images.objective == "single_label":
        for label, name in enumerate(images.classes):
            yield (name, PRESENT), np.flatnonzero(images.labels == label)
        return
    labels = sorted({*images.classes, *images.recorded})
    for name, column in zip(labels, label_matrix(images, labels).T, strict=True):
        for value in (PRESENT, ABSENT, UNKNOWN):
            yield (name, value), np.flatnonzero(column == value)


def _classes_in(owners: Sequence[Owner]) -> set[str]:
    return {name for owner in owners for name in present_classes(owner.images)}


def _unnamed(images: Images, hidden: Collection[str]) -> Images:
    """The images without the names of these classes, which none of them has."""
    classes = tuple(name for name in images.classes if name not in hidden)
    places = {name: place for place, name in enumerate(classes)}
    numbers = np.array([*(places.get(name, NO_CLASS) for name in images.classes), NO_CLASS], dtype=np.int64)
    recorded = tuple(name for name in images.recorded if name not in hidden)
    return replace(images, classes=classes, labels=numbers[images.labels], recorded=recorded)
