"""Patterns that say what the parts of a path mean, such as `{owner}/{class}/{group}/*.dcm` or `{class}_*.jpg`.

`*` is any text within a name, `**` any number of folders, and `{number}` a whole number. Case does not count.
`{part}` is a name such as `train`, which gives no split.
`{class:2}` is the second part of a name, as `name_parts` counts them.
"""

import re
from collections.abc import Iterable, Mapping, Sequence
from itertools import accumulate
from typing import Annotated
from unicodedata import normalize

from pydantic import AfterValidator

from quorate.data.reading.name_parts import check_placed_first, split_token
from quorate.data.reading.part_names import PART_NAME, part_named
from quorate.schemas.names import normalise_name
from quorate.schemas.validation_errors import shorten

FIELDS = dict.fromkeys(("class", "subclass", "owner", "domain", "group"), "[^/]+") | {"split": PART_NAME}
WILDCARDS = {"**/": "(?:[^/]+/)*", "**": ".+", "*": "[^/]*", "{number}": r"(?<!\d)\d+", "{part}": PART_NAME}

MOST_PER_NAME = 6
"""Fields and wildcards in one name, and `**` in one pattern. The time to match grows exponentially with them."""

Fields = Mapping[str, str]
"""The text that a path has in place of each field of a pattern."""

_TOKEN = re.compile(r"((?<![^/])\*\*(?:/|$)|\*|\{[^{}/]*\})")


class PathPattern:
    """A pattern for relative paths. Raises ValueError for a text that is none."""

    def __init__(self, text: str) -> None:
        self.text = text
        self.fields: list[str] = []
        pattern = normalize("NFC", text).replace("\\", "/").removeprefix("./")
        _refuse_invalid(pattern)
        if re.search(r"(/|(^|/)\{\w+\})$", pattern):  # it ends with a folder
            pattern = f"{pattern.rstrip('/')}/*"
        self._regex = re.compile("".join(map(self._translate, _TOKEN.split(pattern))), re.IGNORECASE | re.DOTALL)

    def match(self, path: str) -> Fields | None:
        """The fields of a path with forward slashes; None if it does not match."""
        found = self._regex.fullmatch(path if path.isascii() else normalize("NFC", path))
        fields = found.groupdict() if found else None
        return None if fields and "split" in fields and not part_named(fields["split"]) else fields

    def _translate(self, token: str) -> str:
        if token in WILDCARDS:
            return WILDCARDS[token]
        if not _TOKEN.fullmatch(token):
            return re.escape(token)
        name, span = split_token(token)
        if name not in FIELDS:
            known = ", ".join(f"{{{field}}}" for field in (*FIELDS, "number", "part"))
            raise ValueError(f"the pattern {shorten(self.text)!r} has {shorten(token)}, which is none of {known}")
        if name in self.fields and span:
            raise ValueError(
                f"the pattern {shorten(self.text)!r} has {{{name}}} twice; several parts are {{{name}:1..2}}"
            )
        if name in self.fields:
            return f"(?P={name})"
        self.fields.append(name)
        return span.regex(name) if span else f"(?P<{name}>{FIELDS[name]})"


def _refuse_invalid(pattern: str) -> None:
    check_placed_first(pattern)
    if not pattern or pattern.startswith("/") or ".." in pattern.split("/"):
        raise ValueError(f"the pattern {shorten(pattern)!r} must be a path below the root")
    most = max(pattern.count("**"), *(len(_TOKEN.findall(name)) for name in pattern.split("/")))
    if most > MOST_PER_NAME:
        raise ValueError(f"the pattern {shorten(pattern)!r} has over {MOST_PER_NAME} wildcards in a name")


Pattern = Annotated[str, AfterValidator(lambda text: PathPattern(text).text)]
"""A parameter that holds the text of a PathPattern."""


def placeholders_in(*patterns: str) -> set[str]:
    """The names of the fields in some patterns, such as `owner` for `{owner}/*`."""
    return {name for text in patterns for name in re.findall(r"\{(\w+)[}:]", text)} & {*FIELDS, "part"}


def has_fields(text: str) -> bool:
    """Whether a text has a field, and so is meant as a pattern."""
    return bool(placeholders_in(text))


def literal(name: str) -> str:
    """A pattern for exactly this name, as far as a pattern can say that."""
    return re.sub(r"[*{}\\\ud800-\udfff]+", "*", name)


def first_match(patterns: Iterable[PathPattern], path: str) -> Fields | None:
    """The fields of a path by the first pattern that matches it."""
    for pattern in patterns:
        if (fields := pattern.match(path)) is not None:
            return fields
    return None


class Exclusions:
    """Files and folders to leave out.

    As in .gitignore, a pattern without a slash matches a name at any depth, and one that begins with `!` makes an
    exception, but not within an excluded folder.
    """

    def __init__(self, patterns: Iterable[str]) -> None:
        self._excluded, self._kept = list[PathPattern](), list[PathPattern]()
        for pattern in patterns:
            text = pattern.removeprefix("!").replace("\\", "/").rstrip("/")
            own = self._kept if pattern.startswith("!") else self._excluded
            own.append(PathPattern(text if "/" in text else f"**/{text}"))

    def __contains__(self, path: str) -> bool:
        return first_match(self._excluded, path) is not None and first_match(self._kept, path) is None

    def covers(self, path: str) -> bool:
        """Whether a path or one of its folders is excluded."""
        return any(above in self for above in accumulate(path.split("/"), "{}/{}".format))


def class_name(fields: Fields) -> str:
    """The class that `{class}` and `{subclass}` give together."""
    names = [normalise_name(fields[name]) or fields[name] for name in ("class", "subclass") if name in fields]
    return joined_names(names) if names else ""


def joined_names(names: Sequence[str]) -> str:
    """One name for several: `apple scab` for `apple/scab`, but also for `apple/apple scab`."""
    name, *others = names
    for below in others:
        repeats = re.match(rf"{re.escape(name)}(?![^\W_])", below, re.IGNORECASE)
        name = below if repeats else f"{name} {below}".strip()
    return name
