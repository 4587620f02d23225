"""Reads the datasets that `quorate.train` gets, one item at a time: those of torch and Hugging Face, and iterables."""

import os
from bisect import bisect_right
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import numpy as np
import torch
from torch.utils.data import ConcatDataset, DataLoader, IterableDataset, Subset
from torchvision.datasets.folder import ImageFolder, default_loader

from quorate.api.image_inputs import OVERSHOOT, encoded
from quorate.data.reading.cells import parse_cell, without_vector
from quorate.data.reading.tables import is_group_name
from quorate.discovery.propose.columns import PERSON, ROLE_NAMES
from quorate.pixels import image_files
from quorate.schemas.errors import DataError

Classes = Sequence[str] | Mapping[Any, str] | None
"""The names of the classes in the order of their numbers, or new names by the old names or numbers."""

TARGETS = ("label", "labels", "caption", "captions")
FORMS = (
    "an item is (image, label), as zip(images, labels) gives, or a dict with `image` and either `label` or `caption`"
)


@dataclass(frozen=True)
class Item:
    """An image as the bytes of a file. column: `label`, `labels` or `caption`, which says what the texts are.

    name: the image's path, or words in its place.
    likely_roles: `group` or `split` for keys such as `lesion_id`. Using them on a guess could spoil a run.
    """

    image: bytes
    name: str
    column: str
    texts: list[str]
    group: str
    split: str
    likely_roles: dict[str, str]


def read_items(dataset: Any, classes: Classes) -> Iterator[Item]:
    """The checked items of a dataset. Raises DataError, and whatever the dataset raises."""
    if isinstance(dataset, str | bytes | os.PathLike | DataLoader):
        hint = "pass ImageFolder(FOLDER) for a folder, and loader.dataset for a DataLoader"
        raise DataError(f"a {type(dataset).__name__} is not a dataset", hint=hint)
    if hasattr(dataset, "iloc") and hasattr(dataset, "columns"):
        raise DataError("a DataFrame is not a dataset", hint="pass frame.to_dict('records')")
    if isinstance(dataset, IterableDataset) or not (hasattr(dataset, "__getitem__") and hasattr(dataset, "__len__")):
        if not (isinstance(dataset, Iterable) or hasattr(dataset, "__getitem__")):
            raise DataError(f"a {type(dataset).__name__} is not a dataset", hint="pass a list of (image, label)")
        yield from map(_Reader(dataset, classes).item, dataset)
        return
    readers: dict[int, _Reader] = {}
    for index in range(len(dataset)):
        source, place = _origin(dataset, index)
        reader = readers.get(id(source)) or readers.setdefault(id(source), _Reader(source, classes))
        yield reader.item(reader.rows[place])


def _origin(dataset: Any, index: int) -> tuple[Any, int]:
    """The dataset that an item comes from, and its place there. Only that dataset knows the names of its classes."""
    if type(dataset).__getitem__ is Subset.__getitem__:
        return _origin(dataset.dataset, int(dataset.indices[index]))
    if type(dataset).__getitem__ is ConcatDataset.__getitem__:
        part = bisect_right(dataset.cumulative_sizes, index := index % len(dataset))
        return _origin(dataset.datasets[part], index - [0, *dataset.cumulative_sizes][part])
    return dataset, index


class _Reader:
    """Knows the class names of one dataset. rows: its items, with the original files in place of decoded images."""

    def __init__(self, dataset: Any, classes: Classes) -> None:
        self.rows, self.image_key = dataset, "image"
        self.value_names: dict[str, Any] = {}
        pairs = classes.items() if isinstance(classes, Mapping) else enumerate(classes or ())
        self.new_names = {str(old): str(new) for old, new in pairs}
        # A transform may give the labels other numbers.
        names = None if getattr(dataset, "target_transform", None) else _class_names(dataset)
        is_folder = isinstance(dataset, ImageFolder) and type(dataset).__getitem__ is ImageFolder.__getitem__
        if is_folder and dataset.loader is default_loader and not (dataset.transform or dataset.target_transform):
            self.rows = dataset.samples
        if hasattr(dataset, "cast_column"):
            names = self._read_features(dataset)
        self.names: dict[Any, Any] = dict(names if isinstance(names, Mapping) else enumerate(_listed(names)))

    def _read_features(self, dataset: Any) -> Any:
        """Find the images of a Hugging Face dataset, and return the names of its ClassLabel."""
        features = dataset.features or {}
        images = [key for key, feature in features.items() if type(feature).__name__ == "Image"]
        self.image_key = images[0] if len(images) == 1 else "image"
        if hasattr(dataset, "format") and dataset.format["type"] != "custom":
            self.rows = dataset.with_format(None)
            for key in images:
                self.rows = self.rows.cast_column(key, type(features[key])(decode=False))
        self.value_names = {key: getattr(feature, "names", None) for key, feature in features.items()}
        label = features.get("label") or features.get("labels")
        return getattr(getattr(label, "feature", label), "names", None)

    def item(self, row: Any) -> Item:
        """Raises DataError."""
        if isinstance(row, tuple | list) and len(row) == 2:
            row = {self.image_key: row[0], "label": row[1]}
        if not isinstance(row, Mapping):
            size = f" of {len(row)}" if isinstance(row, tuple | list) else ""
            raise DataError(f"it is a {type(row).__name__}{size}", hint=FORMS)
        keys = [key for key in TARGETS if key in row]
        if self.image_key not in row or len(keys) != 1:
            raise DataError(f"its keys are {', '.join(map(str, row))}", hint=f"{FORMS}; rename or remove keys")
        patients = (key for key in map(str, row) if is_group_name(key) and PERSON.search(key))
        group = self._cell(row, "group") or self._cell(row, next(patients, ""))
        split = self._cell(row, "split")
        column, texts = _captions(row[keys[0]]) if keys[0].startswith("caption") else self._labels(row[keys[0]])
        group, split = parse_cell("group", group, ""), split and parse_cell("split", split, "")
        image = path = row[self.image_key]
        if isinstance(image, Mapping):  # as Hugging Face stores it
            path = image.get("path")
            image = image.get("bytes") or path
        name = str(path) if isinstance(path, str | os.PathLike) else "the image"
        return Item(_file_content(image), name, column, texts, group, split, _likely_roles(row))

    def _cell(self, row: Mapping[str, Any], key: str) -> str:
        value, names = row.get(key), self.value_names.get(key)
        return _text(names[value] if names and isinstance(value, int) and value >= 0 else value)

    def _labels(self, value: Any) -> tuple[str, list[str]]:
        if isinstance(value, np.ndarray | torch.Tensor) and value.ndim and np.asarray(value.tolist()).dtype.kind != "U":
            flags = value.flatten().tolist()
            if len(flags) == 1:
                return self._labels(flags[0])
            if not set(flags) <= {0, 1} or len(flags) != len(self.names or self.new_names or flags):
                raise DataError("its label is not a vector with 0 or 1 for each class", hint="pass a list of labels")
            value = [number for number, flag in enumerate(flags) if flag]
        if isinstance(value := _plain(value), list | tuple | set | frozenset):
            without_vector([_text(label) for label in value], "")
            return "labels", sorted({self._name(_plain(label)) for label in value})
        return "label", [self._name(value)]

    def _name(self, label: Any) -> str:
        if isinstance(label, int) or (isinstance(label, float) and label.is_integer()):
            if (number := int(label)) not in self.names and str(number) not in self.new_names:
                hint = "name all classes in the order of their numbers, as in classes=['cat', 'dog']"
                hint = hint if number >= 0 else "leave out items without a label"
                raise DataError(f"label {number} has no name, which CLIP needs for its prompt", hint=hint)
            label = str(self.names.get(number, number))
        if not isinstance(label, str):
            hint = "pass a name, an integer or a list of these; leave out items without a label"
            raise DataError(f"its label is a {type(label).__name__}", hint=hint)
        name = self.new_names.get(label, label)
        # Numbers must name every class, or they could be mistaken for the names of folders such as 1, 2 and 3.
        if "0" in self.new_names and name not in self.new_names.values():
            hint = f"add it, or rename it with classes={{{name!r}: NEW}}"
            raise DataError(f"its class {name!r} is not in `classes`", hint=hint)
        try:
            return str(parse_cell("label", name, ""))
        except DataError as e:
            raise DataError(e.message, hint=FORMS) from None


def _likely_roles(row: Mapping[str, Any]) -> dict[str, str]:
    keys = [str(key) for key, value in row.items() if value is not None and not getattr(value, "ndim", 0)]
    groups = {key: "group" for key in keys if is_group_name(key)}
    return groups | {key: "split" for key in keys if ROLE_NAMES["split"].fullmatch(key.lower())}


def _class_names(dataset: Any) -> Any:
    """`class_to_idx` gives the numbers, unless somebody has renamed the `classes`."""
    names, numbers = getattr(dataset, "classes", None), getattr(dataset, "class_to_idx", None)
    if isinstance(names, list):  # ImageNet has several names for each class
        names = [name[0] if isinstance(name, tuple) else name for name in names]
    if isinstance(numbers, Mapping) and (names is None or sorted(map(str, names)) == sorted(map(str, numbers))):
        return {number: name for name, number in numbers.items()}
    return names


def _captions(value: Any) -> tuple[str, list[str]]:
    texts = _listed(value)
    if not texts or not all(isinstance(text, str) and text.strip() for text in texts):
        raise DataError("its caption is empty or not text", hint="pass a string or a list of strings")
    return "caption", [parse_cell("caption", text, "") for text in texts]


def _file_content(image: Any) -> bytes:
    if isinstance(image, str | os.PathLike):
        return image_files.read(Path(os.path.expanduser(image)))
    if isinstance(image, torch.Tensor) and image.is_floating_point():
        return encoded(_checked_floats(image.detach().float()))
    return encoded(_checked_floats(image) if isinstance(image, np.ndarray) and image.dtype.kind == "f" else image)


def _checked_floats(pixels: Any) -> Any:
    low, high = float(pixels.min()), float(pixels.max())
    if not -OVERSHOOT <= low <= high <= 1 + OVERSHOOT:
        raise DataError(
            f"its pixels range from {low:.3g} to {high:.3g}, not from 0 to 1, so they seem to be normalised; "
            "the backbone normalises images itself, and doing that twice would distort them",
            hint="remove Normalize from the transform, or divide floats from 0 to 255 by 255",
        )
    return pixels.clip(0, 1)


def _plain(value: Any) -> Any:
    return value.tolist() if hasattr(value, "tolist") else value


def _listed(value: Any) -> list[Any]:
    return list(plain) if isinstance(plain := _plain(value), list | tuple) else [] if plain is None else [plain]


def _text(value: Any) -> str:
    return "" if value is None else str(_plain(value))
