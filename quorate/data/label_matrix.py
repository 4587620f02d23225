"""Which of several labels each image has, which it lacks, and which are unknown."""

from collections.abc import Sequence
from itertools import compress

import numpy as np
import numpy.typing as npt

from quorate.data.images import Images
from quorate.schemas.names import reading
from quorate.schemas.objective import ABSENT, PRESENT, UNKNOWN

LabelMatrix = npt.NDArray[np.int8]
"""PRESENT, ABSENT or UNKNOWN for each image and label: (N, K)."""


def label_matrix(images: Images, labels: Sequence[str]) -> LabelMatrix:
    """Return a column for each of these labels. Other labels of the images are ignored."""
    columns = {reading(name): column for column, name in enumerate(labels)}
    matrix = np.full((len(images), len(labels)), ABSENT, dtype=np.int8)
    if recorded := set(map(reading, images.recorded)):
        matrix[:, [column for name, column in columns.items() if name not in recorded]] = UNKNOWN
    for value, names_by_image in ((UNKNOWN, images.unknown), (PRESENT, images.texts)):
        for row, names in enumerate(names_by_image):
            matrix[row, [columns[name] for name in map(reading, names) if name in columns]] = value
    return matrix


def present_classes(images: Images) -> tuple[str, ...]:
    """Return the classes or labels that some of the images have."""
    return tuple(compress(images.classes, images.class_counts()))


def recorded_labels(images: Images) -> tuple[str, ...] | None:
    """Return the labels that are known for some of the images; None if all are, also those of other owners."""
    labels = sorted({*images.classes, *images.recorded})
    is_known = (label_matrix(images, labels) != UNKNOWN).any(axis=0)
    return tuple(compress(labels, is_known)) if images.recorded or not is_known.all() else None
