"""The short hashes by which a record of a split knows an image: of its content, its name and its group.

All functions need images `with_contents`.
"""

import os
from collections.abc import Iterable
from typing import get_args

from quorate.data.image_contents import short_hash
from quorate.data.images import Images
from quorate.schemas.splits import KEY_LENGTH, SplitRecord, Use

USES: tuple[Use, ...] = get_args(Use)
"""In a conflict the first one wins: a copy of a training image is a training image."""

LEARNED_FROM: tuple[Use, ...] = ("train", "val")


class KnownKeys:
    """The keys of some records. keys: by use."""

    def __init__(self, *records: SplitRecord) -> None:
        self.keys: dict[Use, set[str]] = {use: set() for use in USES}
        for record in records:
            for use, text in record.keys.items():
                self.keys[use].update(key_set(text))

    def uses(self, key: str) -> list[Use]:
        """Return the uses of a key in the order of `USES`; none if the records lack it."""
        return [use for use in USES if key in self.keys[use]]

    def has_learned(self, keys: Iterable[str]) -> bool:
        """Whether a model has learned from an image with any of these keys."""
        return any(key in self.keys[use] for key in keys for use in LEARNED_FROM)

    def key_of(self, content: str, name: str) -> str:
        """Return the key under which to look an image up: its content, or its name if it has been saved anew."""
        return content if any(content in keys for keys in self.keys.values()) else name


def key_set(text: str) -> set[str]:
    """Return the keys in a text of a record."""
    return {text[i : i + KEY_LENGTH] for i in range(0, len(text), KEY_LENGTH)}


def key_text(keys: Iterable[str]) -> str:
    """Return the text in which a record holds these keys, each once."""
    return "".join(sorted(set(keys)))


def image_keys(images: Images, index: int) -> tuple[str, str, str]:
    """Return the keys of an image's content, name and group. Without a group, the content stands for that too."""
    content = images.contents[index]
    group = images.groups[index] if images.groups else ""
    return content, name_key(images, index), group_key(group) if group else content


def name_key(images: Images, index: int, folder: str = "") -> str:
    """Return the key of `<domain>/<class>/<file>`, without the file's ending. folder: in place of the file's own."""
    path = images.paths[index]
    return short_hash(os.fsencode("/".join((images.domains[index], folder or path.parent.name, path.stem))))


def group_key(group: str) -> str:
    """Return the key of a group's name."""
    return short_hash(os.fsencode(f"group {group}"))


def group_aliases(images: Images) -> list[tuple[str, ...]]:
    """Return the keys of all names of each image's group: `columns` calls the patient `P07` p07, and `roles` p 7."""
    spellings = images.group_spellings or {}
    keys = {name: tuple(map(group_key, {name, *spellings.get(name, ())})) for name in set(images.groups) if name}
    return [keys.get(group, ()) for group in images.groups or [""] * len(images)]
