"""Reads the datasets that `quorate.train` gets, one item at a time: those of torch and Hugging Face, and iterables."""

import os
from bisect import bisect_right
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

import numpy as np
import torch
from torch.utils.data import ConcatDataset, DataLoader, IterableDataset, Subset

from quorate.api.dataset_classes import ClassNames, Label, Naming, gives_its_files
from quorate.api.hugging_face import PlainDataset, is_hugging_face, with_arrays
from quorate.api.image_inputs import ImageFile, image_file
from quorate.data.reading.cells import parse_cell, without_vector
from quorate.data.reading.tables import is_group_name
from quorate.discovery.propose.columns import PERSON, ROLE_NAMES
from quorate.schemas.errors import DataError

TARGETS = ("label", "labels", "caption", "captions")
FORMS = (
    "an item is (image, label), as zip(images, labels) gives, or a dict with `image` and either `label` or `caption`"
)


@dataclass(frozen=True)
class Item:
    """column: `label`, `labels` or `caption`, which says what the texts are. naming: gives labels their names.

    likely_roles: `group` or `split` for keys such as `lesion_id`. Using them on a guess could spoil a run.
    """

    image: ImageFile
    column: str
    texts: list[Label]
    naming: Naming
    group: str
    split: str
    likely_roles: dict[str, str]


def read_items(dataset: Any, classes: ClassNames) -> Iterator[Item]:
    """The checked items of a dataset. Raises DataError, and whatever the dataset raises."""
    if isinstance(dataset, str | bytes | os.PathLike | DataLoader):
        hint = "pass ImageFolder(FOLDER) for a folder, and loader.dataset for a DataLoader"
        raise DataError(f"a {type(dataset).__name__} is not a dataset", hint=hint)
    if hasattr(dataset, "iloc") and hasattr(dataset, "columns"):
        raise DataError("a DataFrame is not a dataset", hint="pass frame.to_dict('records')")
    if isinstance(dataset, IterableDataset) or not (hasattr(dataset, "__getitem__") and hasattr(dataset, "__len__")):
        if not (isinstance(dataset, Iterable) or hasattr(dataset, "__getitem__")):
            raise DataError(f"a {type(dataset).__name__} is not a dataset", hint="pass a list of (image, label)")
        reader = _Reader(dataset, classes)
        yield from map(reader.item, reader.rows)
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

    def __init__(self, dataset: Any, classes: ClassNames) -> None:
        self.plain = PlainDataset(dataset) if is_hugging_face(dataset) else None
        self.rows = self.plain.rows if self.plain else dataset.samples if gives_its_files(dataset) else dataset
        self.image_key = self.plain.image_key if self.plain else "image"
        self.features = self.plain.features if self.plain else {}
        self.naming = classes.numbered(self.plain.class_names) if self.plain else classes.of_dataset(dataset)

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
        image = with_arrays(row[self.image_key])
        return Item(image_file(image, is_strict=True), column, texts, self.naming, group, split, _likely_roles(row))

    def _cell(self, row: Mapping[str, Any], key: str) -> str:
        value = row.get(key)
        names = getattr(self.features.get(key), "names", None)
        return _text(names[value] if names and isinstance(value, int) and value >= 0 else value)

    def _labels(self, value: Any) -> tuple[str, list[Label]]:
        if isinstance(value, list) and self.plain and self.plain.has_vectors:
            value = np.asarray(value)
        if isinstance(value, np.ndarray | torch.Tensor) and value.ndim and np.asarray(value.tolist()).dtype.kind != "U":
            flags = value.flatten().tolist()
            if len(flags) == 1:
                return self._labels(flags[0])
            if not set(flags) <= {0, 1} or len(flags) != (self.naming.count or len(flags)):
                raise DataError("its label is not a vector with 0 or 1 for each class", hint="pass a list of labels")
            value = [number for number, flag in enumerate(flags) if flag]
        if isinstance(value := _plain(value), list | tuple | set | frozenset):
            without_vector([_text(label) for label in value], "")
            return "labels", [self._label(_plain(label)) for label in value]
        return "label", [self._label(value)]

    def _label(self, label: Any) -> Label:
        if isinstance(label, int) or (isinstance(label, float) and label.is_integer()):
            label = int(label)
        if not isinstance(label, Label):
            hint = "pass a name, an integer or a list of these; leave out items without a label"
            raise DataError(f"its label is a {type(label).__name__}", hint=hint)
        name = self.naming.add(label)
        try:
            parse_cell("label", name, "")
        except DataError as e:
            raise DataError(e.message, hint=FORMS) from None
        return label


def _likely_roles(row: Mapping[str, Any]) -> dict[str, str]:
    keys = [str(key) for key, value in row.items() if value is not None and not getattr(value, "ndim", 0)]
    groups = {key: "group" for key in keys if is_group_name(key)}
    return groups | {key: "split" for key in keys if ROLE_NAMES["split"].fullmatch(key.lower())}


def _captions(value: Any) -> tuple[str, list[Label]]:
    texts = _listed(value)
    if not texts or not all(isinstance(text, str) and text.strip() for text in texts):
        raise DataError("its caption is empty or not text", hint="pass a string or a list of strings")
    return "caption", [parse_cell("caption", text, "") for text in texts]


def _plain(value: Any) -> Any:
    return value.tolist() if hasattr(value, "tolist") else value


def _listed(value: Any) -> list[Any]:
    return list(plain) if isinstance(plain := _plain(value), list | tuple) else [] if plain is None else [plain]


def _text(value: Any) -> str:
    return "" if value is None else str(_plain(value))
