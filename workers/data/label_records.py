"""Records the class of each image, so that a later run notices when the images of a class have another name.

All functions need images `with_contents`.
"""

from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence

from quorate.schemas.names import reading
from quorate.schemas.splits import Relabelled, SplitChanges, SplitRecord
from quorate.workers.data._changed_labels import labels_by_content
from quorate.workers.data.images import Images
from quorate.workers.data.split_records import _name, _Uses, key_set

Members = Mapping[str, set[str]]
"""By class, the contents of its images."""

FEWEST = 5
"""If fewer of an owner's images move to a known class, their labels were only corrected."""

SMALLEST_SHARE = 0.1
"""If less of a class remains, and has moved to a known class, the class was removed and not merged."""


def with_labels(record: SplitRecord, images: Images, earlier: SplitRecord | None) -> SplitRecord:
    """The record with the classes of these images. It also keeps classes that are gone, because they may return."""
    if images.objective == "captions":
        return record
    present = set(images.contents)
    gone = {name: keys for name, keys in (earlier.labels if earlier else {}).items() if not present & key_set(keys)}
    now = {name: "".join(sorted(contents)) for name, contents in sorted(_members(images).items())}
    return record.model_copy(update={"labels": gone | now})


def with_relabelled(changes: SplitChanges, images: Images, earlier: SplitRecord, known: Sequence[str]) -> SplitChanges:
    """The changes with the classes whose images have other names. known: the earlier classes, for an old record."""
    found: Relabelled | None = None
    if before := {name: key_set(keys) for name, keys in earlier.labels.items()}:
        found = _renamed_labels(before, images) if images.objective == "multi_label" else _relabelled(before, images)
    elif images.objective == "single_label":
        found = _relabelled(_by_folders(images, earlier, known), images) or None
    return changes.model_copy(update={"relabelled": found})


def _members(images: Images) -> Members:
    members = defaultdict[str, set[str]](set)
    for content, labels in labels_by_content(images).items():
        for label in labels:
            members[label].add(content)
    return members


def _relabelled(before: Members, images: Images) -> Relabelled:
    """The names that the images of a class have now, unless these are only corrections.

    An image that has copies in several classes says nothing.
    """
    times = Counter(content for contents in before.values() for content in contents)
    now = {content: min(own) for content, own in labels_by_content(images).items() if len(own) == times[content] == 1}
    owner_of = dict(zip(images.contents, images.clients or images.domains, strict=True))
    known, found = set(map(reading, before)), {}
    for old, contents in before.items():
        remaining = contents & now.keys()
        names = {now[content] for content in remaining}
        moved = {content for content in remaining if reading(now[content]) != reading(old)}
        moved_at = Counter(owner_of[content] for content in moved)
        emptied = moved_at.keys() - {owner_of[content] for content in remaining - moved}
        has_left = moved == remaining or any(moved_at[owner] >= FEWEST for owner in emptied)
        has_new_name = not known.issuperset(map(reading, names))
        if has_new_name or (has_left and len(moved) >= max(1, SMALLEST_SHARE * len(contents))):
            found[old] = tuple(sorted(names))
    return found


def _renamed_labels(before: Members, images: Images) -> Relabelled:
    """With several labels: for each that is gone, the new ones that exactly its remaining images have."""
    now, present = _members(images), set(images.contents)
    earlier = set[str]().union(*before.values())
    new = {name: contents & earlier for name, contents in sorted(now.items()) if name not in before}
    gone = {old: contents & present for old, contents in before.items() if old not in now}
    found = {old: tuple(name for name in new if new[name] == left) for old, left in gone.items() if left}
    return {old: names for old, names in found.items() if names}


def _by_folders(images: Images, record: SplitRecord, known: Sequence[str]) -> Members:
    """The earlier classes as far as a record before release 0.21 shows them: its names of images hold their folders.

    It finds the images that have left the folder of a class that is gone, and have kept their file names.
    """
    uses, members = _Uses(record), {name: set[str]() for name in known}
    gone = set(known) - set(images.classes)
    for i, content in enumerate(images.contents):
        if not (parts := set(uses.of(content))) or uses.of(_name(images, i)):
            continue
        folders = {name: found for name in gone if (found := uses.of(_name(images, i, name)))}
        if len(folders) > 1 or any(parts.isdisjoint(found) for found in folders.values()):
            return {}  # files of several classes had this name
        for name in folders:
            members[name].add(content)
    return members
