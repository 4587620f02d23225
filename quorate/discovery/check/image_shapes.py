"""What the shapes of images mean for `model.fit`: `init` chooses it, and `check` says how much a crop loses.

Both read only the headers of a sample, and ignore files that cannot be read.
"""

import random
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from statistics import fmean
from typing import TYPE_CHECKING

from quorate.models._fit import fit_of
from quorate.pixels.image_files import Header, header
from quorate.schemas.base import Choice
from quorate.schemas.errors import DataError
from quorate.schemas.experiment import Fit

if TYPE_CHECKING:
    from quorate.models._base import Backbone

SAMPLE = 200
"""Images whose headers are read."""

LONG = 1.8
"""An image is long if one side is more than so many times the other. Photographs go up to 16 : 9, which is 1.78."""

MANY = 0.1
"""From this share of long images on, a crop loses too much."""

SAME_SHAPE = 1.1
"""Images have the same shape if their aspect ratios differ by less than this factor."""

WHOLE = {"pad": "padded", "squash": "squashed"}
"""The fits that keep the whole image."""

ONE_FRAME = {
    "TIFF": "TIFF stacks: only the first page",
    "DICOM": "DICOM files with several frames: only the middle one",
}
"""What is used of a file with several pictures, by its format."""


@dataclass(frozen=True)
class ShapeNotes:
    """Sentences for `check`."""

    facts: tuple[str, ...]
    warnings: tuple[str, ...]


def choose_fit(paths: Sequence[Path], backbone: Choice) -> tuple[Fit | None, str]:
    """The value of `model.fit` for these images, and the reason. None and no reason if the backbone's own will do.

    backbone: one of Quorate's own. It is not loaded, so nothing is downloaded.
    """
    headers = _sample(paths)
    if _squashes(backbone) or not _are_long(headers):
        return None, ""
    cause, ratios = _long_images(headers), [h.width / h.height for h in headers]
    if max(ratios) < SAME_SHAPE * min(ratios):
        return "squash", f"{cause}; they have the same shape, so squashing distorts all alike"
    return "pad", f"{cause}; their shapes differ, so they are padded"


def describe_shapes(paths: Sequence[Path], backbone: "Backbone | None" = None) -> ShapeNotes:
    """What the backbone sees of these images. Raises ConfigError, because it needs the backbone's weights.

    backbone: None if it is unknown here, as at a site, or if its weights must not be downloaded.
    """
    from quorate.models._clip import Clip  # noqa: PLC0415  `init` needs no torch

    headers = _sample(paths)
    stacks = tuple(
        f"{_percent(share)} of the images are {text} is used (save the others as files of their own if they matter)"
        for kind, text in ONE_FRAME.items()
        if (share := sum(h.format == kind and h.frames > 1 for h in headers) / max(1, len(headers)))
    )
    if all(h.width == h.height for h in headers):
        return ShapeNotes((), stacks)
    fit = fit_of(backbone.checkpoint.preprocess) if isinstance(backbone, Clip) else None
    if fit in WHOLE:
        return ShapeNotes((f"images are {WHOLE[fit]} to a square: nothing is cut off",), stacks)
    cure = "model.fit: pad or squash keeps the whole image"
    if not _are_long(headers):
        loss = f"the centre crop cuts off {_percent(_loss(headers))} of an image on average ({cure})"
        return ShapeNotes((loss,) if fit else (), stacks)
    if fit is None:
        return ShapeNotes((f"{_long_images(headers)}; that matters if the backbone crops ({cure})",), stacks)
    return ShapeNotes((), (f"{_long_images(headers)} ({cure})", *stacks))


def _sample(paths: Sequence[Path]) -> list[Header]:
    headers = []
    for index in random.Random(0).sample(range(len(paths)), min(SAMPLE, len(paths))):
        with suppress(DataError):
            headers.append(header(paths[index]))
    return headers


def _squashes(backbone: Choice) -> bool:
    """Whether this is a SigLIP, by its name. Other CLIPs crop."""
    return any("siglip" in str(backbone.params.get(key)).lower() for key in ("repo", "model"))


def _long(headers: Sequence[Header]) -> list[Header]:
    return [h for h in headers if max(h.width, h.height) > LONG * min(h.width, h.height)]


def _are_long(headers: Sequence[Header]) -> bool:
    return bool(headers) and len(_long(headers)) / len(headers) >= MANY


def _long_images(headers: Sequence[Header]) -> str:
    long = _long(headers)
    share, loss = _percent(len(long) / len(headers)), _percent(_loss(long))
    return f"{share} of the images are long, and a centre crop cuts off {loss} of such an image"


def _loss(headers: Sequence[Header]) -> float:
    """The mean share of an image that lies outside its middle square."""
    return fmean(1 - min(h.width, h.height) / max(h.width, h.height) for h in headers)


def _percent(share: float) -> str:
    return f"{100 * share:.0f} %" if share >= 0.01 else "less than 1 %"
