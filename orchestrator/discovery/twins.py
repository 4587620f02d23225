"""Finds files with the same content."""

import filecmp
import hashlib
import os
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from itertools import islice
from pathlib import Path

from quorate.workers.data._opened_once import remembered

SAMPLE = 96
"""Files whose twins are looked for."""

MOST_COMPARED = 24
"""Files of the same size, and files of the same size and name, with which each of them is compared."""

MOST_READ = 500_000_000
"""Bytes that are read to prove that files are the same."""


class Twins:
    """The twins of each file of a sample."""

    def __init__(self, paths: Sequence[Path]) -> None:
        names, sizes = list(map(os.fspath, paths)), defaultdict[int, list[int]](list)
        for i, name in enumerate(names):
            sizes[_size(name)].append(i)
        self._twins = {}
        for i in range(0, len(names), len(names) // SAMPLE + 1):
            others, ending = sizes[_size(names[i])], os.sep + os.path.basename(names[i])
            namesakes = islice((j for j in others if names[j].endswith(ending)), MOST_COMPARED)
            likely = {*others[:: len(others) // MOST_COMPARED + 1], *namesakes} - {i}
            self._twins[i] = [j for j in likely if are_same(paths[i], paths[j])]

    def are_across(self, names: Sequence[str]) -> bool:
        """Whether most files have a twin under another name. names: one for each image, such as its owner."""
        return 2 * sum(any(names[j] != names[i] for j in own) for i, own in self._twins.items()) > len(self._twins)

    def pairs(self) -> list[tuple[int, int]]:
        """Each file of the sample with each of its twins, by their places."""
        return [(i, j) for i, own in self._twins.items() for j in own]


def identical_files(paths: Sequence[Path]) -> tuple[list[list[int]], bool]:
    """The places of each set of files with the same content, and whether MOST_READ sufficed to find all."""
    sizes = [_size(os.fspath(path)) for path in paths]
    found, left = list[list[int]](), MOST_READ
    for of_one_size in _sharing(range(len(paths)), sizes.__getitem__):
        for likely in _sharing(of_one_size, lambda i: signature(paths[i])):
            size = max(1, sizes[likely[0]])
            found += _sharing(likely[: left // size], lambda i: _digest(paths[i]))
            if (left := left - size * len(likely)) < 0:
                return sorted(found), False
    return sorted(found), True


def _sharing(places: Iterable[int], key: Callable[[int], object]) -> list[list[int]]:
    sets = defaultdict(list)
    for place in places:
        sets[key(place)].append(place)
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


def _size(path: str) -> int:
    try:
        return os.stat(path).st_size
    except OSError:
        return -1
