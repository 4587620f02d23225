"""How a run differs from that of its `start_from`, and what follows for version 0 and for the comparison."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Any

from quorate.infra.plugins import load
from quorate.learning.inference.adapter_file import Adapter, by_group
from quorate.learning.method import Method
from quorate.learning.model_design import METHODS, designs
from quorate.orchestrator.experiment import starting_model
from quorate.orchestrator.experiment.plan import Plan
from quorate.orchestrator.storage.run_folder import present_name
from quorate.schemas.advice import Command, Flag, advise
from quorate.schemas.errors import PluginError
from quorate.schemas.experiment import Experiment
from quorate.schemas.messages import ALL
from quorate.schemas.scores.class_changes import ClassChanges, some
from quorate.schemas.validation_errors import shorten

ENCODING = {"precision": "fp32", "reduced_decoding": False}
"""Parameters of a backbone that change its features slightly but not its fingerprint, with their defaults."""


@dataclass(frozen=True)
class Differences:
    """adapter: the earlier model. experiment, method: of the new run."""

    adapter: Adapter
    experiment: Experiment
    method: Method

    def why_not_compared(self, assignment: Mapping[str, str]) -> str:
        """Why workers cannot score the model that the earlier run has reported; empty if they can.

        assignment: the variant of each owner in version 0.
        """
        facts = self.adapter.facts
        if self._earlier is None:
            return f"run {facts.run} had a method from outside, or other code that this run does not load"
        if self._earlier.has_personal_models:
            return f"run {facts.run} scored personal models, and version 0 lacks them"
        if facts.inner_blocks and not self.experiment.model.inner_blocks:
            return f"this run lacks the inner blocks of run {facts.run}"
        if changes := "; ".join(self._of_features()):  # an evaluation has no time to encode the images both ways
            run = present_name(facts, Path(str(self.experiment.start_from)))
            return advise(
                "the backbone's {} (compare on new images with `{}`)",
                changes,
                Command("evaluate", Flag("against", run)),
            )
        groups = {client: assignment.get(client) or self.method.adapter_of(client) for client in facts.groups}
        if len(by_group(self.adapter)) > 1 and not (groups and groups == facts.groups):
            return f"version 0 lacks the variants of run {facts.run}"
        return ""

    def keeps_meaning(self) -> bool:
        """Whether the run's own method makes the earlier model of the earlier tensors."""
        drops_blocks = starting_model.drops_inner_blocks(self.adapter, self.experiment, self.method)
        facts = self.adapter.facts
        has_same_texts = self.experiment.model.prompts == facts.prompts and not facts.zero_shot_share
        return has_same_texts and not (drops_blocks or self.method.has_personal_models or any(self._of_models()))

    def warnings(self) -> Iterator[str]:
        """Why version 0 may not answer as the earlier model did, apart from the classes."""
        adapter, experiment, run = self.adapter, self.experiment, self.adapter.facts.run
        if changes := "; ".join(dict.fromkeys(self._of_models())):
            yield f"version 0 may not answer as the model of run {run} did: {changes} (undo that to keep its answers)"
        trains = not experiment.evaluate.all_images
        yield from starting_model.warnings(
            adapter, experiment.seed, self.method, experiment.model.prompts, trains=trains
        )
        yield from starting_model.lost_inner_blocks(adapter, experiment, self.method)
        yield from starting_model.lost_validation(adapter, experiment)
        if adapter.facts.zero_shot_share and trains:
            yield f"the model for visitors of run {run} is mixed with zero-shot, and version 0 is not"
        if changes := "; ".join(self._of_features()):
            yield (
                f"version 0 may not answer as the model of run {run} did: the backbone's {changes} (undo that to "
                "keep its answers, and to compare the two models)"
            )

    def renamed_texts(self, changes: ClassChanges) -> Iterator[str]:
        """A warning if a renamed class has another text, and the model reads it."""
        if changes.renamed and any(design.reads_texts for design in designs(self.experiment.method).values()):
            yield (
                f"version 0 may not answer as the model of run {self.adapter.facts.run} did: it knows a class by its "
                f"name, and must get used to {some([*dict.fromkeys(changes.renamed.values())])}"
            )

    def _of_models(self) -> Iterator[str]:
        facts = self.adapter.facts
        if self._earlier is None:
            yield f"that run had method {shorten(facts.method.name)}, which this run does not load in that form"
            return
        before = designs(facts.method)
        for group, now in designs(self.experiment.method).items():
            was = before.get(facts.group or group, before[ALL])
            if was.kind == now.kind:
                yield from _changes(was.params, now.params)
            else:
                yield f"its tensors were trained for {was.kind}, and now serve {now.kind}"

    def _of_features(self) -> Iterator[str]:
        backbones = self.adapter.facts.backbone, self.experiment.model.backbone
        is_inside_tower = self._earlier and not (self._earlier.traits.cached or self._earlier.traits.mixed)
        keys = ["reduced_decoding"] if is_inside_tower else list(ENCODING)  # such a model has its own precision
        return _changes(*({key: b.params.get(key, ENCODING[key]) for key in keys} for b in backbones))

    @cached_property
    def _earlier(self) -> Method | None:
        """The earlier method, unless it needs code or a URL that the experiment does not name too."""
        allowed = (self.experiment.method.name, *self.method.needs_consent)
        try:
            method: Method = load(METHODS, self.adapter.facts.method, allowed=allowed)
        except PluginError:
            return None
        return method


def start_warnings(plan: Plan) -> Iterator[str]:
    """What `quorate check` can tell of `start_from` without data and backbone. Raises ConfigError."""
    if plan.experiment.start_from is None:
        return
    found = Differences(starting_model.read(plan.experiment.start_from), plan.experiment, plan.method)
    yield from found.warnings()
    may_keep_variants = ":" in plan.experiment.method.name  # only its version 0 can tell
    if plan.versions and (reason := found.why_not_compared(found.adapter.facts.groups if may_keep_variants else {})):
        yield f"the result will not be compared with the earlier model: {reason}"


def _changes(before: Mapping[str, Any], now: Mapping[str, Any]) -> Iterator[str]:
    for key, value in now.items():
        if before.get(key) != value:
            yield f"{key} was {_shown(before.get(key))}, and is now {_shown(value)}"


def _shown(value: object) -> str:
    if value is None or isinstance(value, bool):
        return {None: "unset", True: "true", False: "false"}[value]
    return f"{value:g}" if isinstance(value, float) else shorten(str(list(value) if type(value) is tuple else value))
