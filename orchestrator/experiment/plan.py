"""A plan: an experiment with its plugins loaded."""

from dataclasses import dataclass
from functools import cached_property

from quorate.learning.class_texts import REAL_CLIP
from quorate.learning.method import Method
from quorate.learning.orchestrator_plugins import Aggregator, Latency, Presence, Selector
from quorate.learning.pipeline import Codec, Transform
from quorate.models._base import Backbone
from quorate.orchestrator.privacy.budget import Budget
from quorate.schemas.experiment import Experiment


@dataclass(frozen=True)
class Plan:
    """An experiment with its plugins loaded."""

    experiment: Experiment
    method: Method
    backbone: Backbone
    codec: Codec
    aggregator: Aggregator
    selector: Selector
    latency: Latency
    presence: Presence
    transforms: tuple[Transform, ...]

    @property
    def versions(self) -> int:
        """The number of versions to commit: 0 for a method that does not train."""
        return self.experiment.rounds.versions if self.method.traits.trains else 0

    @property
    def least(self) -> int:
        """The fewest clients whose updates make a version, even if fewer could be asked."""
        return self.experiment.rounds.floor if self.experiment.is_protected else self.aggregator.least

    @property
    def has_outline(self) -> bool:
        """Whether the model can have an outline of the training images. Only one class per image has flags."""
        return self.method._has_outline and self.experiment.objective == "single_label"

    @property
    def warnings(self) -> list[str]:
        """A warning if the backbone is `tiny` only because the experiment names none, and the data are not its own."""
        model, data = self.experiment.model, self.experiment.data
        if "backbone" in model.model_fields_set or (data and data.name == "shapes"):
            return []
        return [f"no backbone is named, so this is `tiny`, a toy that knows only drawn shapes: write {REAL_CLIP}"]

    @cached_property
    def privacy_budget(self) -> Budget | None:
        """None without differential privacy. Raises ConfigError."""
        return Budget.of(self.experiment.privacy) if self.experiment.privacy else None
