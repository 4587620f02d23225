"""The names that people give to the parts of a split."""

import re
from collections.abc import Collection, Mapping
from functools import lru_cache

from quorate.data.images import Part

_WORDS: Mapping[Part, str] = {"train": "train(?:ing)?", "val": "val(?:id(?:ation)?)?|dev", "test": "test(?:ing)?"}
_ENDING = r"(?:[ _-]?(?:set|data|images))?(?:[ _-]?\d{4})?"
"""What may follow such a word: `test_set`, `train2017`."""

PART_NAME = f"(?:{'|'.join(_WORDS.values())}){_ENDING}"
"""A regular expression for the name of any part, in lower case."""


@lru_cache(maxsize=1024)
def part_named(name: str) -> Part | None:
    """The part of a split that a name means: `Valid` is val, `test_set` is test."""
    return next((part for part, words in _WORDS.items() if re.fullmatch(f"({words}){_ENDING}", name.lower())), None)


PART_WORD = re.compile(
    rf"(?:(?<![A-Za-z])|(?<=[a-z])(?=[A-Z]))(?i:{'|'.join(_WORDS.values())})(?=(?:set|data|list|images|imgs)?(?![a-z]))"
)
"""The word for a part within a longer name, such as `FistTest` or `trainlist01.txt`."""


def parts_within(name: str) -> set[Part]:
    """The parts of a split that the words of a name mean."""
    return {part for word in PART_WORD.findall(name) if (part := part_named(word))}


def parts_of(values: Collection[str]) -> dict[str, Part]:
    """The part of each value that means one. `test_old` counts only if there is no plain `test`."""
    plain = {value: part for value in values if (part := part_named(value))}
    loose = {value: own.pop() for value in values if len(own := parts_within(value)) == 1}
    return {value: part for value, part in loose.items() if part not in plain.values()} | plain
