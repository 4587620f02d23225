"""The parameter `groups` of a data set: rules that say which images show one patient, part or video.

A rule is a pattern for the end of a path, or `neighbours` in number or time.
"""

import re
from collections import Counter
from collections.abc import Sequence
from contextlib import AbstractContextManager
from contextvars import ContextVar
from dataclasses import replace
from pathlib import Path
from typing import Any, Protocol

from quorate.data.disjoint_sets import connected
from quorate.data.findings import Finding
from quorate.data.images import Images
from quorate.data.multimaps import lists_by_key
from quorate.data.reading.fields import Column
from quorate.data.reading.name_parts import check_placed_first, split_token
from quorate.data.reading.name_words import stem, words
from quorate.data.reading.neighbours import NeighbourRule, neighbour_keys
from quorate.data.reading.path_patterns import MOST_PER_NAME
from quorate.schemas.base import Frozen, set_to
from quorate.schemas.validation_errors import shorten

TOKENS = {"{group}": "(.+?)", "*": ".*", "{number}": r"(?<!\d)\d+", "{letter}": r"(?<=\d)[a-z]"}
TOKEN = re.compile(r"(\*|\{[^{}/]*\})")

_APART = ContextVar("patients apart", default=False)


def patients_apart(is_wanted: bool = True) -> AbstractContextManager[None]:
    """In this block no single image joins two groups, as privacy demands. One whose rows name several is left out."""
    return set_to(_APART, is_wanted)


def are_patients_apart() -> bool:
    """Whether the caller is in such a block."""
    return _APART.get()


class NamePattern:
    """A pattern for the last names of a path, such as `{group}_frame*` or `{group}/*/*`. Raises ValueError.

    Each `{group}` takes as little text as it can, and together they name the group. A name that does not match counts
    as a whole, without its extension. So `{group}_*` puts `7.jpg` and `7_flipped.jpg` into one group. `{group:1..2}` is
    the first two parts of a name.
    """

    def __init__(self, text: str) -> None:
        self.text = text
        if "{group}" not in text and "{group:" not in text:
            raise ValueError(f"the pattern {shorten(text)!r} needs {{group}}")
        check_placed_first(text)
        self._names = [self._compile(name) for name in text.split("/")]

    def key(self, path: str) -> str:
        """The group of a path with forward slashes."""
        return "/".join(words(text) for text, _ in self._parts(path))

    def spelling(self, path: str) -> str:
        """The group as the path writes it: `C_07` where the key is `c 7`."""
        return "/".join(text for text, _ in self._parts(path))

    def matches(self, path: str) -> bool:
        """Whether no name of the path counts as a whole."""
        return all(is_match for _, is_match in self._parts(path))

    def fits(self, path: str) -> bool:
        """Whether the path has enough names, and those without a `{group}` match. Training does not ask this."""
        names = path.split("/")[-len(self._names) :]
        pairs = zip(self._names, names, strict=False)
        return len(names) == len(self._names) and all(own.groups or own.fullmatch(name) for own, name in pairs)

    def _parts(self, path: str) -> list[tuple[str, bool]]:
        """For each name with a `{group}`: the text that it gives, and whether it matches."""
        *folders, file = path.rsplit("/", len(self._names))
        *above, last = self._names
        pairs = zip(reversed(above), reversed(folders), strict=False)
        found = [_taken(pattern, name, name) for pattern, name in pairs if pattern.groups][::-1]
        return [*found, _taken(last, file, stem(file))] if last.groups else found

    def _compile(self, name: str) -> re.Pattern[str]:
        fields = TOKEN.findall(name)
        spans = {field: split_token(field)[1] for field in fields if field.startswith("{group:")}
        tokens = TOKENS | {field: span.regex() for field, span in spans.items() if span}
        if unknown := [field for field in fields if field not in tokens]:
            known = ", ".join(TOKENS)
            raise ValueError(f"the pattern {shorten(self.text)!r} has {shorten(unknown[0])}, which is none of {known}")
        if len(fields) > MOST_PER_NAME:
            raise ValueError(f"the pattern {shorten(self.text)!r} has over {MOST_PER_NAME} wildcards in a name")
        pattern = "".join(tokens.get(token) or re.escape(token) for token in TOKEN.split(name))
        return re.compile(pattern, re.IGNORECASE | re.DOTALL)


def as_tuple(value: Any) -> Any:
    """A single value where a list of them may stand."""
    return (value,) if isinstance(value, str | dict | Frozen) else value


class TableGroups(Protocol):
    """A rule that names a column of a table. `old_keys` reads it."""

    @property
    def field(self) -> Column:
        """That column."""

    def groups_of(self, images: Images, root: Path) -> tuple[list[str], list[Finding]]:
        """The group of each image, and warnings. Raises DataError."""


GroupRule = str | NeighbourRule | TableGroups


def with_groups(images: Images, rules: Sequence[GroupRule], root: Path) -> Images:
    """The images with the groups that they have, joined with those of the rules. Raises DataError."""
    for rule in rules:
        findings: list[Finding] = []
        if isinstance(rule, str):
            keys = list(map(NamePattern(rule).key, map(Path.as_posix, images.paths)))
        elif isinstance(rule, NeighbourRule):
            keys, warnings = neighbour_keys(rule, images, root)
            findings = [Finding("no neighbours", text) for text in warnings]
        else:
            keys, findings = rule.groups_of(images, root)
        images = replace(images, groups=joined(images.groups, keys)).with_findings(*findings)
    return images


def joined(groups: Sequence[str], keys: Sequence[str]) -> tuple[str, ...]:
    """The groups after images with the same key were joined too. An empty text means no group."""
    if not groups:
        return tuple(keys)
    if are_patients_apart():
        return by_majority(groups, [key and f"~{key}" for key in keys])
    return tuple(connected((group, key and f"~{key}") for group, key in zip(groups, keys, strict=True)))


def by_majority(groups: Sequence[str], keys: Sequence[str]) -> tuple[str, ...]:
    """The groups, each under the key that most of its own images have, if there is one. Others keep their names.

    So the studies of a patient become one group, but a misfiled or shared file moves no group.
    """
    names = {}
    for group, own in lists_by_key(zip(groups, keys, strict=True)).items():
        counts = Counter(filter(None, own))
        names[group] = next((key for key, count in counts.items() if 2 * count > counts.total()), group)
    return tuple(names[group] if group else key for group, key in zip(groups, keys, strict=True))


def _taken(pattern: re.Pattern[str], name: str, otherwise: str) -> tuple[str, bool]:
    found = pattern.fullmatch(name)
    return (" ".join(found.groups()), True) if found else (otherwise, False)
