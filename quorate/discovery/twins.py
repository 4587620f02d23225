"""Finds files with the same content."""

import filecmp
import hashlib
import os
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from copy import copy
from itertools import chain, filterfalse
from pathlib import Path

from quorate.data._opened_once import remembered
from quorate.data.multimaps import lists_by_key

MOST_READ = 500_000_000
"""Bytes that are read to prove that files are the same."""

PROOFS = 48
"""If so many sets of files with one signature in a row prove to be copies, the others are not read."""


class Twins:
    """Which of some files are identical.

    sets: the indices of each content that occurs several times. unknown: the number of files beyond MOST_READ.
    """

    def __init__(self, paths: Sequence[Path]) -> None:
        sizes = list(map(file_size, paths))
        of_one_size = chain.from_iterable(_sharing(range(len(paths)), sizes.__getitem__))
        self.sets, self.unknown = list[list[int]](), 0
        budget, proofs = MOST_READ, 0
        # Large sets come first, because different files with a blank middle form such sets.
        for likely in sorted(_sharing(of_one_size, lambda i: signature(paths[i])), key=len, reverse=True):
            if proofs >= PROOFS:
                self.sets.append(likely)
                continue
            size = max(1, sizes[likely[0]])
            read = sorted(likely, key=lambda i: paths[i].name)[: budget // size]  # copies tend to keep their names
            proven = _sharing(sorted(read), lambda i: _digest(paths[i]))
            proofs = proofs + 1 if proven == [likely] else 0
            budget -= size * len(read)
            self.sets += proven
            self.unknown += len(likely) - len(read)

    def without(self, is_explained: Callable[[Sequence[int]], bool]) -> "Twins":
        """The twins without some of their sets, whose files then count as unknown."""
        rest = copy(self)
        rest.sets = list(filterfalse(is_explained, self.sets))
        rest.unknown += sum(map(len, self.sets)) - sum(map(len, rest.sets))
        return rest

    def are_across(self, names: Sequence[str]) -> bool:
        """Whether most files have a twin under another name. names: one for each file, such as its owner."""
        across = sum(len(own) for own in self.sets if len({names[i] for i in own}) > 1)
        return 2 * across > len(names) - self.unknown


def _sharing(places: Iterable[int], key: Callable[[int], object]) -> list[list[int]]:
    sets = lists_by_key((key(place), place) for place in places)
    return [own for own in sets.values() if len(own) > 1]


def _digest(path: Path) -> object:
    with suppress(OSError), path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").digest()
    return path


@remembered
def signature(path: Path) -> int:
    """A number that files with the same content share. It depends on their size and on their middle."""
    with suppress(OSError), open(path, "rb", buffering=0) as file:
        size = file.seek(0, 2)
        file.seek(size // 2)
        return hash((size, file.read(512)))
    return hash(path)


def are_same(one: Path, other: Path) -> bool:
    """Whether two files have the same content."""
    with suppress(OSError):
        return signature(one) == signature(other) and filecmp.cmp(one, other, shallow=False)
    return False


def file_size(path: Path) -> int:
    """Its bytes; -1 if it cannot be read."""
    try:
        return os.stat(path).st_size
    except OSError:
        return -1
