"""Keeps each image in its part from run to run, so that no model is tested on an image that it has learned from.

A first run splits by its seed and records the result. A run that starts from it follows the record, and deals out only
new images. An image is known by its content and its group, or else by its name, because it may have been saved anew.

A training image stays one even if it moves to a folder `test` or a held-out domain. A group or a set of copies is no
longer tested on once the model has learned from any of it, even in a split that the data give. A resumed run no longer
uses a file that was edited.

All functions need images `with_contents`.
"""

import os
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import get_args

import numpy as np

from quorate.data.disjoint_sets import DisjointSets
from quorate.data.image_contents import content_of, short_hash
from quorate.data.images import Images
from quorate.data.multimaps import lists_by_key
from quorate.data.selection import TEST
from quorate.data.splitting.owners import Owner, Owners
from quorate.data.train_test_split import PARTS, Parts
from quorate.schemas.errors import DataError
from quorate.schemas.experiment import Data
from quorate.schemas.splits import KEY_LENGTH, SplitChanges, SplitRecord, Use

USES: tuple[Use, ...] = get_args(Use)
"""In a conflict the first one wins: a copy of a training image is a training image."""
LEARNED_FROM = ("train", "val")
_NONE_KNOWN = "the data hold none of the images that the run began with"


@dataclass(frozen=True, slots=True)
class _Image:
    """The keys of an image, and the use that it would have in a first run.

    group: the content if it has none. copy: shared with its copies. is_given: the data decide the use, not chance.
    is_untested: it is held out, but a client learns from its unit. stratum: what is split 60/20/20.
    aliases: the keys that its group may have in earlier records. may_test: as in `Images`.
    near_copy: shared with its `near_copies`, if the images have any. picture: as in `Images`.
    """

    content: str
    name: str
    group: str
    copy: str
    use: Use
    is_given: bool = False
    is_held_out: bool = False
    is_untested: bool = False
    stratum: tuple[str, int] = ("", 0)
    aliases: tuple[str, ...] = ()
    may_test: bool = True
    near_copy: str = ""
    picture: str = ""


class _Uses:
    """The uses of the keys in some records."""

    def __init__(self, *records: SplitRecord) -> None:
        self.keys: dict[Use, set[str]] = {use: set() for use in USES}
        for record in records:
            for use, text in record.keys.items():
                self.keys[use].update(key_set(text))

    def of(self, key: str) -> list[Use]:
        return [use for use in USES if key in self.keys[use]]

    def has_learned(self, keys: Iterable[str]) -> bool:
        return any(use in LEARNED_FROM for key in keys for use in self.of(key))

    def of_image(self, image: _Image) -> list[Use]:
        return self.of(image.content) or self.of(image.name)

    def updated(self, images: Sequence[_Image], *, is_complete: bool, keeps_groups: bool) -> SplitRecord:
        """A record with the uses of these images. It also keeps the images that are gone, because they may return."""
        now: dict[Use, set[str]] = {use: set() for use in USES}
        for image in images:
            now[image.use].update(filter(None, (image.content, image.name, image.group, image.picture)))
        present = set[str]().union(*now.values())
        keys = {use: "".join(sorted(now[use] | (self.keys[use] - present))) for use in USES}
        return SplitRecord(keys=keys, is_complete=is_complete, keeps_groups=keeps_groups)


def key_set(text: str) -> set[str]:
    """The keys in a text of a record."""
    return {text[i : i + KEY_LENGTH] for i in range(0, len(text), KEY_LENGTH)}


def first_record(images: Images, owners: Owners) -> SplitRecord:
    """The record of the split that these owners of the images have."""
    listed = _all_images(images, owners)
    if any(image.is_untested for image in listed):
        units = _units(listed)
        trained = {units[image.content] for image in listed if image.use == "train"}
        listed = [
            replace(i, use="train" if units[i.content] in trained else "val") if i.is_untested else i for i in listed
        ]
    return _Uses().updated(listed, is_complete=True, keeps_groups=_keeps_groups(images))


def next_record(images: Images, owners: Owners, earlier: Sequence[SplitRecord]) -> tuple[SplitRecord, SplitChanges]:
    """The record of a run that follows others. owners: as in a first run, whose shares the new images fill up."""
    known, listed = _Uses(*earlier), _all_images(images, owners)
    units = _units(listed)
    decided = _kept(listed, units, known)
    had_folds = any(record.had_folds for record in earlier)
    # After cross-validation all earlier images are for training. If they counted, no new image would be.
    scorable = [image for image in listed if image.may_test]
    strata = lists_by_key((i.stratum, i) for i in scorable if not (had_folds and units[i.content] in decided))
    for stratum in strata.values():
        _deal(stratum, units, decided)
    for image in listed:
        if not image.may_test and image.use != "free":
            decided.setdefault(units[image.content], image.use)
    final = [replace(image, use=decided.get(units[image.content], "free")) for image in listed]
    for_testing = [image for image in scorable if image.is_held_out or (image.is_given and image.use == "test")]
    changes = SplitChanges(
        new=sum(not known.of(image.content) for image in listed),
        not_tested=sum(decided.get(units[image.content]) in LEARNED_FROM for image in for_testing),
        is_complete=all(record.is_complete for record in earlier),
    )
    record = known.updated(final, is_complete=changes.is_complete, keeps_groups=_keeps_groups(images))
    return record.model_copy(update={"had_folds": had_folds}), changes


def recorded_images(images: Images, record: SplitRecord) -> Images:
    """The images without those that were added after the record was made. Raises DataError if none is left."""
    known = _Uses(record)
    kept = np.flatnonzero([bool(known.of(content)) for content in images.contents])
    if not len(kept):  # the copy on this machine was saved anew
        kept = np.flatnonzero([bool(known.of(_name(images, i))) for i in range(len(images))])
    if not len(kept):
        raise DataError(_NONE_KNOWN, hint="start a new run")
    return images if len(kept) == len(images) else replace(images.take(kept), splits=images.splits)


def require_known(images: Images, record: SplitRecord, data: Data) -> None:
    """Raise DataError if the user's files only have the names of the recorded ones. Stops at the first known content.

    Other data sets write their files themselves, and each machine may give them other bytes.
    """
    known = _Uses(record)
    if data.name in ("folder", "csv") and not any(map(known.of, images.contents or map(content_of, images.paths))):
        hint = "a converted or re-saved file counts as another image; restore the originals, or start a new run"
        raise DataError(_NONE_KNOWN, hint=hint)


def as_recorded(owners: Owners, record: SplitRecord) -> Owners:
    """The owners with the split of a record, which has all their images."""
    known = _Uses(record)
    return replace(
        owners,
        clients={name: _with_uses(owner, known, is_held_out=False) for name, owner in owners.clients.items()},
        held_out={name: _with_uses(owner, known, is_held_out=True) for name, owner in owners.held_out.items()},
    )


def _keeps_groups(images: Images) -> bool:
    return bool(images.groups) and not images.is_pinned


def _with_uses(owner: Owner, known: _Uses, *, is_held_out: bool) -> Owner:
    found = []
    for image in _images_of(owner, is_held_out=is_held_out):
        recorded = known.of_image(image)  # several, if a first run had copies of it
        found.append(image.use if image.use in recorded else recorded[0])
    uses = np.array(found)
    if is_held_out:
        return owner.testing(np.flatnonzero(~np.isin(uses, LEARNED_FROM)))
    return replace(owner, parts=Parts(*(np.flatnonzero(uses == part) for part in PARTS)))


def _kept(images: Iterable[_Image], units: Mapping[str, str], known: _Uses) -> dict[str, Use]:
    """The part of each unit that has one already: from an earlier run, or from the data."""
    parts: dict[str, Use] = {}
    for image in images:
        uses = {use for key in (image.content, image.group, *image.aliases) for use in known.of(key)}
        if image.is_given and uses.isdisjoint(LEARNED_FROM):
            uses.add(image.use)
        elif not uses:
            uses.update(known.of(image.name))
        unit = units[image.content]
        parts[unit] = min([parts.get(unit, "free"), *uses], key=USES.index)
    return {unit: use for unit, use in parts.items() if use != "free"}


def _deal(stratum: Sequence[_Image], units: Mapping[str, str], decided: dict[str, Use]) -> None:
    """Decide the other units of a stratum, so that its parts come close to the sizes of a first run."""
    images = sorted((i for i in stratum if i.use != "free"), key=lambda i: (USES.index(i.use), i.content))
    wanted, sizes = Counter(i.use for i in images), Counter(units[i.content] for i in images)
    have = Counter(decided.get(units[i.content]) for i in images)
    for image in images:
        unit = units[image.content]
        if unit in decided:
            continue
        lacking: list[Use] = [part for part in ("train", "test", "val") if have[part] < wanted[part]]
        decided[unit] = min(lacking, key=lambda part: have[part] / wanted[part], default=image.use)
        have[decided[unit]] += sizes[unit]


def _units(images: Sequence[_Image]) -> dict[str, str]:
    """The unit of each content. Copies and the images of a group form a unit, which is never divided."""
    sets = DisjointSets((image.content, key) for image in images for key in (image.group, image.copy))
    return {image.content: sets.root(image.content) for image in images}


def _units_with_near_copies(images: Sequence[_Image]) -> dict[str, str]:
    """As `_units`, with the near copies that could not be kept in one part."""
    return _units([replace(image, copy=image.near_copy) if image.near_copy else image for image in images])


def _all_images(images: Images, owners: Owners) -> list[_Image]:
    """The images of the clients, the held-out ones, and those that the partition has left out."""
    found = [image for owner in owners.clients.values() for image in _images_of(owner, is_held_out=False)]
    found += [image for owner in owners.held_out.values() for image in _images_of(owner, is_held_out=True)]
    owned = {image.content for image in found}
    return found + [_Image(*_keys(images, i), "free") for i, key in enumerate(images.contents) if key not in owned]


def _images_of(owner: Owner, *, is_held_out: bool) -> Iterator[_Image]:
    images = owner.images
    whole = owner.parts.whole
    uses: dict[int, Use] = {i: part for part in PARTS for i in getattr(whole, part).tolist()}
    aliases = group_aliases(images)
    may_test = images.may_test.tolist()
    for i, label in enumerate(images.labels.tolist()):
        yield _Image(
            *_keys(images, i),
            use="free" if is_held_out else uses.get(i, "free"),
            is_given=is_held_out or bool(images.parts) or images.selection[i : i + 1] == (TEST,),
            is_held_out=is_held_out,
            is_untested=is_held_out and i not in uses,
            stratum=(owner.name, 0 if images.groups and images.is_pinned else label),
            aliases=aliases[i],
            may_test=may_test[i],
            near_copy=images.near_copies[i] if images.near_copies else "",
            picture=images.pictures[i] if images.pictures else "",
        )


def group_key(group: str) -> str:
    """The key of a group in a record."""
    return short_hash(os.fsencode(f"group {group}"))


def group_aliases(images: Images) -> list[tuple[str, ...]]:
    """For each image the keys of all names of its group: `columns` calls the patient `P07` p07, and `roles` p 7."""
    spellings = images.group_spellings or {}
    keys = {own: tuple(map(group_key, {own, *spellings.get(own, ())})) for own in set(images.groups) if own}
    return [keys.get(group, ()) for group in images.groups or [""] * len(images)]


def _keys(images: Images, index: int) -> tuple[str, str, str, str]:
    """The keys of an image's content, name, group and copies."""
    content, group = images.contents[index], images.groups[index] if images.groups else ""
    group = group_key(group) if group else content
    return content, _name(images, index), group, images.copies[index] if images.copies else content


def _name(images: Images, index: int, folder: str = "") -> str:
    """The key of `<domain>/<class>/<file>`, without the file's ending. folder: in place of the file's own."""
    path = images.paths[index]
    return short_hash(os.fsencode("/".join((images.domains[index], folder or path.parent.name, path.stem))))
