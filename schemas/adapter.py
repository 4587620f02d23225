"""The metadata of an adapter file (`adapter.safetensors`). Each field is stored as JSON under its name."""

import operator
from typing import Literal, Self, get_args

from pydantic import Field, NonNegativeInt, model_validator

from quorate.schemas.adaptation import Adaptation
from quorate.schemas.base import Choice, Frozen, Name, Sha256, Shown
from quorate.schemas.early_model import EarlyModel
from quorate.schemas.experiment import Fit
from quorate.schemas.objective import StoredObjective
from quorate.schemas.scores._doubt import Doubt
from quorate.schemas.scores.class_scores import Share

PRIVATE = "private."
"""Prefix of the tensors that are a client's private state."""
PERSONAL = "personal:"
"""Prefix of the tensors of `evaluate.personal` and of `quorate adapt`. Each further step has it once more."""


class AdapterFacts(Frozen):
    """What is needed to use the tensors of an adapter.

    classes: in the order of the logits. backbone_fingerprint: the backbone that the adapter was trained on. seed: of
    the run, because some methods derive fixed tensors from it. group: the group of the model, if the run has several; a
    file with all of them names its tensors `<group>/<name>`, and has the group of each client in `groups`. client: the
    client of a personal model, whose private state has the prefix PRIVATE. sha256: of the tensors.
    thresholds: for each class, the probability above which an image gets it as a label; without them one half.
    inner_blocks: the model also takes statistics of the backbone's inner blocks.
    standardised: its run had `model.standardise`, and its tensors include the moments.
    zero_shot_for_visitors: as the run chose it. zero_shot_share: the share of zero-shot in this model's own logits.
    visitors_get: `main` if the model for visitors has all tensors of this one and no mix; `this` in that model.
    doubt: the temperature of the probabilities, and where the flags begin.
    adaptations: the steps of `quorate adapt` that have changed the model of the run, the first one first.
    early: what the model lacks, if it was made before all sites were ready.
    images_in_folds: how many its run has cross-validated on. It has learned from all of them.
    cut_from: the hash that it had with the tensors that only serve the training, if a file had these.
    """

    method: Choice
    objective: StoredObjective = "single_label"
    classes: tuple[Shown, ...]
    prompts: tuple[str, ...] = Field(min_length=1)
    backbone: Choice
    backbone_fingerprint: Shown
    run: Name
    group: Name | None = None
    groups: dict[Name, Name] = {}
    client: Name | None = None
    seed: NonNegativeInt = 0
    version: NonNegativeInt
    sha256: Sha256
    thresholds: tuple[Share, ...] = Field(default=(), exclude_if=operator.not_)
    inner_blocks: bool = Field(default=False, exclude_if=operator.not_)
    standardised: bool = Field(default=False, exclude_if=operator.not_)
    zero_shot_for_visitors: Share = Field(default=0.0, exclude_if=operator.not_)
    zero_shot_share: Share = Field(default=0.0, exclude_if=operator.not_)
    visitors_get: Literal["main", "this"] | None = Field(default=None, exclude_if=operator.not_)
    doubt: Doubt | None = Field(default=None, exclude_if=operator.not_)
    adaptations: tuple[Adaptation, ...] = Field(default=(), exclude_if=operator.not_)
    early: EarlyModel | None = Field(default=None, exclude_if=operator.not_)
    images_in_folds: NonNegativeInt = Field(default=0, exclude_if=operator.not_)
    cut_from: Sha256 | None = Field(default=None, exclude_if=operator.not_)

    @property
    def first_sha256(self) -> str:
        """The hash by which its run knows it."""
        return self.cut_from or self.sha256

    @property
    def classes_of_run(self) -> tuple[str, ...]:
        """The classes without those that were added by adapting."""
        return self.classes[: len(self.classes) - sum(len(step.new_classes) for step in self.adaptations)]

    @property
    def has_visitors(self) -> bool:
        """Whether this is the main model of a run, from which another one for new owners follows."""
        is_main = not (self.client or self.adaptations or self.zero_shot_share or self.visitors_get == "this")
        has_two = self.inner_blocks and not self.standardised and self.objective != "captions"
        return is_main and bool(has_two or self.zero_shot_for_visitors or self.visitors_get)

    @property
    def fit(self) -> Fit | None:
        """The run's `model.fit`, which is a parameter of its backbone."""
        return next((fit for fit in get_args(Fit) if fit == self.backbone.params.get("fit")), None)

    @model_validator(mode="after")
    def _check_classes(self) -> Self:
        if bool(self.classes) == (self.objective == "captions"):
            raise ValueError("an adapter has classes, unless it was trained on captions")
        if self.thresholds and len(self.thresholds) != len(self.classes):
            raise ValueError("an adapter has a threshold for each class, or none")
        return self
