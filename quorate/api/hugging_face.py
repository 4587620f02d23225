"""Reads a dataset of Hugging Face in the same way whatever its format is. It does not import the library."""

from collections.abc import Iterator, Mapping
from functools import cached_property
from itertools import islice
from typing import Any

import numpy as np

SAMPLE = 1000
"""So many rows decide whether a column holds multi-hot vectors."""


def is_hugging_face(dataset: Any) -> bool:
    """Whether this is a dataset of Hugging Face, or a stream of it."""
    return hasattr(dataset, "cast_column") and not isinstance(dataset, Mapping)


def class_names(features: Any) -> Any:
    """Return the names of the ClassLabel among the features of such a dataset, or None."""
    label = (features or {}).get("label") or (features or {}).get("labels")
    return getattr(getattr(label, "feature", label), "names", None)


def is_transformed(dataset: Any) -> bool:
    """Whether this is such a dataset whose rows pass through the user's code, as after `with_transform`."""
    return is_hugging_face(dataset) and hasattr(dataset, "format") and dataset.format["type"] == "custom"


def stored_labels(dataset: Any) -> list[Any] | None:
    """Return the labels of such a dataset before its transform, or None."""
    key = next((key for key in ("label", "labels") if key in dataset.features), None)
    return list(dataset.with_format(None)[key]) if key else None


def with_arrays(image: Any) -> Any:
    """Return an image of such a dataset, with an array in place of the nested lists that the library stores."""
    return np.asarray(image) if isinstance(image, list) and image and isinstance(image[0], list) else image


class PlainDataset:
    """rows: the items without their format, and with the original files in place of decoded images.

    A transform is the user's own code, so it stays. image_key: the column of the images.
    """

    def __init__(self, dataset: Any) -> None:
        self.features = dataset.features or {}
        images = [key for key, feature in self.features.items() if type(feature).__name__ == "Image"]
        self.image_key = images[0] if len(images) == 1 else "image"
        self._is_stream = not hasattr(dataset, "format")
        self._is_transformed = is_transformed(dataset)
        self.rows = dataset if self._is_transformed else dataset.with_format(None)
        for key in () if self._is_stream or self._is_transformed else images:
            self.rows = self.rows.cast_column(key, type(self.features[key])(decode=False))

    def images(self) -> Iterator[Any]:
        """Yield the image of each row, or the whole row if it has none."""
        return (with_arrays(row.get(self.image_key, row)) for row in self.rows)

    @cached_property
    def has_vectors(self) -> bool:
        """Whether its lists of labels are multi-hot vectors. One row cannot tell, because [0, 1] may be two classes."""
        if class_names(self.features) or self._is_transformed:
            return False
        labels = [row.get("label", row.get("labels")) for row in islice(self.rows, SAMPLE)]
        if not all(isinstance(own, list) and all(value in (0, 1) for value in own) for own in labels):
            return False
        return len(set(map(len, labels))) == 1 and len(labels[0]) > 1
