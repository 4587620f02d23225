"""Estimates how long this machine needs to encode the images of an experiment."""

import time
from collections.abc import Iterator, Sequence
from pathlib import Path

import torch
from PIL import Image

from quorate.data.encoding.features import Features
from quorate.infra.terminal.formatting import counted, duration
from quorate.schemas.errors import DataError


def encoding_time(features: Features, paths: Sequence[Path]) -> Iterator[str]:
    """A sentence on the images that are not cached. Times a batch for each thread.

    Nothing if a file cannot be read, which the check of the images reports.
    """
    backbone = features.backbone
    if not paths:
        return
    try:
        missing = len(features.missing(paths))
    except DataError:
        return
    if not missing:
        yield "the features of all images are cached"
        return
    blank = backbone.preprocess(Image.new("RGB", (256, 256)))[None]
    backbone.encode_images(blank)  # loads the weights
    began, count = time.monotonic(), backbone.image_batch * torch.get_num_threads()
    backbone.encode_images(blank.expand(count, *blank.shape[1:]))
    seconds = missing * (time.monotonic() - began) / count
    yield f"the first run encodes {counted(missing, 'image')}: about {duration(seconds)} on this machine"
