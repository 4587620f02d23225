"""The record of a run that cross-validates: its model learns from all images that it may, and folds test it."""

from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import replace

import numpy as np

from quorate.data.images import Images
from quorate.data.selection import TEST
from quorate.data.splitting.group_split import Sizes, deal
from quorate.data.splitting.owners import Owner, Owners
from quorate.data.splitting.split_records import (
    LEARNED_FROM,
    _all_images,
    _Image,
    _images_of,
    _units,
    _units_with_near_copies,
    _Uses,
    key_set,
)
from quorate.schemas.splits import FOLDS, SplitRecord

NONE = -1
"""In place of a fold."""

EVERYONE = ""
"""In place of an owner: the classes of all owners together are spread evenly too."""

SCORED = " scored "
"""Before the name of an owner: if some images may only train, the others are spread evenly by themselves too."""


def with_more_training(record: SplitRecord, images: Images, owners: Owners, *, keeps_val: bool) -> SplitRecord:
    """The record in which the clients train on all images, except a test part that is given or drawn.

    owners: as the record has them. keeps_val: the validation images stay too. A held-out image is no longer tested on
    if a client now learns from its group or its copy.
    """
    known, listed = _Uses(record), _all_images(images, owners)
    units = _units(listed)
    has_drawn = TEST in images.selection

    def trains(image: _Image) -> bool:
        stays = {"train": False, "val": keeps_val, "test": image.is_given or has_drawn, "free": True}
        return not stays[image.use]

    trained = {units[image.content] for image in listed if trains(image)}

    def changed(image: _Image) -> _Image:
        if trains(image) or (image.is_held_out and units[image.content] in trained):
            return replace(image, use="train")
        return replace(image, use=known.of_image(image)[0]) if image.use == "free" else image

    keys = known.updated(list(map(changed, listed)), is_complete=True, keeps_groups=False).keys
    return record.model_copy(update={"keys": keys, "had_folds": True})


def drawn_folds(
    images: Images, owners: Owners, earlier: Sequence[SplitRecord], kept: Sequence[str], generator: np.random.Generator
) -> tuple[str, ...]:
    """The keys of the training images in each fold. Groups and copies stay together, and classes are spread evenly.

    Images that may only train get a fold too. Otherwise the sums of a fold would be of few images, and show them.
    earlier: the records of the model that the run starts from. kept: the folds so far, if the run has begun before.
    """
    listed = _all_images(images, owners)
    units = _units_with_near_copies(listed)
    before = _folds_before(listed, units, earlier, _fold_of_keys(kept))
    fixed = {unit: min(folds) for unit, folds in before.items() if len(folds) == 1 and NONE not in folds}
    folded = [i for i in listed if i.use == "train" and (units[i.content] in fixed or not before[units[i.content]])]
    sizes = defaultdict[str, Sizes](Counter)
    has_chosen = images.has_chosen
    for image in folded:
        strata = (image.stratum, (image.stratum[0], None), (EVERYONE, image.stratum[1]))
        sizes[units[image.content]].update(strata)
        if has_chosen and image.may_test:
            sizes[units[image.content]].update((SCORED + owner, label) for owner, label in strata)
    fixed = {unit: fold for unit, fold in fixed.items() if unit in sizes}
    shares = dict.fromkeys(generator.permutation(FOLDS).tolist(), 1 / FOLDS)  # or small sites would all fill the first
    fold_of = fixed | deal(sizes, fixed, shares, generator, fills_gaps=False)
    keys: list[set[str]] = [set() for _ in range(FOLDS)]
    for image in folded:
        keys[fold_of[units[image.content]]].update((image.content, image.name, image.group))
    return tuple("".join(sorted(fold)) for fold in keys)


def _folds_before(
    listed: Sequence[_Image], units: Mapping[str, str], earlier: Sequence[SplitRecord], kept: Mapping[str, int]
) -> dict[str, set[int]]:
    """The folds that the images of each unit had, with NONE for an image that all earlier models have learned from.

    Only a unit that was in one fold, or in no training, can be tested: the models of that fold have never seen it.
    """
    known, fold_of = _Uses(*earlier), _fold_of_keys(earlier[0].folds if len(earlier) == 1 else ())
    found = defaultdict[str, set[int]](set)
    for image in listed:
        for key in (image.content if known.of(image.content) else image.name, image.group, *image.aliases):
            if set(LEARNED_FROM) & set(known.of(key)):
                found[units[image.content]].add(fold_of.get(key, NONE))
        if image.content in kept:
            found[units[image.content]].add(kept[image.content])
    return found


def with_folds(owners: Owners, record: SplitRecord) -> Owners:
    """The owners with the folds of their record. An owner without any image in a fold gets none."""
    known, fold_of = _Uses(record), _fold_of_keys(record.folds)

    def folded(owner: Owner) -> Owner:
        keys = [i.content if known.of(i.content) else i.name for i in _images_of(owner, is_held_out=False)]
        train = owner.parts.train
        numbers = np.array([fold_of.get(keys[i], NONE) for i in train.tolist()], dtype=np.int64)
        folds = tuple(train[numbers == fold] for fold in range(FOLDS))
        return replace(owner, parts=replace(owner.parts, folds=folds)) if (numbers != NONE).any() else owner

    return replace(owners, clients={name: folded(owner) for name, owner in owners.clients.items()})


def _fold_of_keys(folds: Sequence[str]) -> Mapping[str, int]:
    """NONE for a name that images of several folds have."""
    found: dict[str, int] = {}
    for fold, text in enumerate(folds):
        found |= {key: NONE if key in found else fold for key in key_set(text)}
    return found
