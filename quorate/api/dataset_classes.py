"""Names the labels that `quorate.train` gets, from the datasets' own names and its arguments `classes` and `rename`."""

from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any

from quorate.api import dataset_numbers
from quorate.api.dataset_numbers import NAME_THE_ITEMS, Label, Names, Numbering, moved, numbers_of
from quorate.data.reading.cells import parse_cell
from quorate.infra.terminal.formatting import listed
from quorate.schemas.errors import DataError
from quorate.schemas.names import alike, matching_name, normalise_name, separator_variants

Classes = Sequence[str] | Mapping[Any, str] | None
"""The names of the classes in the order of their numbers, or new names by the old names or numbers."""

IN_ORDER = "name all classes in the order of their numbers, as in classes=['cat', 'dog']"


class ClassNames:
    """The arguments `classes` and `rename`, and the numberings of all datasets that were read with them."""

    def __init__(self, classes: Classes = None, rename: Mapping[Any, Any] | None = None) -> None:
        pairs: list[tuple[object, object]]
        pairs = list(classes.items() if isinstance(classes, Mapping) else enumerate(classes or ()))
        if all(isinstance(new, int) and not str(old).isdecimal() for old, new in pairs):  # as in `class_to_idx`
            pairs = [(number, name) for name, number in pairs]
        self._given = {str(old): str(new) for old, new in pairs}
        self._numbered = {int(old): new for old, new in self._given.items() if old.removeprefix("-").isdecimal()}
        self._rename = {normalise_name(str(old)): str(new) for old, new in (rename or {}).items()}
        self._listed = set(map(self._renamed, self._given.values()))
        self._numberings: list[Numbering] = []
        self._settled: list[dict[Label, str]] = []

    def numbering(self, where: str, source: Any, names: Names) -> Numbering:
        """Return a new numbering for a dataset with these names."""
        self._numberings.append(Numbering(len(self._numberings), where, source, names))
        return self._numberings[-1]

    def vector_length(self, numbering: Numbering) -> int:
        """Return the length of a multi-hot vector; 0 if there are no names."""
        return len(numbering.names or self._numbered)

    def read(self, numbering: Numbering, label: Label) -> Label:
        """Return the label, as an integer if it is a text such as "0" that `classes` numbers. Raises DataError."""
        is_number = isinstance(label, str) and label.isdecimal() and 0 in self._numbered
        if not is_number or self._given.get(str(label), label) == label or label in numbering.names.values():
            return label
        if label in self._given.values():
            message = f"its label {label!r} is both a name in `classes` and the number of {self._given[str(label)]!r}"
            raise DataError(message, hint="pass integers as labels, or leave out `classes` if the labels are names")
        return int(label)

    def add(self, numbering: Numbering, label: Label) -> str:
        """Note that an item has this label, and return its likely name. Raises DataError if it can have none."""
        if isinstance(label, int) and label not in numbering.names and label not in self._numbered:
            raise _without_name(numbering, label, "")
        name = self._by_dataset(numbering.names.get(label, str(label)) if isinstance(label, int) else label)
        if isinstance(label, str) and not self._is_listed(name):
            raise DataError(f"its class {name!r} is not in `classes`", hint=_add_or_rename(name))
        numbering.used.add(label)
        return self._renamed(name)

    def names(self) -> list[dict[Label, str]]:
        """Return the names of each numbering's labels. Raises DataError if one may be wrong, or two may be one."""
        chosen = self._chosen()
        names = [
            {label: self._final(chosen[own][label] if isinstance(label, int) else self._by_dataset(label))
             for label in own.used}
            for own in self._numberings
        ]  # fmt: skip
        if names[: len(self._settled)] != self._settled:
            raise DataError("`test` has labels that do not fit the owners' names", hint=NAME_THE_ITEMS)
        _refuse_two_spellings({name for own in names for name in own.values()})
        self._settled = names
        return names

    def warnings(self) -> list[str]:
        """Return each warning once, after all datasets were read."""
        return list(dict.fromkeys([*self._disagreements(), *self._unused_arguments()]))

    def _chosen(self) -> dict[Numbering, Names]:
        """The names of the numbers, before `rename`. Raises DataError."""
        pools = dataset_numbers.pools(self._numberings)
        chosen = {own: names for pool in pools for names in [self._names_of(pool)] for own in pool}
        dataset_numbers.refuse_own_counting(pools, self._numbered)
        if not any(map(self._takes_classes, pools)):  # else the order of `classes` is meant for other datasets
            for pool in pools:
                dataset_numbers.refuse_stale_order(pool, self._numbered)
        self._refuse_other_meanings(chosen)
        return chosen

    def _names_of(self, pool: Sequence[Numbering]) -> Names:
        """The names of numberings that are alike. Raises DataError."""
        own = pool[0].names
        takes_classes = self._takes_classes(pool)
        for numbering in pool:
            _refuse_unnamed(numbering, self._numbered if takes_classes else own)
            dataset_numbers.refuse_unproven_names(numbering, self._numbered)
            dataset_numbers.refuse_other_folders(numbering, self._numbered if takes_classes else own)
            dataset_numbers.refuse_other_names_within(numbering, self._numbered if takes_classes else own)
        if takes_classes:
            return self._numbered
        self._refuse_unlisted(pool)
        self._refuse_namesakes(pool)
        if 0 not in self._numbered:
            dataset_numbers.refuse_stale_names(pool, self._numberings)
        return {number: self._by_dataset(name) for number, name in own.items()}

    def _takes_classes(self, pool: Sequence[Numbering]) -> bool:
        """Whether `classes` names the numbers: the datasets have no names, or the same classes in other words."""
        own = pool[0].names
        given = self._numbered
        numbers = numbers_of(pool)
        if not own or all(numbering.is_confirmed(given) for numbering in pool):
            return True
        # `classes` renames folders such as 1, 2 and 3 by their names, and not by their places.
        if not given.keys() >= set(numbers) or any(own.get(number, "").isdecimal() for number in numbers):
            return False
        if all(own.get(number) == given[number] for number in numbers):
            return True
        if all(number in own and self._is_listed(self._by_dataset(own[number])) for number in numbers):
            return False
        return not moved(own, given) and (len(own) == len(given) or not own.keys() >= set(numbers))

    def _refuse_unlisted(self, pool: Sequence[Numbering]) -> None:
        for numbering in pool:
            for number in numbering.numbers:
                if not self._is_listed(name := self._by_dataset(numbering.names[number])):
                    other = f", which calls label {number} {given!r}" if (given := self._numbered.get(number)) else ""
                    raise DataError(
                        f"{numbering.where}: the dataset's own class {name!r} is not in `classes`{other}",
                        hint=f"if the dataset is right, {_add_or_rename(name)}; otherwise {NAME_THE_ITEMS}",
                    )

    def _refuse_namesakes(self, pool: Sequence[Numbering]) -> None:
        """ImageNet has two classes called crane."""
        first: dict[str, int] = {}
        for number in numbers_of(pool):
            name = pool[0].names[number]
            if first.setdefault(name, number) != number:
                message = f"{pool[0].where}: the labels {first[name]} and {number} are both called {name!r}"
                raise DataError(message, hint=f"{IN_ORDER}, with one name for both or with two")

    def _refuse_other_meanings(self, chosen: Mapping[Numbering, Names]) -> None:
        """Raise DataError if `classes` would give one class of the datasets two names, or two classes one."""
        new_names: dict[str, str] = {}
        old_names: dict[int, str] = {}
        for numbering, names in chosen.items():
            for number, old in _distinct_names(numbering).items():
                hint = f"leave out `classes`, and name each class, as in rename={{{old!r}: NEW}}; or {NAME_THE_ITEMS}"
                if new_names.setdefault(old, new := self._renamed(names[number])) != new:
                    message = f"`classes` would call the class {old!r} both {new_names[old]!r} and {new!r}"
                    raise DataError(f"{numbering.where}: {message}", hint=hint)
                if names is self._numbered and not matching_name(old, [old_names.setdefault(number, old)]):
                    message = f"`classes` would call both {old_names[number]!r} and {old!r} {new!r}"
                    raise DataError(f"{numbering.where}: {message}", hint=hint)

    def _disagreements(self) -> Iterator[str]:
        """Say which names count where a dataset and `classes` differ."""
        for pool in dataset_numbers.pools(self._numberings):
            own = pool[0].names
            given = self._numbered
            both = (number for number in numbers_of(pool) if number in own and number in given)
            by_place = (number for number in both if own[number] not in self._given)
            number = next((n for n in by_place if self._renamed(own[n]) != self._renamed(given[n])), None)
            if number is None:
                continue
            said = f"label {number} is {own[number]!r} in the dataset, but {given[number]!r} in `classes`"
            if self._takes_classes(pool):
                yield f"{said}; `classes` counts, because the dataset's names do not fit"
            else:
                yield f"{said}; the dataset's order counts. If that is wrong, {NAME_THE_ITEMS}"

    def _unused_arguments(self) -> Iterator[str]:
        labels = {str(label) for own in self._numberings for label in (*own.used, *own.names.values())}
        if self._given and not any(own.used for own in self._numberings):
            yield "`classes` is not used, because no item has a label"
        elif 0 not in self._numbered and (unused := [old for old in self._given if old not in labels]):
            yield f"`classes` renames {listed(unused, 3)}, but no dataset has such a class; check the spelling"
        known = set(map(normalise_name, (*labels, *self._given.values())))
        if unused := [old for old in self._rename if old not in known]:
            yield f"`rename` has {listed(unused, 3)}, but no dataset has such a class; check the spelling"

    def _by_dataset(self, name: str) -> str:
        return self._given.get(name, name)

    def _renamed(self, name: str) -> str:
        return self._rename.get(normalise_name(name), name)

    def _final(self, name: str) -> str:
        return str(parse_cell("label", self._renamed(name), ""))

    def _is_listed(self, name: str) -> bool:
        """Numbers must name every class, or they could be mistaken for the names of folders such as 1, 2 and 3."""
        return 0 not in self._numbered or self._renamed(name) in self._listed


def _distinct_names(numbering: Numbering) -> Names:
    """What a dataset itself calls its labels, by its names or else by its class folders. Repeated names say nothing."""
    folders = numbering.folders if len(numbering.folders) > 1 else {}
    is_own = numbering.names and not moved(folders, numbering.names)
    names = numbering.names if is_own else folders
    counts = Counter(names.values())
    return {number: name for number, name in names.items() if number in numbering.used and counts[name] == 1}


def _refuse_unnamed(numbering: Numbering, names: Names) -> None:
    for number in numbering.numbers:
        if number not in names:
            raise _without_name(numbering, number, f"{numbering.where}: ")


def _without_name(numbering: Numbering, label: int, at: str) -> DataError:
    if label < 0:
        return DataError(f"{at}label {label} names no class", hint="leave out items without a label")
    if name := numbering.unproven.get(label):
        message = f"{at}label {label} is {name!r} in the dataset, unless its wrapper or transform changes the numbers"
        return DataError(message, hint=IN_ORDER)
    if numbering.names:
        return DataError(f"{at}label {label} is not among the dataset's names", hint=f"{IN_ORDER}; or {NAME_THE_ITEMS}")
    return DataError(f"{at}label {label} has no name, which CLIP needs for its prompt", hint=IN_ORDER)


def _refuse_two_spellings(names: Collection[str]) -> None:
    """Raise DataError for two names that may be one class, such as `A` and `a`, or `oak tree` and `oak_tree`."""
    pairs = [pair] if (pair := alike(names)) else []
    variants = separator_variants(names)
    for one, other, *_ in (*variants, *pairs):
        more = f" (and {len(variants) - 1:,} more such pairs)" if len(variants) > 1 else ""
        raise DataError(
            f"the classes {one!r} and {other!r} read the same to CLIP, but may be two{more}",
            hint=f"to merge them, pass rename={{{other!r}: {one!r}}}; "
            f"to tell them apart, give one other words, as in rename={{{other!r}: {f'other {other}'!r}}}",
        )


def _add_or_rename(name: str) -> str:
    return f"add it to `classes`, or pass rename={{{name!r}: NEW}}"
