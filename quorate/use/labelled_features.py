"""Encodes labelled images, and leaves out those that cannot be read."""

import torch

from quorate.data.encoding.features import Features, or_error
from quorate.pixels import image_files
from quorate.schemas.errors import DataError
from quorate.use.labelled.source import Labelled


def readable_features(labelled: Labelled, features: Features) -> tuple[Labelled, torch.Tensor]:
    """The images that can be read, and their raw features. Raises DataError if none can."""
    try:
        return labelled, features.images(labelled.images.paths).features
    except DataError:
        checked = enumerate(or_error(image_files.verify, path) for path in labelled.images.paths)
        readable = labelled.without({place: str(found) for place, found in checked if isinstance(found, DataError)})
        return readable, features.images(readable.images.paths).features
