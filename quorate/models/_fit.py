"""How an image is brought into a backbone's square (`model.fit`), in the terms of open_clip's preprocessing.

The fit becomes a part of the checkpoint, and so of the fingerprint and of everything that is exported.

Naming the backbone's default keeps the fingerprint. `start_from` takes over the earlier fit. A plugin's backbone needs
a parameter `fit`. The public images of `fedmd` are always cropped. With `pad` at 32 pixels, open_clip scales an image
of 64 : 1 or more to a height of zero, so `load.py` and `result.model.preprocess` refuse it.
"""

import operator
from collections.abc import Mapping
from typing import Annotated, Any

from pydantic import Field

from quorate.schemas.experiment import Fit

RESIZE_MODES: dict[Fit, str] = {"crop": "shortest", "pad": "longest", "squash": "squash"}

FitParameter = Annotated[Fit | None, Field(exclude_if=operator.not_)]


def with_fit(preprocess: Mapping[str, Any], fit: Fit | None) -> dict[str, Any]:
    """The arguments of open_clip's PreprocessCfg with this fit. None keeps the backbone's own."""
    return {**preprocess, "resize_mode": RESIZE_MODES[fit]} if fit else dict(preprocess)


def fit_of(preprocess: Mapping[str, Any]) -> Fit:
    """The fit that these arguments of open_clip's PreprocessCfg stand for."""
    return next(fit for fit, mode in RESIZE_MODES.items() if mode == preprocess["resize_mode"])
