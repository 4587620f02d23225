"""The model that a run has started from, as an evaluation scores it beside the run's own."""

import math
from dataclasses import dataclass, replace

from torch import nn

from quorate.compute.device import CPU
from quorate.compute.tensors import metadata, on_device, unpack
from quorate.data.images import Indices
from quorate.learning.method import Examples, Method
from quorate.learning.objectives import names_and_texts
from quorate.learning.setting import Setting
from quorate.schemas.messages import _EARLIER, ALL, Task
from quorate.schemas.scores.class_changes import EARLIER_MODEL, EarlierClasses
from quorate.workers.execution.blob_client import BlobClient
from quorate.workers.scoring.owner_scores import Scored
from quorate.workers.scoring.scorer import Scorer


@dataclass(frozen=True, kw_only=True)
class _Translating(Scorer):
    """Applies a model with its own classes, and answers with those of the run.

    places: the column of each of its logits. Merged classes share one. A column without any is minus infinity.
    """

    places: tuple[int | None, ...]
    columns: int

    def logits(self, model: nn.Module, examples: Examples, part: Indices) -> Scored:
        """What the model makes of some of the examples."""
        found = super().logits(model, examples, part)
        logits = found.logits.new_full((len(found.y), self.columns), -math.inf)
        for own, place in zip(found.logits.T, self.places, strict=False):  # without images there may be no columns
            if place is not None:
                logits[:, place] = logits[:, place].maximum(own)
        return replace(found, logits=logits)


def earlier_scorer(task: Task, setting: Setting, method: Method, blobs: BlobClient) -> Scorer | None:
    """That of the earlier model, if the task has one. Raises BlobError, CodecError."""
    device = setting.texts.device
    if _EARLIER in task.inputs:
        return Scorer(method, setting, task.group, on_device(unpack(blobs.get(task.inputs[_EARLIER])), device))
    if EARLIER_MODEL not in task.inputs:
        return None
    data = blobs.get(task.inputs[EARLIER_MODEL])
    earlier = EarlierClasses.model_validate_json(metadata(data)[EARLIER_MODEL])
    assert setting.features is not None, "`agree` sets it"
    names, texts = names_and_texts(setting.experiment, earlier.names, setting.features)
    own = replace(setting, classes=names, texts=texts.to(CPU))
    initial = method.init(own).tensors
    tensors = on_device(initial.get(task.group, initial.get(ALL, {})) | unpack(data), device)
    places, columns = _columns(earlier, setting)
    return _Translating(method, own.to(device), task.group, tensors, places=places, columns=columns)


def _columns(earlier: EarlierClasses, setting: Setting) -> tuple[tuple[int | None, ...], int]:
    """The column of each earlier logit, and how many there are. The last is for the neutral text or dropped classes."""
    count = len(setting.classes)
    if setting.experiment.objective == "multi_label":
        return (*earlier.places, count - 1), count
    return tuple(count if place is None else place for place in earlier.places), count + 1
