"""Many paths in little memory."""

from collections.abc import Iterable, Iterator, Sequence
from itertools import chain
from pathlib import Path
from typing import overload


class PathList(Sequence[Path]):
    """The paths of some lists in a row. It acts like a tuple, but keeps strings, which are several times smaller."""

    def __init__(self, *lists: Iterable[str | Path]) -> None:
        shared = (paths.strings if isinstance(paths, PathList) else paths for paths in lists)
        self.strings: tuple[str, ...] = tuple(map(str, chain.from_iterable(shared)))

    def __len__(self) -> int:
        return len(self.strings)

    def __iter__(self) -> Iterator[Path]:
        return map(Path, self.strings)

    @overload
    def __getitem__(self, index: int) -> Path: ...
    @overload
    def __getitem__(self, index: slice) -> "PathList": ...
    def __getitem__(self, index: int | slice) -> "Path | PathList":
        return PathList(self.strings[index]) if isinstance(index, slice) else Path(self.strings[index])

    def __add__(self, other: Sequence[Path]) -> tuple[Path, ...]:
        return (*self, *other)

    def __radd__(self, other: tuple[Path, ...]) -> tuple[Path, ...]:
        return (*other, *self) if isinstance(other, tuple) else NotImplemented  # `+=` must extend a list in place

    def __eq__(self, other: object) -> bool:
        return tuple(self) == other

    def __hash__(self) -> int:
        return hash(tuple(self))

    def __repr__(self) -> str:
        return repr(tuple(self))
