"""Finds test images that a model learns from: through a copy, or through another image of their group."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from pathlib import Path

from quorate.data.image_contents import with_contents
from quorate.data.images import Images
from quorate.data.splitting.owners import Owner


def find_overlap(owners: Iterable[Owner]) -> Iterator[tuple[Path, Path]]:
    """Each test image that has a copy among the training or validation images, with that copy."""
    return _shared(owners, copy_keys)


def find_shared_groups(owners: Iterable[Owner]) -> Iterator[tuple[Path, Path]]:
    """Each test image whose group has training or validation images, with one of those."""
    return _shared(owners, lambda images: images.groups)


def copy_keys(images: Images) -> Sequence[str]:
    """A key for each image that its copies share. For images without `copies`, only the same bytes count."""
    return images.copies or with_contents(images).contents


def _shared(owners: Iterable[Owner], keys_of: Callable[[Images], Sequence[str]]) -> Iterator[tuple[Path, Path]]:
    keyed = [(owner, keys) for owner in owners if (keys := keys_of(owner.images))]
    learned = {keys[i]: o.images.paths[i] for o, keys in keyed for i in (*o.parts.val, *o.parts.train) if keys[i]}
    for owner, keys in keyed:
        yield from ((owner.images.paths[i], learned[keys[i]]) for i in owner.parts.test if keys[i] in learned)
