"""Finds what a dataset knows beside its items: the dataset behind it, the names of its classes, and its files."""

import os
from bisect import bisect_right
from collections.abc import Mapping
from contextlib import suppress
from functools import cached_property
from pathlib import Path
from typing import Any

from torch.utils.data import ConcatDataset, Dataset, Subset
from torchvision.datasets.folder import ImageFolder, default_loader

from quorate.api.hugging_face import class_names, is_hugging_face, is_transformed, stored_labels

NAMES = (
    "classes", "class_to_idx", "class_name_to_idx", "idx_to_class", "class_names", "classnames", "label_names",
    "id2label", "label2id", "categories", "CLASSES",
)  # fmt: skip
"""The attributes in which datasets keep the names of their classes, the usual one first."""

MOST_WRAPPERS = 16
"""Datasets may refer to each other in a circle."""


def origin(dataset: Any, index: int) -> tuple[Any, int]:
    """Return the dataset that makes an item, and its place there. torch's Subset and ConcatDataset only pass it on."""
    if getattr(type(dataset), "__getitem__", None) in (Subset.__getitem__, ConcatDataset.__getitem__):
        return origin(*_part(dataset, index))
    return dataset, index


def gives_its_files(dataset: Any) -> bool:
    """Whether this is an ImageFolder that only decodes its files, so that they can be copied as they are."""
    is_folder = isinstance(dataset, ImageFolder) and type(dataset).__getitem__ is ImageFolder.__getitem__
    return is_folder and dataset.loader is default_loader and not (dataset.transform or dataset.target_transform)


def as_number(label: Any) -> int | None:
    """Return the integer that a label holds, also in a tensor or an array; None for any other label."""
    if hasattr(label, "tolist") and hasattr(label, "reshape") and all(side == 1 for side in label.shape):
        label = label.reshape(()).tolist()
    return int(label) if isinstance(label, int) or (isinstance(label, float) and label.is_integer()) else None


class Source:
    """A dataset, with what it says of itself. names: those of its classes, by number."""

    def __init__(self, dataset: Any, known: "dict[int, Source] | None" = None) -> None:
        self.dataset = dataset
        self.names = _names_of(dataset)
        self._known = {} if known is None else known
        self._known[id(dataset)] = self

    def behind(self, place: int | None, skipped: Mapping[int, str] | None = None) -> "tuple[Source, int | None]":
        """Return the first dataset within wrappers that has names, and where it probably has an item; or None.

        skipped: names that do not count.
        """
        source = self
        for _ in range(MOST_WRAPPERS):
            if source.names not in ({}, skipped) or not (step := source._step(place)):
                break
            inner, place = step
            source = self._known.get(id(inner)) or Source(inner, self._known)
        return source, place

    def file(self, place: int | None) -> Path | None:
        """Return the file that the dataset lists for an item."""
        file = self._sample(place)[0]
        return Path(file) if isinstance(file, str | os.PathLike) else None

    def has_label(self, place: int | None, number: int | None) -> bool:
        """Whether an item is known to have this label here."""
        listed = self.listed_number(place)
        return number is not None and number == (self.read_number(place) if listed is None else listed)

    def listed_number(self, place: int | None) -> int | None:
        """Return the label that the dataset lists for an item, before any code has changed it."""
        if (number := as_number(self._sample(place)[1])) is not None:
            return number
        return as_number(self._targets[place]) if place is not None and self._targets is not None else None

    def read_number(self, place: int | None) -> int | None:
        """Return the label of an item by reading it; None if that fails, or if a transform may have changed it."""
        if place is None or self.has_target_transform:
            return None
        with suppress(Exception):  # the user's code, whose wrapper may use it in another way
            item = self.dataset[place]
            return as_number(item.get("label", item.get("labels")) if isinstance(item, Mapping) else item[1])
        return None

    @property
    def has_target_transform(self) -> bool:
        """Whether its labels pass through the user's code, which may give them other numbers."""
        return bool(getattr(self.dataset, "target_transform", None))

    def _step(self, place: int | None) -> tuple[Any, int | None] | None:
        if place is not None and _has_parts(self.dataset):
            return _part(self.dataset, place)
        if self._wrapped is None:
            return None
        return self._wrapped, place if _length(self._wrapped) == _length(self.dataset) else None

    def _sample(self, place: int | None) -> tuple[Any, Any]:
        sample = None if place is None or self._samples is None else self._samples[place]
        return (sample[0], sample[1]) if isinstance(sample, tuple | list) and len(sample) == 2 else (None, None)

    @cached_property
    def _wrapped(self) -> Any:
        """The only dataset among its attributes, or None."""
        values = getattr(self.dataset, "__dict__", {}).values()
        found = {id(own): own for own in values if isinstance(own, Dataset) or is_hugging_face(own)}
        return next(iter(found.values())) if len(found) == 1 else None

    @cached_property
    def _samples(self) -> Any:
        return self._column("samples")

    @cached_property
    def _targets(self) -> Any:
        return stored_labels(self.dataset) if is_transformed(self.dataset) else self._column("targets")

    def _column(self, name: str) -> Any:
        """The list, array or tensor with this name, if it has a value for each item."""
        for own in (getattr(keeper, name, None) for keeper in _keepers(self.dataset)):
            is_listed = isinstance(own, list | tuple) or len(getattr(own, "shape", ())) > 0
            if is_listed and not hasattr(own, "iloc") and _length(own) == _length(self.dataset):
                return own
        return None


def _has_parts(dataset: Any) -> bool:
    if isinstance(dataset, Subset):
        return len(dataset.indices) == len(dataset)
    return isinstance(dataset, ConcatDataset) and dataset.cumulative_sizes[-1] == len(dataset)


def _part(dataset: Any, index: int) -> tuple[Any, int]:
    """Where a Subset or a ConcatDataset has an item from."""
    if isinstance(dataset, Subset):
        return dataset.dataset, int(dataset.indices[index])
    part = bisect_right(dataset.cumulative_sizes, index := index % len(dataset))
    return dataset.datasets[part], index - (dataset.cumulative_sizes[part - 1] if part else 0)


def _length(dataset: Any) -> int | None:
    with suppress(TypeError, NotImplementedError):
        return len(dataset)
    return None


def _keepers(dataset: Any) -> tuple[Any, Any]:
    """timm keeps the names and the files in the dataset's reader."""
    return dataset, getattr(dataset, "reader", None)


def _names_of(dataset: Any) -> dict[int, str]:
    if is_hugging_face(dataset):
        return _by_number(class_names(dataset.features))
    if list(getattr(dataset, "_target_types", ())) == ["binary-category"]:  # torchvision's pets
        return _by_number(dataset.bin_classes)
    info = getattr(dataset, "info", None)
    of_medmnist = info.get("label") if isinstance(info, Mapping) else None
    return next(filter(None, map(_in_attributes, _keepers(dataset))), _by_number(of_medmnist))


def _in_attributes(keeper: Any) -> dict[int, str]:
    """A mapping gives the numbers of the same names, unless somebody has renamed the classes in their list."""
    values = [getattr(keeper, name, None) for name in NAMES]
    first = next(filter(None, map(_by_number, values)), {})
    for mapping in (own for own in values if isinstance(own, Mapping)):
        if set(first.values()) in ({*map(str, mapping)}, {*map(str, mapping.values())}):
            return _by_number(mapping)
    return first


def _by_number(names: Any) -> dict[int, str]:
    """The names in a list, or in a mapping from or to their numbers. Empty if a number has several."""
    if isinstance(names, Mapping):
        if all(isinstance(name, str) and as_number(number) is not None for name, number in names.items()):
            inverse = {int(number): str(name) for name, number in names.items()}
            return inverse if len(inverse) == len(names) else {}
        are_names = all(str(number).isdecimal() and isinstance(name, str) for number, name in names.items())
        return {int(number): str(name) for number, name in names.items()} if are_names else {}
    plain = names.tolist() if hasattr(names, "tolist") else names
    if not isinstance(plain, list | tuple) or any(isinstance(name, Mapping) for name in plain):
        return {}
    # ImageNet has several names for each class.
    return {number: str(name[0] if isinstance(name, tuple) else name) for number, name in enumerate(plain)}
