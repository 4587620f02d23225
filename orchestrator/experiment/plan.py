"""A plan: an experiment with its plugins loaded."""

from collections.abc import Collection, Iterator
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Any, Literal, Self

from quorate.infra import plugins
from quorate.learning.method import Method
from quorate.learning.methods._penalised import PenalisedTraining
from quorate.learning.opening import load_method
from quorate.learning.orchestrator_plugins import Aggregator, Latency, Presence, Selector
from quorate.learning.pipeline import Codec, Transform
from quorate.learning.unused_params import is_bundled, own_warnings, under, unused
from quorate.models._base import Backbone
from quorate.orchestrator.experiment.plugin_list import FAMILIES
from quorate.orchestrator.experiment.straggler_policy import Reason, StragglerPolicy
from quorate.protection.base import Protection
from quorate.protection.choice import protection_of
from quorate.protection.mechanism import Mechanism
from quorate.schemas.base import Choice
from quorate.schemas.experiment import Data, Experiment, Setting, Simulate, with_values
from quorate.schemas.messages import Description
from quorate.schemas.no_effect import NoEffect
from quorate.schemas.rounds import COUNTS


@dataclass(frozen=True)
class Plan:
    """An experiment with its plugins loaded.

    members: the owners of every sum, once a site has demanded that they stay the same.
    """

    experiment: Experiment
    method: Method
    backbone: Backbone
    codec: Codec
    aggregator: Aggregator
    selector: Selector
    latency: Latency
    presence: Presence
    transforms: tuple[Transform, ...]
    members: frozenset[str] = frozenset()

    def without_folds(self) -> Self:
        """Return the plan in which all owners keep the plain split."""
        return replace(self, experiment=self.experiment.with_all_labels(False))

    def among(self, sites: Collection[Description]) -> Self:
        """Return the plan for the sites of version 0."""
        members = self.protection.members(sites)
        return replace(self, members=members) if members and self.versions else self

    @property
    def sealed_experiment(self) -> Experiment:
        """The experiment as owners get it. They seal its floor with each seed, so the key holder needs all members."""
        if not self.members:
            return self.experiment
        rounds = self.experiment.rounds
        counts = {f"rounds.{key}": max(getattr(rounds, key), len(self.members)) for key in COUNTS}
        return with_values(self.experiment, counts)

    @property
    def versions(self) -> int:
        """The number of versions to commit: 0 for a method that does not train."""
        return self.experiment.rounds.versions if self.method.traits.trains else 0

    @property
    def least(self) -> int:
        """The fewest clients whose updates make a version, even if fewer could be asked."""
        return max(self.protection.fewest_in_version(self.method), self.aggregator.least)

    @property
    def uses_weights(self) -> bool:
        """Whether owners count by their weights, and not all alike."""
        return self.aggregator.uses_weights and self.protection.keeps_weights(self.method)

    @property
    def moving_averages(self) -> tuple[str, ...]:
        """The method's. They are what its `model_change` reads."""
        return self.method.traits.moving_averages

    def base_weight(self, tensor: str) -> float:
        """How much a stale model keeps of the difference between its base and the current version, in one tensor.

        With all of it, slow owners would hold a moving average back. Half is exact for one that moves halfway in each
        round, and still holds a slower one back a little.
        """
        return 0.5 if tensor in self.moving_averages else 1.0

    @property
    def has_outline(self) -> bool:
        """Whether the model can have an outline of the training images. Only one class per image has flags."""
        return self.method._has_outline and self.experiment.objective == "single_label"

    @property
    def penalty_unit(self) -> Literal["step"] | None:
        """The unit that a new run chooses for the method's penalty, if the experiment names none."""
        method = self.method.unwrapped
        is_wanted = isinstance(method, PenalisedTraining) and method.takes_step_unit(self.experiment)
        return "step" if is_wanted else None

    @property
    def constants_once(self) -> bool:
        """Whether what never changes at an owner enters only the first sum."""
        return self.protection.sends_constants_once(self.method)

    @property
    def first_setting(self) -> Setting:
        """What workers must understand before the run has agreed on classes and a backbone."""
        return Setting(experiment=self.experiment, penalty_unit=self.penalty_unit, constants_once=self.constants_once)

    @property
    def warnings(self) -> list[str]:
        """Of parameters and keys without effect."""
        model = self.experiment.model
        found = list(under("method.params", own_warnings(self.method, "param_warnings", self.experiment)))
        found += under("method.params", [*self._weight_warnings(), *self._subclass_warnings()])
        found += under("method.params", self.protection.param_warnings(self.method))
        if self.versions == 1 and (model.standardise or self.experiment.method_profile.sums_validation_images):
            found += ["the opening round takes the only version, so the model learns nothing (raise rounds.versions)"]
        found += self.protection.key_warnings()
        if self.versions:
            found += under("selector.params", own_warnings(self.selector, "param_warnings", self.experiment))
        return [*found, *self._unused_plugin_warnings()]

    def _unused_plugin_warnings(self) -> Iterator[str]:
        """Of the plugins that a method without updates does not use."""
        experiment, method = self.experiment, self.experiment.method.name
        for key in experiment.method_profile.unused_plugins:
            if (name := getattr(experiment, key).name) != Experiment.model_fields[key].default.name:
                yield NoEffect(f"{key} {name} has no effect, because method {method} sends no updates")

    def _subclass_warnings(self) -> Iterator[str]:
        """Of a method from outside whose penalty may have another unit than that of its base class."""
        method = self.method.unwrapped
        is_subclass = isinstance(method, PenalisedTraining) and not is_bundled(method)
        if is_subclass and getattr(self.method.params, "penalty_unit", "") is None:
            yield "penalty_unit is weights for your own method, so the penalty may be weak (set step or weights)"

    def _weight_warnings(self) -> Iterator[str]:
        """Of the owners' weights, if the run does not use them. Plugins from outside may mean something else."""
        experiment, aggregator = self.experiment, self.experiment.aggregator.name
        if not (self.uses_weights or ":" in experiment.method.name or ":" in aggregator):
            cause = "with masks or privacy" if self.aggregator.uses_weights else f"for {aggregator}"
            yield from unused(self.method.params, "weight", because=f"all owners count alike {cause}")

    @cached_property
    def straggler_policy(self) -> StragglerPolicy:
        """How the run treats a missing update."""
        policy = StragglerPolicy.of(self.experiment, self.method)
        return replace(policy, opening=Reason.JOINT_START) if self.members else policy

    @cached_property
    def protection(self) -> Protection:
        """What hides the owners' updates."""
        return protection_of(self.experiment)

    @cached_property
    def mechanism(self) -> Mechanism:
        """The protection's halves, for the rounds as owners know them."""
        return protection_of(self.sealed_experiment).mechanism(self.method)


def load_plan(experiment: Experiment) -> Plan:
    """Load all plugins of the experiment. `loader.plan` also checks that they go together. Raises PluginError."""
    simulate = experiment.simulate or Simulate()
    result = Plan(
        experiment=experiment,
        method=load_method(experiment),
        backbone=load_plugin("backbone", experiment.model.backbone, Backbone),
        codec=plugins.load(FAMILIES["codec"], experiment.codec),
        aggregator=load_plugin("aggregator", experiment.aggregator, Aggregator),
        selector=load_plugin("selector", experiment.selector, Selector),
        latency=load_plugin("latency", simulate.latency, Latency),
        presence=load_plugin("presence", simulate.presence, Presence),
        transforms=tuple(load_plugin("transform", choice, Transform) for choice in experiment.transforms),
    )
    if experiment.public is not None:
        plugins.load(FAMILIES["dataset"], experiment.public)
    if experiment.data is not None:
        plugins.load(FAMILIES["dataset"], dataset_of(experiment.data))
        if experiment.data.partition is not None:
            plugins.load(FAMILIES["partition"], experiment.data.partition)
    return result


def load_plugin(family: str, choice: Choice, base: type[Any]) -> Any:
    """Load a plugin, with what it lacks of its family's base class. Raises PluginError."""
    return plugins.with_defaults(plugins.load(FAMILIES[family], choice), base)


def dataset_of(data: Data) -> Choice:
    """The plugin that reads the images."""
    return Choice(name=data.name, params=dict(data.params))
