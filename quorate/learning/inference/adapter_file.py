"""The format of adapter files (adapter.safetensors): reads them, and makes their bytes.

`orchestrator.storage.run_folder` writes the file at the end of a run.
"""

import json
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

import torch
from pydantic import ValidationError

from quorate.compute.tensors import Tensors, below, fingerprint, is_finite, metadata, omit, pack, unpack
from quorate.infra.disk import files
from quorate.learning.linear.model_tensors import ModelTensors
from quorate.learning.method import _FAMILIAR, TRIAL
from quorate.schemas.adaptation import Adaptation
from quorate.schemas.adapter import PERSONAL, PRIVATE, AdapterFacts
from quorate.schemas.advice import Command, Flag, advise
from quorate.schemas.base import Choice
from quorate.schemas.delivery import for_predicting
from quorate.schemas.errors import CodecError, ConfigError
from quorate.schemas.messages import ALL, VISITORS
from quorate.schemas.validation_errors import error_text

LARGEST = 4 * 2**30
"""Bytes of the largest adapter file: as many as the tensors of a run may have."""


@dataclass(frozen=True)
class Adapter:
    """The tensors of an adapter file, float32, and the facts about their run."""

    facts: AdapterFacts
    tensors: Tensors

    def with_facts(self, **changes: object) -> "Adapter":
        """The same tensors with these facts changed."""
        return Adapter(self.facts.model_copy(update=changes), self.tensors)

    def with_tensors(self, tensors: Tensors, **changes: object) -> "Adapter":
        """Other tensors with their hash, and with these facts changed."""
        return Adapter(self.facts, tensors).with_facts(sha256=fingerprint(tensors), cut_from=None, **changes)

    def for_predicting(self) -> "Adapter":
        """The same model without the tensors that only serve the training."""
        needed = for_predicting(self.facts.method.name, self.tensors)
        if len(needed) == len(self.tensors):
            return self
        return self.with_tensors(needed).with_facts(cut_from=self.facts.sha256)


def read_adapter(path: Path) -> Adapter:
    """Read an adapter file and check its hash. Raises ConfigError for anything but an intact adapter."""
    try:
        data = files.read_whole(path, LARGEST)
        tensors = unpack(data)
        facts = _facts(metadata(data), path)
    except OSError as e:
        raise ConfigError(f"cannot read {path}: {e.strerror}", hint="name an adapter.safetensors or its run") from None
    except CodecError as e:
        raise ConfigError(f"{path} is not an adapter: {e.message}") from None
    if other := sorted(name for name, t in tensors.items() if t.dtype != torch.float32):
        raise ConfigError(f"{path} is not an adapter: {other[0]} is {tensors[other[0]].dtype} instead of float32")
    if fingerprint(tensors) != facts.sha256 or not all(map(is_finite, tensors.values())):
        raise ConfigError(f"{path} is damaged: its tensors do not match its sha256")
    return Adapter(facts, tensors)


def _facts(fields: Mapping[str, str], path: Path) -> AdapterFacts:
    try:
        return AdapterFacts.model_validate({name: json.loads(text) for name, text in fields.items()})
    except (ValueError, RecursionError) as e:
        reason = error_text(e, AdapterFacts) if isinstance(e, ValidationError) else "its metadata are not JSON"
        hint = Command("run") + " writes runs/NAME/adapter.safetensors"
        raise ConfigError(f"{path} is not an adapter of Quorate: {reason}", hint=hint) from None


def of_group(adapter: Adapter, group: str | None) -> Adapter:
    """The model of one group. group None: the only model, or the one for visitors.

    Raises ConfigError if there is no such group, or if there are several and none is for visitors.
    """
    if group == VISITORS and adapter.facts.has_visitors:
        return _for_visitors(adapter)
    models = by_group(adapter)
    groups = [] if set(models) == {ALL} else sorted(models)
    wanted = group or (VISITORS if VISITORS in groups else None)
    names_only_model = group == adapter.facts.group or (group == ALL and not adapter.facts.client)
    if not groups and (group is None or names_only_model):
        return adapter
    if wanted not in groups:
        choose = advise("{} takes one of {}; or use {}", Flag("variant"), ", ".join(groups), Flag("owner"))
        hint = choose if groups else "leave out " + Flag("variant")
        error = f"this adapter has no variant {group}" if group else "this adapter has several models"
        raise ConfigError(error, hint=hint)
    return adapter.with_tensors(models[wanted], group=wanted, groups={})


def _for_visitors(adapter: Adapter) -> Adapter:
    """As `visitors_model` builds it. The thresholds, the calibration and the flags hold only for the main model."""
    facts, model = adapter.facts, ModelTensors(adapter.tensors)
    is_narrower = model.has_model_on_embedding and not facts.visitors_get
    return adapter.with_tensors(
        model.on_embedding() if is_narrower else model.all,
        inner_blocks=facts.inner_blocks and not is_narrower,
        visitors_get="this" if facts.visitors_get else None,
        zero_shot_for_visitors=0.0,
        zero_shot_share=facts.zero_shot_for_visitors,
        thresholds=(),
        doubt=None,
    )


def by_group(adapter: Adapter) -> dict[str, Tensors]:
    """The model of each group. A file with a single model has it under ALL."""
    models = dict[str, Tensors]()
    for name, tensor in adapter.tensors.items():
        group, slash, inner = name.partition("/")
        models.setdefault(group if slash else ALL, {})[inner if slash else name] = tensor
    return models


def is_own(facts: AdapterFacts) -> bool:
    """Whether this is one owner's own model: a personal or an adapted one."""
    return facts.client is not None or bool(facts.adaptations)


def personal_steps(tensors: Tensors) -> list[Tensors]:
    """The tensors of each PersonalModel, beginning with the one on the shared model. None has its outline."""
    steps = []
    while tensors := below(PERSONAL, tensors):
        steps.append(omit(tensors, PERSONAL, _FAMILIAR))
    return steps


def with_adaptation(adapter: Adapter, step: Adaptation, tensors: Tensors) -> Adapter:
    """The adapter with one more PersonalModel. Its flags, thresholds and calibration no longer hold."""
    prefix = PERSONAL * (len(personal_steps(adapter.tensors)) + 1)
    tensors = adapter.tensors | {prefix + name: tensor.contiguous() for name, tensor in tensors.items()}
    classes, steps = (*adapter.facts.classes, *step.new_classes), (*adapter.facts.adaptations, step)
    return adapter.with_tensors(tensors, classes=classes, adaptations=steps, thresholds=(), doubt=None)


def shared_part(adapter: Adapter) -> Tensors:
    """The tensors that are not one client's own."""
    return omit(adapter.tensors, PRIVATE, PERSONAL)


def with_weights(adapter: Adapter, weights: Path | None) -> Adapter:
    """The adapter with the path of its backbone's weights on this machine. None keeps the path that the run used."""
    if weights is None:
        return adapter
    name, params = adapter.facts.backbone.name, dict(adapter.facts.backbone.params)
    if str(params.get("model", "")).startswith("local-dir:"):
        del params["model"]
    return adapter.with_facts(backbone=Choice(name=name, params={**params, "weights": str(weights.absolute())}))


def serialise(facts: AdapterFacts, tensors: Tensors) -> bytes:
    """The bytes of an adapter file: the tensors, with the facts as metadata."""
    fields = {name: json.dumps(value, ensure_ascii=False) for name, value in facts.model_dump(mode="json").items()}
    return pack(tensors, fields)


def flatten_groups(tensors: Mapping[str, Tensors]) -> Tensors:
    """The tensors of an adapter file, by `<group>/<name>`; those of a single group by their plain names."""
    if len(tensors) == 1:
        return omit(next(iter(tensors.values())), TRIAL)
    return {f"{group}/{name}": t for group, inner in tensors.items() for name, t in omit(inner, TRIAL).items()}
