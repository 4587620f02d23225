"""Gathers what the integer labels of a dataset may mean, and refuses names that they may not have."""

from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from quorate.api.hugging_face import is_hugging_face
from quorate.data.class_names import join_quoted
from quorate.schemas.errors import DataError
from quorate.schemas.names import reading

Label = int | str
Names = Mapping[int, str]

NAME_THE_ITEMS = "give the items their names as labels, as in (image, names[label])"


@dataclass(eq=False)
class Numbering:
    """The labels that one dataset has given. index: its place among all numberings. where: its owner, in words.

    source: the dataset that has chosen the numbers. names: the dataset's own, by number.
    unproven: its names, if code that we cannot check lies between them and the labels.
    within: the names of a dataset that it wraps, if it has kept all of its labels.
    has_vectors: its labels were multi-hot vectors, whose length shows that it has all classes.
    """

    index: int
    where: str
    source: Any
    names: Names
    unproven: Names = field(default_factory=dict)
    within: Names = field(default_factory=dict)
    has_vectors: bool = False
    used: set[Label] = field(default_factory=set)
    _folders: dict[int, str] = field(default_factory=dict)

    @property
    def numbers(self) -> list[int]:
        """The integers among its labels, sorted."""
        return sorted(label for label in self.used if isinstance(label, int))

    @property
    def used_names(self) -> set[str]:
        """What the dataset itself calls its labels."""
        texts = {label for label in self.used if isinstance(label, str)}
        return texts | {self.names[number] for number in self.numbers if number in self.names}

    @property
    def folders(self) -> Names:
        """The folder of each number, if the files lie in class folders; else empty."""
        folders = set(self._folders.values()) - {""}
        return self._folders if len(folders) == len(self._folders) == len(self.numbers) else {}

    def add_file(self, number: int, file: Path | None) -> None:
        """Note the file of an item with this label."""
        folder = file.parent.name if file else ""
        if self._folders.setdefault(number, folder) != folder:
            self._folders[number] = ""

    def drop_names(self, source: Any, *, is_renumbered: bool) -> None:
        """Note that this source may have given a label another number, or is known to have."""
        self.unproven = {} if is_renumbered else self.unproven or self.names
        self.names = {}
        self.source = source

    def is_confirmed(self, names: Names) -> bool:
        """Whether the folders of the files have these names."""
        folders = self.folders
        are_same = all(reading(folder) == reading(names.get(number, "")) for number, folder in folders.items())
        return bool(folders) and are_same and not moved(folders, names)


def pools(numberings: Sequence[Numbering]) -> list[list[Numbering]]:
    """Return the numberings that are known to be alike, because they have the same names or the same source."""
    found = defaultdict[object, list[Numbering]](list)
    for own in numberings:
        if own.numbers:
            found[frozenset(own.names.items()) or id(own.source)].append(own)
    return list(found.values())


def numbers_of(pool: Sequence[Numbering]) -> list[int]:
    """Return the integer labels of these numberings, sorted."""
    return sorted({number for own in pool for number in own.numbers})


def moved(own: Names, given: Names) -> list[int]:
    """Return the numbers whose own name has another number among the given ones."""
    names = set(given.values())
    readings = set(map(reading, names))
    exact = [number for number, name in own.items() if name in names and given.get(number) != name]
    others = {number: reading(name) for number, name in own.items() if name not in names}
    return exact + [n for n, key in others.items() if key in readings and key != reading(given.get(n, ""))]


def refuse_other_folders(numbering: Numbering, names: Names) -> None:
    """Raise DataError if all files with some label lie in the folder of another class."""
    for number in moved(numbering.folders, names):
        raise DataError(
            f"{numbering.where}: label {number} would be called {names[number]!r}, "
            f"but its files lie in the folder {numbering.folders[number]!r}",
            hint=f"whichever is right, {NAME_THE_ITEMS}",
        )


def refuse_other_names_within(numbering: Numbering, names: Names) -> None:
    """Raise DataError if a wrapper has kept the labels of a dataset, but numbers the same classes in another way."""
    own = {number: name for number, name in numbering.within.items() if number in numbering.used}
    for number in () if numbering.is_confirmed(names) else moved(own, names):
        raise DataError(
            f"{numbering.where}: label {number} would be called {names[number]!r}, "
            f"but it is {own[number]!r} in the dataset within the wrapper",
            hint=f"whichever is right, {NAME_THE_ITEMS}",
        )


def refuse_unproven_names(numbering: Numbering, given: Names) -> None:
    """Raise DataError if a dataset within a wrapper numbers the given classes in another way."""
    own = {number: name for number, name in numbering.unproven.items() if number in numbering.used}
    for number in () if numbering.is_confirmed(given) else moved(own, given):
        raise DataError(
            f"{numbering.where}: label {number} is {given[number]!r} in `classes`, but {own[number]!r} in the dataset, "
            "unless its wrapper or transform changes the numbers",
            hint=f"whichever is right, {NAME_THE_ITEMS}",
        )


def refuse_own_counting(all_pools: Sequence[Sequence[Numbering]], given: Names) -> None:
    """Raise DataError if a dataset without names may have numbered only the classes that it has.

    Such numbers begin at 0 and have no gap. A gap in one dataset says nothing about another.
    """
    for pool in (own for own in all_pools if not own[0].names):
        numbers = numbers_of(pool)
        is_few = _are_first_few(numbers, given)
        if is_few and not any(own.has_vectors or own.is_confirmed(given) for own in pool):
            raise DataError(
                f"{pool[0].where} has only the first {len(numbers)} of the {len(given)} labels in `classes`: they may "
                f"mean {join_quoted([given[number] for number in numbers])}, or count only the classes that it has",
                hint=f"{NAME_THE_ITEMS}, or give its dataset the attribute `classes` with its own names",
            )


def refuse_stale_names(pool: Sequence[Numbering], everybody: Sequence[Numbering]) -> None:
    """Raise DataError if the labels may have been numbered anew after some classes were left out.

    everybody: all numberings, because the advised `classes` must list their classes too.
    """
    numbers = numbers_of(pool)
    names = pool[0].names
    is_few = len(numbers) > 1 and _are_first_few(numbers, names)
    if is_few and not any(own.has_vectors or own.is_confirmed(names) for own in pool):
        used = [names[number] for number in numbers]
        others = sorted({name for own in everybody for name in own.used_names} - set(used))
        raise DataError(
            f"{pool[0].where}: the labels use only the first {len(numbers)} of the dataset's {len(names)} names: they "
            f"may mean {join_quoted(used)}, or have been numbered anew",
            hint=f"if these names are right, pass classes={used + others!r}; otherwise {NAME_THE_ITEMS}",
        )


def refuse_stale_order(pool: Sequence[Numbering], given: Names) -> None:
    """Raise DataError if a ClassLabel has the given names in another order, because `map` keeps its old names."""
    names = pool[0].names
    may_be_stale = any(is_hugging_face(own.source) and not own.is_confirmed(names) for own in pool)
    if may_be_stale and set(names.values()) == set(given.values()):
        for number in moved({number: names[number] for number in numbers_of(pool)}, given):
            raise DataError(
                f"{pool[0].where}: label {number} is {names[number]!r} in the dataset, but {given.get(number)!r} in "
                "`classes`; a ClassLabel keeps its names when the labels are numbered anew",
                hint=f"if the dataset is right, leave out `classes`; otherwise {NAME_THE_ITEMS}",
            )


def _are_first_few(numbers: Collection[int], names: Names) -> bool:
    first = min(names, default=0)
    return len(numbers) < len(names) and set(numbers) == set(range(first, first + len(numbers)))
