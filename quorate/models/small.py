"""A CLIP that ships with the project: 4 million parameters, pretrained on icons and emoji (weights/README.md)."""

import bz2
import re
from collections.abc import Sequence
from functools import cached_property

from quorate.models._bundled import WEIGHTS, Bundled
from quorate.models._fit import FitParameter
from quorate.schemas.base import Frozen

WORDS = WEIGHTS / "small.words.bz2"
"""Sorted, one per line. A line's first digit says how many letters the word shares with the one before."""


class Small(Bundled):
    """A CLIP with a 32-pixel ResNet, pretrained on icons and emoji; knows 8,000 words. Needs no download."""

    file = "small"

    class Params(Frozen):
        """fit: `model.fit` sets it."""

        fit: FitParameter = None

    @cached_property
    def words(self) -> set[str]:
        """The words that named several pictures of its training."""
        words = [""]
        for line in bz2.decompress(WORDS.read_bytes()).decode().split():
            words.append(words[-1][: int(line[0])] + line[1:])
        return set(words[1:])

    def unknown(self, names: Sequence[str]) -> list[str]:
        """The names with a word that it has not learnt, because its features say little."""
        return [name for name in names if not self.words.issuperset(re.findall(r"[^\W_]+", name.lower()))]
