"""Encodes labelled images, and leaves out those that cannot be read."""

from collections.abc import Iterable, Iterator
from pathlib import Path

import torch

from quorate.data.encoding.features import Features
from quorate.pixels import image_files
from quorate.schemas.errors import DataError
from quorate.use.labelled.source import Labelled


def readable_features(labelled: Labelled, features: Features) -> tuple[Labelled, torch.Tensor]:
    """The images that can be read, and their raw features. Raises DataError if none can."""
    try:
        return labelled, features.images(labelled.images.paths).features
    except DataError:
        readable = labelled.without(dict(_unreadable(labelled.images.paths)))
        return readable, features.images(readable.images.paths).features


def _unreadable(paths: Iterable[Path]) -> Iterator[tuple[int, str]]:
    for place, path in enumerate(paths):
        try:
            image_files.verify(path)
        except DataError as e:
            yield place, str(e)
