"""Models that can only be queried: inputs in, class scores out, no gradients, and every query counted."""

import base64
import copy
import json
import pkgutil
import re
from collections.abc import Callable, Sequence
from functools import partial
from typing import Annotated, Any

import numpy as np
import torch
from pydantic import Field, PositiveFloat, PositiveInt, field_validator
from torch import nn

from quorate.compute.device import within_memory
from quorate.infra.network.endpoint import Endpoint, check_url
from quorate.learning.adapters._image_tower import image_tower
from quorate.learning.black_box_queries import announce_query
from quorate.learning.readout import Cosine
from quorate.learning.setting import Setting
from quorate.schemas.advice import Command
from quorate.schemas.base import Frozen
from quorate.schemas.errors import ConfigError, PluginError

BUILT_IN = ("readout", "clip")
BYTES_PER_SCORE, OTHER_BYTES = 64, 65_536
"""The largest answer of an endpoint."""


class Querying(Frozen):
    """The black box, and how it is queried.

    black_box: `readout` (CLIP's last step, on cached features), `clip` (the whole backbone, on images), a URL, or
    `package.module:function`. query_batch: the most inputs in one call. timeout_s, retries: for each request to a URL.
    """

    black_box: str = "readout"
    query_batch: PositiveInt = 256
    timeout_s: Annotated[PositiveFloat, Field(le=3600)] = 30.0
    retries: Annotated[int, Field(ge=0, le=20)] = 3

    @field_validator("black_box")
    @classmethod
    def _is_known(cls, name: str) -> str:
        if "://" in name:
            check_url(name)
        elif name not in BUILT_IN and not re.fullmatch(r"[\w.]+:[^\W\d][\w.]*", name):
            raise ValueError("must be readout, clip, a URL with http:// or https://, or package.module:function")
        return name


class BlackBox:
    """Guards a callable from inputs (B, ...) to scores (B, classes). queries: the inputs that it has got so far."""

    def __init__(self, model: Callable[[torch.Tensor], Any], classes: int, batch: int) -> None:
        self._model, self.classes, self.batch = model, classes, batch
        self.queries = 0

    def __call__(self, x: torch.Tensor) -> torch.Tensor:
        """The scores, without gradients. Raises ValueError if x requires them, and ConfigError for a wrong answer."""
        if torch.compiler.is_compiling():
            hint = "use " + Command("predict").quoted
            raise ConfigError("a black box from outside cannot be part of an export", hint=hint)
        if x.requires_grad:
            raise ValueError("a black box has no gradients, but its input requires them")
        with torch.no_grad():
            return torch.cat([self._query(part) for part in torch.split(x, self.batch)])

    def settled(self) -> Callable[[torch.Tensor], torch.Tensor]:
        """For predictions and exports: a copy of a built-in model without the guard, or else this black box."""
        return copy.deepcopy(self._model).cpu() if isinstance(self._model, _Clip) else self

    def _query(self, x: torch.Tensor) -> torch.Tensor:
        self.queries += len(x)
        if isinstance(self._model, _Clip):
            return within_memory(self._model, x)
        return _checked(self._model(x), (len(x), self.classes)).to(x)


def black_box(params: Querying, setting: Setting) -> BlackBox:
    """The black box that the parameters name. Sends nothing yet. Raises ConfigError."""
    name = params.black_box
    model: Callable[[torch.Tensor], Any]
    if name in BUILT_IN:
        model = _Clip(image_tower(setting) if name == "clip" else nn.Identity(), setting)
    elif "://" in name:
        model = partial(_post, Endpoint(name, timeout_s=params.timeout_s, retries=params.retries), setting.classes)
    else:
        model = _function(name, setting.classes)
    return BlackBox(model, len(setting.classes), params.query_batch)


class _Clip(nn.Module):
    """Zero-shot CLIP, whose tower may be on another device than the inputs."""

    def __init__(self, tower: nn.Module, setting: Setting) -> None:
        super().__init__()
        self.tower, self.readout = tower, Cosine(setting.texts, setting.scale)

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        device = next(self.tower.parameters(), x).device
        return self.readout(self.tower(x.to(device)).to(x.device))


def _function(name: str, classes: Sequence[str]) -> Callable[[torch.Tensor], Any]:
    try:
        function = pkgutil.resolve_name(name)
    except Exception as e:  # a module may raise anything while it is imported
        hint = "Python searches the folders in PYTHONPATH; `.` is the current one"
        raise PluginError(f"cannot load the black box {name}: {type(e).__name__}: {e}", hint=hint) from e
    if not callable(function):
        raise PluginError(f"the black box {name} cannot be called", hint="name a function of images and classes")
    return lambda images: function(images.cpu(), list(classes))


def _post(endpoint: Endpoint, classes: Sequence[str], images: torch.Tensor) -> Any:
    pixels = base64.b64encode(images.cpu().numpy().astype("<f4").tobytes()).decode()
    request = json.dumps({"classes": list(classes), "shape": list(images.shape), "images": pixels}).encode()
    announce_query(endpoint.url, request, len(images))
    answer = endpoint.post(request, OTHER_BYTES + BYTES_PER_SCORE * len(images) * len(classes))
    try:
        return json.loads(answer)["scores"]
    except ValueError, TypeError, KeyError, RecursionError:
        raise ConfigError("the answer of the black box is not a JSON object with `scores`") from None


def _checked(answer: Any, shape: tuple[int, int]) -> torch.Tensor:
    hint = "it must return one finite number for each image and class"
    try:
        # A copy, because the model may reuse its buffer.
        table = answer.detach().clone() if isinstance(answer, torch.Tensor) else np.array(answer, dtype=np.float64)
        scores = torch.as_tensor(table, dtype=torch.float32)
    except ValueError, TypeError, RuntimeError, OverflowError:
        raise ConfigError("the scores of the black box are not a table of numbers", hint=hint) from None
    if scores.shape != shape:
        raise ConfigError(f"the scores of the black box have the shape {tuple(scores.shape)}, not {shape}", hint=hint)
    if not scores.isfinite().all():
        raise ConfigError("the scores of the black box are not finite", hint=hint)
    return scores
