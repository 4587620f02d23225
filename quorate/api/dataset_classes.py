"""Names the labels that `quorate.train` gets, from the datasets' own names and from its argument `classes`."""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from torchvision.datasets.folder import DatasetFolder, ImageFolder, default_loader

from quorate.data.reading.cells import parse_cell
from quorate.infra.terminal.formatting import listed
from quorate.schemas.errors import DataError
from quorate.schemas.names import reading

Classes = Sequence[str] | Mapping[Any, str] | None
"""The names of the classes in the order of their numbers, or new names by the old names or numbers."""

Label = int | str


@dataclass
class Naming:
    """Names the labels of the datasets that number their classes alike. index: its place among all namings.

    own: the datasets' names, by number. given: `classes`, by number or by old name.
    folders: the folder that an image with this number came from, if a subclass of ImageFolder has chosen the number.
    is_certain: the labels are known to be the numbers of `own`.
    """

    index: int
    own: dict[int, str]
    given: dict[str, str]
    folders: dict[int, str]
    is_certain: bool
    used: set[Label] = field(default_factory=set)

    @property
    def count(self) -> int:
        """The length of a multi-hot vector; 0 if there are no names."""
        return len(self.own or self.given)

    def add(self, label: Label) -> str:
        """Note that an item has this label, and return its likely name. Raises DataError if it can have none."""
        if isinstance(label, int) and label not in self.own and str(label) not in self.given:
            hint = "name all classes in the order of their numbers, as in classes=['cat', 'dog']"
            hint = hint if label >= 0 else "leave out items without a label"
            raise DataError(f"label {label} has no name, which CLIP needs for its prompt", hint=hint)
        name = self._by_dataset(label)
        if isinstance(label, str) and not self._is_listed(name):
            raise DataError(f"its class {name!r} is not in `classes`", hint=_add_or_rename(name))
        self.used.add(label)
        return name

    def names(self) -> dict[Label, str]:
        """Return the name of each label that was added. Raises DataError."""
        names = {label: self._by_dataset(label) for label in self.used}
        if self._takes_classes():
            names |= {number: self.given[str(number)] for number in self._numbers}
        if lacking := sorted(name for name in names.values() if not self._is_listed(name)):
            message = f"the dataset's own class {lacking[0]!r} is not in `classes`"
            raise DataError(message, hint=_add_or_rename(lacking[0]))
        return {label: str(parse_cell("label", name, "")) for label, name in names.items()}

    def warning(self) -> str | None:
        """Say which names count, if the dataset disagrees with `classes` or with itself."""
        if differing := self._differing():
            number = differing[0]
            own = self.own[number]
            given = self.given[str(number)]
            said = f"label {number} is {own!r} in the dataset, but {given!r} in `classes`"
            if self._takes_classes():
                return f"{said}; `classes` counts, because the dataset's names do not fit"
            return (
                f"{said}; the dataset's order counts. If that is right, leave out `classes`. "
                "To use your order, pass the items without the dataset's names, as in (item for item in dataset)"
            )
        if any(str(number) in self.given for number in self._numbers):
            return None
        cure = "if the labels have other numbers, pass their names in that order, as in classes=['cat', 'dog']"
        for number, folder in self.folders.items():
            if self.own.get(number, folder) != folder:
                return f"an image of the folder {folder!r} has label {number}, which is {self.own[number]!r}; {cure}"
        numbers = self._numbers
        if not self.is_certain and 1 < len(numbers) <= len(self.own) / 2 and numbers == list(range(len(numbers))):
            names = listed([self.own[number] for number in numbers], 3)
            return f"the labels use only {len(numbers)} of the dataset's {len(self.own)} names, {names}; {cure}"
        return None

    @property
    def _numbers(self) -> list[int]:
        """The labels that the dataset has a name for."""
        return sorted(label for label in self.used if isinstance(label, int) and label in self.own)

    def _by_dataset(self, label: Label) -> str:
        name = self.own.get(label, str(label)) if isinstance(label, int) else label
        return self.given.get(name, name)

    def _is_listed(self, name: str) -> bool:
        """Numbers must name every class, or they could be mistaken for the names of folders such as 1, 2 and 3."""
        return "0" not in self.given or name in self.given.values()

    def _differing(self) -> list[int]:
        """The numbers that `classes` names otherwise. If it has the dataset's name as a key, it renames that class."""
        both = (number for number in self._numbers if str(number) in self.given and self.own[number] not in self.given)
        return [number for number in both if self.own[number] != self.given[str(number)]]

    def _takes_classes(self) -> bool:
        """Whether `classes` names all labels, and the dataset's names cannot be meant."""
        numbers = self._numbers
        if not all(str(number) in self.given and not self.own[number].isdecimal() for number in numbers):
            return False
        if self.folders and all(self.given.get(str(number)) == folder for number, folder in self.folders.items()):
            return True
        if all(self._is_listed(self._by_dataset(number)) for number in numbers):
            return False
        if self._may_lack_classes():
            return False
        # A list of the same length that moves some names is more likely a slip than another numbering.
        places = {reading(name): number for number, name in self.given.items()}
        is_moved = any(places.get(reading(self.own[number]), str(number)) != str(number) for number in numbers)
        return not (is_moved and (self.is_certain or len(self.own) == len(self.given)))

    def _may_lack_classes(self) -> bool:
        """Whether the dataset has other classes than `classes`, so that their numbers cannot be matched."""
        has_more_labels = any(isinstance(label, int) and label not in self.own for label in self.used)
        is_shorter = len(self.own) < len(self.given) and not has_more_labels
        return is_shorter or (self.is_certain and len(self.own) != len(self.given))


class ClassNames:
    """The argument `classes`, and the namings of all datasets that were read with it."""

    def __init__(self, classes: Classes) -> None:
        pairs: list[tuple[object, object]]
        pairs = list(classes.items() if isinstance(classes, Mapping) else enumerate(classes or ()))
        if all(isinstance(new, int) and not str(old).isdecimal() for old, new in pairs):  # as in `class_to_idx`
            pairs = [(number, name) for name, number in pairs]
        self._given = {str(old): str(new) for old, new in pairs}
        self.namings: list[Naming] = []
        self._warned: set[str] = set()

    def of_dataset(self, dataset: Any) -> Naming:
        """Return the naming for a dataset of torch, or any iterable."""
        if getattr(dataset, "target_transform", None):  # it may give the labels other numbers
            return self.numbered(None)
        names = _own_names(dataset)
        is_folder = isinstance(dataset, DatasetFolder)
        is_certain = is_folder and type(dataset).__getitem__ is DatasetFolder.__getitem__
        folders = _folders(dataset) if is_folder and not is_certain else {}
        return self.numbered(names, folders, is_certain=is_certain)

    def numbered(self, names: Any, folders: dict[int, str] | None = None, *, is_certain: bool = False) -> Naming:
        """Return the naming for a dataset with these names, in their order or by their numbers."""
        own = {number: str(name) for number, name in _by_number(names).items()}
        folders = folders if folders and set(folders.values()) <= set(own.values()) else {}
        for naming in self.namings:
            if (naming.own, naming.folders, naming.is_certain) == (own, folders, is_certain):
                return naming
        self.namings.append(Naming(len(self.namings), own, self._given, folders, is_certain))
        return self.namings[-1]

    def names(self) -> list[dict[Label, str]]:
        """Return the names of each naming's labels. Raises DataError if one class would get two names."""
        names = [naming.names() for naming in self.namings]
        renamed: dict[str, str] = {}
        for naming, own in zip(self.namings, names, strict=True):
            repeats = Counter(naming.own.values())  # ImageNet has two classes called crane
            for number, old in naming.own.items():
                is_plain = number in own and not naming.folders and repeats[old] == 1
                if is_plain and renamed.setdefault(old, own[number]) != own[number]:
                    message = f"`classes` would call the class {old!r} both {renamed[old]!r} and {own[number]!r}"
                    hint = f"the datasets number their classes differently; rename each, as in classes={{{old!r}: NEW}}"
                    raise DataError(message, hint=hint)
        return names

    def warnings(self) -> Iterator[str]:
        """Yield each warning once, after all items were read."""
        for warning in self._all_warnings():
            if warning not in self._warned:
                self._warned.add(warning)
                yield warning

    def _all_warnings(self) -> Iterator[str]:
        yield from filter(None, (naming.warning() for naming in self.namings))
        labels = {str(label) for naming in self.namings for label in (*naming.used, *naming.own.values())}
        if self._given and not any(naming.used for naming in self.namings):
            yield "`classes` is not used, because no item has a label"
        elif "0" not in self._given and (unused := [old for old in self._given if old not in labels]):
            yield f"`classes` renames {listed(unused, 3)}, but no dataset has such a class; check the spelling"


def gives_its_files(dataset: Any) -> bool:
    """Whether this is an ImageFolder that only decodes its files, so that they can be copied as they are."""
    is_folder = isinstance(dataset, ImageFolder) and type(dataset).__getitem__ is ImageFolder.__getitem__
    return is_folder and dataset.loader is default_loader and not (dataset.transform or dataset.target_transform)


def _own_names(dataset: Any) -> Any:
    """`class_to_idx` gives the numbers, unless somebody has renamed the `classes`."""
    if list(getattr(dataset, "_target_types", ())) == ["binary-category"]:  # torchvision's pets
        return dataset.bin_classes
    names = getattr(dataset, "classes", None)
    numbers = getattr(dataset, "class_to_idx", None)
    if isinstance(names, list):  # ImageNet has several names for each class
        names = [name[0] if isinstance(name, tuple) else name for name in names]
    if isinstance(numbers, Mapping) and (names is None or sorted(map(str, names)) == sorted(map(str, numbers))):
        return {number: name for name, number in numbers.items()}
    return names


def _by_number(names: Any) -> Mapping[int, Any]:
    if isinstance(names, Mapping):
        return names
    plain = names.tolist() if hasattr(names, "tolist") else names
    return dict(enumerate(plain)) if isinstance(plain, list | tuple) else {}


def _folders(dataset: Any) -> dict[int, str]:
    """Ask a subclass of ImageFolder for one image of each folder. Empty unless each folder gets its own number."""
    if len(dataset) != len(dataset.samples):
        return {}
    try:
        places = {Path(path).relative_to(dataset.root).parts[0]: i for i, (path, _) in enumerate(dataset.samples)}
        folders = {int(_label_of(dataset[place])): folder for folder, place in places.items()}
    except Exception:  # the user's code; reading the items reports the error with its place
        return {}
    return folders if len(folders) == len(places) else {}


def _label_of(item: Any) -> Any:
    return item["label"] if isinstance(item, Mapping) else item[1]


def _add_or_rename(name: str) -> str:
    return f"add it, or rename it with classes={{{name!r}: NEW}}"
