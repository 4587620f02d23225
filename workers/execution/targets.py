"""The `y` of an owner's examples if images have several labels or captions. It never leaves the worker."""

import time
import zlib
from collections.abc import Sequence

import numpy as np
import torch
from torch.nn import functional

from quorate.data.encoding.encoding_progress import EncodingRate, Step, progress_of, report
from quorate.data.encoding.features import Features
from quorate.data.images import Images
from quorate.data.label_matrix import label_matrix
from quorate.learning.captions import Captions
from quorate.learning.setting import Setting
from quorate.schemas.base import canonical, digest
from quorate.schemas.errors import DataError
from quorate.schemas.names import reading, unknown_names
from quorate.schemas.objective import UNKNOWN

CHUNK = 32
"""Images whose captions are encoded and cached together. A task can stop only between two chunks."""


def targets(images: Images, setting: Setting, features: Features) -> torch.Tensor:
    """A row for each image, as `quorate.learning.objectives` describes it. Raises DataError."""
    if images.objective == "captions":
        return caption_rows(images.texts, features)
    return _label_rows(images, setting)


def _label_rows(images: Images, setting: Setting) -> torch.Tensor:
    classes, left_out = setting.classes[:-1], setting.left_out_labels
    if foreign := unknown_names(set().union(*images.texts), (*classes, *left_out)):
        raise DataError(f"the run has no class {foreign[0]!r}")
    rows = label_matrix(images, classes)
    rows[:, [name in left_out for name in classes]] = UNKNOWN
    return torch.from_numpy(rows if (rows == UNKNOWN).any() else rows.astype(bool))


def caption_rows(captions: Sequence[Sequence[str]], features: Features) -> torch.Tensor:
    """The features of several captions of one image are averaged, like those of several prompts of a class."""
    return mean_rows(captions, encode_captions(captions, features))


def mean_rows(texts: Sequence[Sequence[str]], captions: Captions) -> torch.Tensor:
    """Return the `y` of images with these captions."""
    rows = torch.zeros(len(texts), captions.table.shape[1] + 1)
    for row, own, places in zip(rows, texts, torch.split(captions.rows, captions.counts.tolist()), strict=True):
        row[:-1] = functional.normalize(captions.table[places].sum(dim=0), dim=0)
        row[-1] = zlib.crc32("\n".join(map(reading, own)).encode()) % 2**24  # float32 holds 24 bits exactly
    return rows


def encode_captions(captions: Sequence[Sequence[str]], features: Features) -> Captions:
    """Encode the captions of some images. Progress is reported in images, which hides how many captions they have."""
    texts = [text for own in captions for text in own]
    places = {text: place for place, text in enumerate(dict.fromkeys(texts))}
    table = torch.zeros(len(places), features.backbone.dim)
    progress, rate = progress_of(len(captions)), EncodingRate()
    for start in range(0, len(captions), CHUNK):
        some, began = captions[start : start + CHUNK], time.monotonic()
        encoded, was_cached = _encode(sorted({text for own in some for text in own}), features)
        for text, feature in encoded.items():
            table[places[text]] = feature
        if not was_cached:
            left = len(captions) - start - len(some)
            step = Step(len(some), time.monotonic() - began, left, is_kept=not features.cache.has_failed)
            progress.add(step)
            report(step, rate)
    rows = torch.tensor([places[text] for text in texts], dtype=torch.int64)
    return Captions(table, rows, torch.tensor([len(own) for own in captions], dtype=torch.int64))


def _encode(captions: Sequence[str], features: Features) -> tuple[dict[str, torch.Tensor], bool]:
    """The unit feature of each caption, from the cache if it is there; and whether all were."""
    wanted = {f"text:{digest(canonical([text]))}": text for text in captions}
    stored = features.cache.read(wanted, 4 * features.backbone.dim)
    if fresh := [key for key in wanted if key not in stored]:
        rows = functional.normalize(features.backbone.encode_texts([wanted[key] for key in fresh]), dim=1)
        data = [row.tobytes() for row in rows.numpy().astype("<f4")]
        stored |= features.cache.write(dict(zip(fresh, data, strict=True)))
    return {text: torch.tensor(np.frombuffer(stored[key], "<f4")) for key, text in wanted.items()}, not fresh
