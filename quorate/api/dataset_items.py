"""Reads the datasets that `quorate.train` gets, one item at a time: those of torch and Hugging Face, and iterables."""

import os
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import numpy as np
import torch
from torch.utils.data import DataLoader, IterableDataset

from quorate.api.dataset_classes import ClassNames
from quorate.api.dataset_numbers import Label, Numbering
from quorate.api.dataset_sources import Source, as_number, gives_its_files, origin
from quorate.api.hugging_face import PlainDataset, is_hugging_face, with_arrays
from quorate.api.image_inputs import ImageFile, image_file, is_data_frame
from quorate.api.turned_images import named_file, refuse_turned
from quorate.data.reading.cells import parse_cell, without_vector
from quorate.data.reading.tables import is_group_name
from quorate.discovery.propose.columns import PERSON, ROLE_NAMES
from quorate.schemas.errors import DataError

TARGETS = ("label", "labels", "caption", "captions")
FORMS = (
    "an item is (image, label), as zip(images, labels) gives, or a dict with `image` and either `label` or `caption`"
)

FIRST_COMPARED, THEN_EVERY = 8, 16
"""Which items of a dataset are compared with their files."""


@dataclass(frozen=True)
class Item:
    """column: `label`, `labels` or `caption`, which says what the texts are. numbering: that of its labels.

    likely_roles: `group` or `split` for keys such as `lesion_id`. Using them on a guess could spoil a run.
    """

    image: ImageFile
    column: str
    texts: list[Label]
    numbering: Numbering
    group: str
    split: str
    likely_roles: dict[str, str]


def read_items(dataset: Any, classes: ClassNames, where: str) -> Iterator[Item]:
    """The checked items of a dataset. where: its owner, in words. Raises DataError, and whatever the dataset raises."""
    _refuse_other_objects(dataset)
    is_indexed = hasattr(dataset, "__getitem__") and hasattr(dataset, "__len__")
    if isinstance(dataset, IterableDataset) or hasattr(dataset, "iloc") or not is_indexed:  # pandas indexes by key
        reader = _Reader(dataset, classes, where)
        yield from (reader.item(row, None) for row in reader.rows)
        return
    readers: dict[int, _Reader] = {}
    for index in range(len(dataset)):
        source, place = origin(dataset, index)
        reader = readers.get(id(source)) or readers.setdefault(id(source), _Reader(source, classes, where))
        yield reader.item(reader.rows[place], place)


def _refuse_other_objects(dataset: Any) -> None:
    if isinstance(dataset, str | bytes | os.PathLike | DataLoader):
        hint = "pass ImageFolder(FOLDER) for a folder, and loader.dataset for a DataLoader"
        raise DataError(f"a {type(dataset).__name__} is not a dataset", hint=hint)
    if is_data_frame(dataset):
        rows = "to_dict('records')" if hasattr(dataset, "iloc") else "to_dicts()"
        raise DataError("a DataFrame is not a dataset", hint=f"pass frame.{rows}")
    if not (isinstance(dataset, Iterable) or hasattr(dataset, "__getitem__")):
        raise DataError(f"a {type(dataset).__name__} is not a dataset", hint="pass a list of (image, label)")


class _Reader:
    """Reads one dataset. rows: its items, with the original files in place of decoded images."""

    def __init__(self, dataset: Any, classes: ClassNames, where: str) -> None:
        self.plain = PlainDataset(dataset) if is_hugging_face(dataset) else None
        self.rows = self.plain.rows if self.plain else dataset.samples if gives_its_files(dataset) else dataset
        self.image_key = self.plain.image_key if self.plain else "image"
        self.features = self.plain.features if self.plain else {}
        self._source = Source(dataset)
        self._classes = classes
        self._where = where
        self._numberings: dict[tuple[Source, Source], Numbering] = {}
        self._count = 0

    def item(self, row: Any, place: int | None) -> Item:
        """place: the row's index, unless the dataset is a stream. Raises DataError."""
        row, key = self._checked(row)
        source, place = self._source.behind(place)
        number = as_number(row[key])
        numbering = self._numbering(source, place, number)
        column, texts = _captions(row[key]) if key.startswith("caption") else self._labels(row[key], numbering)
        image, file = self._image(row, source.file(place))
        if column == "label" and isinstance(texts[0], int):
            numbering.add_file(texts[0], file)
        split = self._cell(row, "split")
        split = split and parse_cell("split", split, "")
        return Item(image, column, texts, numbering, self._group(row), split, _likely_roles(row))

    def _checked(self, row: Any) -> tuple[Mapping[str, Any], str]:
        """The row as a dict, and the key of its labels or captions."""
        if isinstance(row, tuple | list) and len(row) == 2:
            row = {self.image_key: row[0], "label": row[1]}
        if not isinstance(row, Mapping):
            size = f" of {len(row)}" if isinstance(row, tuple | list) else ""
            raise DataError(f"it is a {type(row).__name__}{size}", hint=FORMS)
        keys = [key for key in TARGETS if key in row]
        if self.image_key not in row or len(keys) != 1:
            raise DataError(f"its keys are {', '.join(map(str, row))}", hint=f"{FORMS}; rename or remove keys")
        return row, keys[0]

    def _numbering(self, source: Source, place: int | None, number: int | None) -> Numbering:
        """The numbering of a source, or of that part of it which comes from one dataset with other names."""
        inner, inner_place = source.behind(place, source.names)
        if (source, inner) not in self._numberings:
            self._numberings[source, inner] = self._classes.numbering(self._where, source.dataset, source.names)
            self._numberings[source, inner].within = {} if inner.names == source.names else inner.names
        numbering = self._numberings[source, inner]
        if numbering.within and not inner.has_label(inner_place, number):
            numbering.within = {}
        self._check_number(numbering, source, place, number)
        return numbering

    def _check_number(self, numbering: Numbering, source: Source, place: int | None, number: int | None) -> None:
        """A numbering keeps the source's names only while each label is the one that it has there."""
        is_wrapped = source is not self._source
        original = source.listed_number(place)
        if original is None and is_wrapped and numbering.source is source.dataset:
            original = source.read_number(place)
        is_known = number is not None and original is not None
        if (number != original) if is_known else (is_wrapped or source.has_target_transform):
            numbering.drop_names(self._source.dataset, is_renumbered=is_known)

    def _image(self, row: Mapping[str, Any], listed: Path | None) -> tuple[ImageFile, Path | None]:
        """The image, and its file if that is known. listed: the file that the dataset has for it."""
        given = with_arrays(row[self.image_key])
        image = image_file(given, is_strict=True)
        file = image.path or named_file(given, row) or listed
        if file and not image.is_original and (self._count < FIRST_COMPARED or self._count % THEN_EVERY == 0):
            refuse_turned(given, image.data, file)
        self._count += 1
        return image, file

    def _group(self, row: Mapping[str, Any]) -> str:
        patients = (key for key in map(str, row) if is_group_name(key) and PERSON.search(key))
        return str(parse_cell("group", self._cell(row, "group") or self._cell(row, next(patients, "")), ""))

    def _cell(self, row: Mapping[str, Any], key: str) -> str:
        value = row.get(key)
        names = getattr(self.features.get(key), "names", None)
        return _text(names[value] if names and isinstance(value, int) and value >= 0 else value)

    def _labels(self, value: Any, numbering: Numbering) -> tuple[str, list[Label]]:
        if isinstance(value, list) and self.plain and self.plain.has_vectors:
            value = np.asarray(value)
        if isinstance(value, np.ndarray | torch.Tensor) and value.ndim and np.asarray(value.tolist()).dtype.kind != "U":
            flags = value.flatten().tolist()
            if len(flags) == 1:
                return self._labels(flags[0], numbering)
            if not set(flags) <= {0, 1} or len(flags) != (self._classes.vector_length(numbering) or len(flags)):
                raise DataError("its label is not a vector with 0 or 1 for each class", hint="pass a list of labels")
            numbering.has_vectors = True
            value = [number for number, flag in enumerate(flags) if flag]
        if isinstance(value := _plain(value), list | tuple | set | frozenset):
            without_vector([_text(label) for label in value], "")
            return "labels", [self._label(_plain(label), numbering) for label in value]
        return "label", [self._label(value, numbering)]

    def _label(self, label: Any, numbering: Numbering) -> Label:
        if isinstance(label, int) or (isinstance(label, float) and label.is_integer()):
            label = int(label)
        if not isinstance(label, Label):
            hint = "pass a name, an integer or a list of these; leave out items without a label"
            raise DataError(f"its label is a {type(label).__name__}", hint=hint)
        own = self._classes.read(numbering, label)
        name = self._classes.add(numbering, own)
        try:
            parse_cell("label", name, "")
        except DataError as e:
            raise DataError(e.message, hint=FORMS) from None
        return own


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
