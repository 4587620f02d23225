"""Notices labels that have changed: those corrected during a run, and classes that a later run finds renamed.

The functions for records need images `with_contents`.
"""

from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence

from quorate.data.image_contents import with_contents
from quorate.data.images import Images
from quorate.data.new_names import MOST, are_enough, new_name
from quorate.data.splitting.record_keys import KnownKeys, key_set, name_key
from quorate.schemas.names import matching_name
from quorate.schemas.splits import Relabelled, SplitChanges, SplitRecord

Members = Mapping[str, set[str]]
"""By class, the contents of its images."""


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
        found = _relabelled(_by_folders(images, earlier, known), images, is_whole=False) or None
    return changes.model_copy(update={"relabelled": found})


def _members(images: Images) -> Members:
    members = defaultdict[str, set[str]](set)
    for content, labels in labels_by_content(images).items():
        for label in labels:
            members[label].add(content)
    return members


def _relabelled(before: Members, images: Images, *, is_whole: bool = True) -> Relabelled:
    """The names that the images of a class have now, unless these are only corrections.

    is_whole: `before` also has the images that are gone. An image that has copies in several classes says nothing.
    """
    times = Counter(content for contents in before.values() for content in contents)
    now = {content: min(own) for content, own in labels_by_content(images).items() if len(own) == times[content] == 1}
    owner_of = dict(zip(images.contents, images.clients or images.domains, strict=True))
    found = {}
    for old, contents in before.items():
        by_owner = defaultdict[str, Counter[str]](Counter)
        for content in contents & now.keys():
            by_owner[owner_of[content]][now[content]] += 1
        if names := _names_now(old, list(by_owner.values()), len(contents) if is_whole else None, images.classes):
            found[old] = names
    return found


def _names_now(old: str, owners: Sequence[Counter[str]], size: int | None, classes: Sequence[str]) -> tuple[str, ...]:
    """What `Relabelled` says of a class, if anything. owners: the names that its remaining images have at each."""
    names = sum(owners, Counter[str]())
    if kept := matching_name(old, names):
        at_owners = {new_name(own, own.total()) for own in owners if are_enough(own.total(), size)}
        return tuple(sorted(names)) if at_owners - {kept, None} else ()
    if are_enough(names.total(), size):
        return (new,) if (new := new_name(names, names.total())) else tuple(sorted(names))
    return (old, *sorted(names)) if names and not matching_name(old, classes) else ()


def _renamed_labels(before: Members, images: Images) -> Relabelled:
    """With several labels: for each that is gone, the new ones that nearly all its remaining images have.

    It is only a hint if many other earlier images have the new label too.
    """
    now, present = _members(images), set(images.contents)
    earlier = set[str]().union(*before.values())
    new = {name: contents & earlier for name, contents in sorted(now.items()) if name not in before}
    gone = {old: contents & present for old, contents in before.items() if old not in now}
    found: Relabelled = {}
    for old, left in gone.items():
        if names := [name for name in new if left and len(new[name] & left) >= MOST * len(left)]:
            alike = tuple(name for name in names if len(new[name] & left) >= MOST * len(new[name]))
            found[old] = alike if alike and are_enough(len(left), len(before[old])) else (old, *names)
    return found


def _by_folders(images: Images, record: SplitRecord, known: Sequence[str]) -> Members:
    """The earlier classes as far as a record without `labels` shows them: its names of images hold their folders.

    It finds the images that have left the folder of a class that is gone, and have kept their file names.
    """
    keys = KnownKeys(record)
    members = {name: set[str]() for name in known}
    gone = set(known) - set(images.classes)
    for i, content in enumerate(images.contents):
        if not (parts := set(keys.uses(content))) or keys.uses(name_key(images, i)):
            continue
        folders = {name: found for name in gone if (found := keys.uses(name_key(images, i, name)))}
        if len(folders) > 1 or any(parts.isdisjoint(found) for found in folders.values()):
            return {}  # files of several classes had this name
        for name in folders:
            members[name].add(content)
    return members


def changed_labels(before: Images, now: Images) -> int:
    """How many images of a run have other labels or captions now. An image is known by its content."""
    old, new = labels_by_content(before), labels_by_content(now)
    return sum(labels != new[content] for content, labels in old.items() if content in new)


def relabelled_since(record: SplitRecord, images: Images) -> int:
    """How many images have a class that the record does not give them, or have lost one; 0 if it has no classes."""
    before, now = {name: key_set(keys) for name, keys in record.labels.items()}, _members(images)
    changed = [contents - before.get(name, set()) for name, contents in now.items()] if before else []
    if images.objective == "multi_label":  # otherwise a copy elsewhere may have the other class
        changed += [(keys & set(images.contents)) - now.get(name, set()) for name, keys in before.items()]
    return len(set[str]().union(*changed))


def labels_by_content(images: Images) -> dict[str, set[str]]:
    """The labels or captions of each image, together with those of its copies."""
    found: dict[str, set[str]] = defaultdict(set)
    texts = images.texts or [(images.classes[label],) for label in images.labels.tolist()]
    for content, own in zip(with_contents(images).contents, texts, strict=True):
        found[content].update(own)
    return found
