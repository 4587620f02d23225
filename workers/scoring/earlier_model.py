"""The model that a run has started from, as an evaluation scores it beside the run's own."""

import math
from dataclasses import dataclass, replace

import structlog
from pydantic import ValidationError
from torch import nn

from quorate.compute.device import CPU
from quorate.compute.tensors import metadata, on_device, unpack
from quorate.data.images import Indices
from quorate.data.splitting.owners import Owner
from quorate.infra.plugins import load
from quorate.learning.linear.model_tensors import ModelTensors
from quorate.learning.linear.visitors import with_zero_shot
from quorate.learning.method import Examples, Method
from quorate.learning.model_design import METHODS
from quorate.learning.objectives import names_and_texts
from quorate.learning.opening import with_opening
from quorate.learning.setting import Setting
from quorate.models._inner_blocks import inner_blocks
from quorate.schemas.errors import ConfigError
from quorate.schemas.messages import _EARLIER, ALL
from quorate.schemas.scores.class_changes import AS_TRAINED, EARLIER_MODEL, EarlierClasses, EarlierFacts
from quorate.workers.execution.failures import redact_urls
from quorate.workers.execution.resources import Resources
from quorate.workers.execution.task_inputs import TaskInputs
from quorate.workers.governance import refusals
from quorate.workers.scoring.owner_scores import Scored
from quorate.workers.scoring.scorer import Scorer

log = structlog.get_logger()


@dataclass(frozen=True, kw_only=True)
class EarlierScorer(Scorer):
    """Applies a model with its own method and classes, and answers with the classes of the run.

    places: the column of each of its logits. Merged classes share one. A column without any is minus infinity.
    inputs: give the examples of an owner, if the model takes other ones than the run's.
    """

    places: tuple[int | None, ...]
    columns: int
    zero_shot_share: float = 0.0
    inputs: TaskInputs | None = None

    def tested(self, owner: Owner, examples: Examples) -> Scored:
        """The logits for all images that an owner tests on."""
        return super().tested(owner, self.inputs.examples(owner)[0] if self.inputs else examples)

    def logits(self, model: nn.Module, examples: Examples, part: Indices) -> Scored:
        """What the model makes of some of the examples."""
        found = super().logits(model, examples, part)
        if self.places == tuple(range(self.columns)):
            return found
        logits = found.logits.new_full((len(found.y), self.columns), -math.inf)
        for own, place in zip(found.logits.T, self.places, strict=False):  # without images there may be no columns
            if place is not None:
                logits[:, place] = logits[:, place].maximum(own)
        return replace(found, logits=logits)

    def _without(self, *folds: int) -> nn.Module:
        """The coordinator has made the models of the folds, if the earlier run had any."""
        if folds not in self._models:
            tensors = ModelTensors(self.incoming).at_start(folds) if folds else self.incoming
            model = self.method.restore(self.setting, self.group, ModelTensors(tensors).without_left_out())
            self._models[folds] = with_zero_shot(model, self.setting, self.zero_shot_share)
        return self._models[folds]


def earlier_scorer(inputs: TaskInputs) -> Scorer | None:
    """That of the earlier model, if the task has one that this worker may build. Raises BlobError, CodecError."""
    task, setting, method, resources = inputs.task, inputs.setting, inputs.method, inputs.resources
    if AS_TRAINED in task.inputs:
        try:
            return _as_trained(inputs)
        except (ConfigError, ValidationError) as e:
            log.warning("the earlier method is not used here", error=redact_urls(str(e)))
    if _EARLIER in task.inputs:
        tensors = unpack(resources.blobs.get(task.inputs[_EARLIER]))
        return Scorer(method, setting, task.group, on_device(tensors, setting.texts.device))
    if EARLIER_MODEL in task.inputs:
        return _scorer(resources.blobs.get(task.inputs[EARLIER_MODEL]), setting, method, task.group)
    return None


def _as_trained(inputs: TaskInputs) -> EarlierScorer:
    """Build the model from the facts of its own file. Raises ConfigError, ValidationError."""
    task, setting, resources = inputs.task, inputs.setting, inputs.resources
    data = resources.blobs.get(task.inputs[AS_TRAINED])
    facts = EarlierFacts.model_validate_json(metadata(data)[AS_TRAINED])
    own = _setting_of(facts, setting)
    if resources.site:
        refusals.raise_first(refusals.of_task(resources.site.data, task, own.experiment))
    earlier = _method_of(facts, setting, resources)
    scorer = replace(_scorer(data, own, earlier, facts.group), zero_shot_share=facts.zero_shot_share)
    if (earlier.traits.cached, own.statistics) == (inputs.method.traits.cached, setting.statistics):
        return scorer
    return replace(scorer, inputs=replace(inputs, setting=own, method=earlier))


def _setting_of(facts: EarlierFacts, setting: Setting) -> Setting:
    """The setting of the earlier run, still with the classes of this one."""
    assert setting.features is not None, "`agree` sets it"
    model = setting.experiment.model.model_copy(update={"prompts": facts.prompts})
    changes = {"method": facts.method, "seed": facts.seed, "model": model, "use_all_labels": False}
    statistics = inner_blocks(setting.features.backbone).statistics if facts.inner_blocks else ()
    if facts.inner_blocks and not (statistics and model.inner_blocks):
        raise ConfigError("the earlier model takes inner blocks, which this run lacks")
    return replace(setting, experiment=setting.experiment.model_copy(update=changes), statistics=statistics)


def _method_of(facts: EarlierFacts, setting: Setting, resources: Resources) -> Method:
    """It gets only the plugins and endpoints of the run's own method, to which the site has agreed."""
    present = setting.experiment.method
    allowed = (present.name, *load(METHODS, present, allowed=resources.allowed).needs_consent)
    method: Method = load(METHODS, facts.method, allowed=allowed)
    if facts.standardised:
        return with_opening(method)
    return method.variant(facts.group) if method.traits.mixed else method


def _scorer(data: bytes, setting: Setting, method: Method, group: str) -> EarlierScorer:
    """data: the learned tensors, with their classes. setting: has the classes of the run."""
    earlier, device = EarlierClasses.model_validate_json(metadata(data)[EARLIER_MODEL]), setting.texts.device
    assert setting.features is not None, "`agree` sets it"
    names, texts = names_and_texts(setting.experiment, earlier.names, setting.features)
    own = replace(setting, classes=names, texts=texts.to(CPU))
    initial = method.init(own).tensors
    tensors = on_device(initial.get(group, initial.get(ALL, {})) | unpack(data), device)
    places, columns = _columns(earlier, setting)
    return EarlierScorer(method, own.to(device), group, tensors, places=places, columns=columns)


def _columns(earlier: EarlierClasses, setting: Setting) -> tuple[tuple[int | None, ...], int]:
    """The column of each earlier logit, and how many there are. The last is for the neutral text or dropped classes."""
    count = len(setting.classes)
    if setting.experiment.objective == "multi_label":
        return (*earlier.places, count - 1), count
    if earlier.places == tuple(range(count)):
        return earlier.places, count
    return tuple(count if place is None else place for place in earlier.places), count + 1
