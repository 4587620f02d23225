"""Noise for each patient or image: `privacy` without `secure_aggregation`, as sites at the level `noise` demand.

An update leaves unmasked, but is private by itself. No *unit*, a patient or an image, adds more than the clipping norm
to any sum, and the owner adds all the noise. A method takes one of two `learning.privacy.routes`, or is refused:

- One that clips, such as `logistic`, sends its sums with noise, and the weight 1.
- One with noisy steps sends only what follows from noisy sums: usually the change of its model, in an opening a sum of
  embeddings, and with `fedmd` scores of public images. Its weight is a noisy count of the units, or 1.

Neither has metrics. A model from outside sees one image at a time, and Quorate clips and noises its gradient.
A site records each update before it leaves, and repeats it if it is asked the same again.

No exact score leaves a site. With `evaluate.noisy_scores`, noisy counts of its right and wrong answers do, once
(`workers.privacy.noisy_counts`). A site at the level `noise` also keeps its exact numbers of images, and names only the
classes that its file lists. At another level, exact counts, classes, recorded labels and progress leave too, outside
epsilon. Nothing hides that a site takes part, or how long it works, which shows roughly how many images it has.
"""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from math import sqrt
from typing import TYPE_CHECKING, ClassVar

from quorate.infra import plugins
from quorate.infra.terminal.formatting import counted
from quorate.protection import steps
from quorate.protection.base import Opening, Values
from quorate.protection.budget import another_run
from quorate.protection.demands import Obstacles, RoundLimits
from quorate.protection.mechanism import Answers, Arrivals, Coordinator, Job, Mechanism, Opened, Outgoing, Protected
from quorate.protection.noised import Noised, NoisyUpdates, privacy_of
from quorate.schemas.base import Choice
from quorate.schemas.errors import ConfigError, Refused
from quorate.schemas.events import StartedEvent
from quorate.schemas.experiment import PUBLISHED_BACKBONES, TEST_SHARE, Experiment, with_default
from quorate.schemas.messages import Rejected
from quorate.schemas.privacy import LEVELS, MAX_PARTICIPATIONS, PrivacySpent, unit_word
from quorate.schemas.rounds import PROPORTIONAL_GRACE, counts_for

if TYPE_CHECKING:
    from quorate.compute.tensors import Tensors
    from quorate.learning.method import Client, Method, Update
    from quorate.learning.orchestrator_plugins import Selector
    from quorate.protection.mechanism import Sent

FEW_VERSIONS = 10
"""With fewer, the steps of a private head are so long that they may overshoot."""

STEP_PARAMS = frozenset({"method.params.lr", "method.params.optimiser", "method.params.epochs"})
"""Noisy steps follow from the noise, so they take no tuned values for these keys."""

STEPS_PER_SIGMA = 64
"""How finely a sum over images is rounded for a mask, after it got its noise. The rounding then only adds noise.

Every part is thus the same number of steps, even if the coordinator names different noise to different sites.
"""

HEADROOM = 2**10
"""How many times `max_value` a sum over images may reach: half of what 32 bits hold."""

_SEVERAL = {
    "auto": "The unit is the patient where the data name one, and else the image. A patient has less protection if "
    "several owners have images of it, and so has a picture that was saved again under another patient or none.",
    "image": "A person with several images, or a picture that was saved again, has less protection.",
    "group": "A group, such as a patient, has less protection if several owners have images of it, and so has a "
    "picture that was saved again in another group. Exact numbers of images can show how many a group has.",
}


class PerUnit(Noised):
    """A protection whose noise hides one patient or image."""

    further_promise: ClassVar[str] = ""  # what a subclass adds to the noise, with its leading comma

    @property
    @abstractmethod
    def routes(self) -> tuple[type[NoisySums], type[NoisySteps]]:
        """The halves for a method that clips, and those for one with noisy steps."""

    def mechanism(self, method: Method) -> Mechanism:
        """That of the method's route. If it has none, `NoisySums` refuses its tasks."""
        of_sums, of_steps = self.routes
        return (of_steps if self.takes_noisy_steps(method) else of_sums)(self.experiment, method)

    @staticmethod
    def takes_noisy_steps(method: Method) -> bool:
        """Whether the method takes the second route. It loads torch."""
        from quorate.learning.privacy.routes import takes_noisy_steps  # noqa: PLC0415

        return takes_noisy_steps(method)

    def tuned(self, values: Values) -> Values:
        """Also without those for the local steps."""
        return {key: value for key, value in super().tuned(values).items() if key not in STEP_PARAMS}

    def opening_defaults(self, method: Method, usual: Values) -> Values:
        """Noisy steps have a noisy opening with any backbone, unless it would take the only version."""
        if not self.takes_noisy_steps(method):
            return super().opening_defaults(method, usual)
        rounds = self.experiment.rounds
        return {"model.standardise": rounds.versions > 1 or "versions" not in rounds.model_fields_set}

    def defaults(self, method: Method, best: Values) -> Values:
        """Nothing is chosen on validation images."""
        is_published = self.experiment.model.backbone.name in PUBLISHED_BACKBONES
        return super().defaults(method, best) | (TEST_SHARE if is_published else {})

    def with_own_method(self) -> tuple[Experiment, str]:
        """The name of a method stands for its private form, and the budget is for all versions."""
        experiment = self.experiment
        participations = min(max(1, experiment.rounds.versions), MAX_PARTICIPATIONS)
        privacy = with_default(privacy_of(experiment), "participations", participations)
        method = self._private_form()
        private = experiment.model_copy(update={"method": method, "privacy": privacy})
        if method.name == experiment.method.name:
            return private, ""
        form = f"method {experiment.method.name} runs in its private form, {method.name}"
        return private, f"with privacy per {unit_word(privacy.unit)}, {form}"

    def _private_form(self) -> Choice:
        """The method that clips each unit in place of the experiment's, or else that one. Raises ConfigError."""
        method = self.experiment.method
        if not (other := plugins.load("quorate.learning.methods", method).per_unit):
            return method
        if method.params.keys() - {"class_weight"}:
            unit = unit_word(privacy_of(self.experiment).unit)
            message = f"with privacy per {unit}, method {other} takes the place of {method.name}"
            raise ConfigError(message, hint="leave out method.params, except for class_weight")
        return Choice(name=other, params=method.params)

    def opening(self, method: Method) -> Opening | None:
        """With noisy steps, each owner's moments are private by themselves."""
        return None if self.takes_noisy_steps(method) else super().opening(method)

    @property
    def obstacles(self) -> Obstacles:
        """Also a split without the validation images that the run needs. Only sites have noisy scores."""
        found = replace(super().obstacles, test_share="without use_all_labels, a private run keeps validation images")
        if self.experiment.evaluate.error_rate:
            found = replace(found, all_labels="with privacy, evaluate.error_rate needs validation images")
        return replace(found, noisy_scores="") if self.experiment.sites else found

    def unused_keys(self, method: Method) -> Mapping[str, str]:
        """The update of noisy steps has no bound of its own."""
        return {} if self.takes_noisy_steps(method) else super().unused_keys(method)

    def param_warnings(self, method: Method) -> Iterator[str]:
        """Of those that noisy steps ignore. A method from outside may mean something else by them."""
        from quorate.learning.recipe_warnings import noisy_step_warnings  # noqa: PLC0415
        from quorate.learning.unused_params import is_bundled  # noqa: PLC0415

        if self.takes_noisy_steps(method) and is_bundled(method.unwrapped):
            yield from noisy_step_warnings(method.params)

    def conflicts(self, method: Method, selector: Selector) -> Iterator[str]:
        """First of all, an objective or a method that can take neither route."""
        from quorate.protection.conflicts import with_units  # noqa: PLC0415

        yield from with_units(self.experiment, privacy_of(self.experiment), method)
        yield from super().conflicts(method, selector)

    def warnings(self, method: Method) -> Iterator[str]:
        """Of a budget that is spent in vain."""
        yield from super().warnings(method)
        if len(self.experiment.sites or ()) == 1:
            yield "the only site spends its privacy budget on a model of its own images (add a site)"
        if method.traits.trains and 0 < self.experiment.rounds.versions < FEW_VERSIONS:
            yield "so few versions cost the same epsilon, and can spoil the model (leave out rounds.versions)"

    @property
    def derived_keys(self) -> Mapping[str, str]:
        """The budget is for all versions."""
        return {"privacy.participations": "rounds.versions"}

    def why_fixed(self, asked: Experiment, keys: Sequence[str]) -> str:
        """The budget also fixes the number of versions."""
        if "rounds.versions" not in keys:
            return super().why_fixed(asked, keys)
        participations = privacy_of(self.experiment).participations
        more = ", so more would exceed the budget" if asked.rounds.versions > participations else ""
        return f", and its noise was set for {counted(participations, 'version')} when it began{more}"

    def cost_of_repeating(self, spent: PrivacySpent | None) -> str:
        """The same budget once more."""
        privacy = privacy_of(self.experiment)
        return another_run(privacy, privacy, spent, at_sites=bool(self.experiment.sites))

    def promise(self, started: StartedEvent, *, with_budget: bool = True) -> str:
        """Say for what the model is private, and whether the scores are."""
        privacy = privacy_of(self.experiment)
        what = "this run" if self.experiment.start_from else "the model"
        unit = "image file" if privacy.unit == "image" else unit_word(privacy.unit)  # a picture may be in several
        budget = self.budget_in_brackets if with_budget else ""
        return f"{what} is private for each {unit}{budget}{self.further_promise}; {self._about_scores(started)}"

    def _about_scores(self, started: StartedEvent) -> str:
        if started.site:
            return "the scores shown and this site's own models are not private"
        if self.experiment.evaluate.noisy_scores:
            return "sites send only noisy scores"
        return "sites keep their scores" if self.experiment.sites else "the scores shown are not private"

    def covered(self, spent: PrivacySpent) -> str:
        """Name the unit."""
        return f"each {unit_word(spent.unit)}"

    def assumptions(self, spent: PrivacySpent) -> Iterator[str]:
        """Say what counts as public, and who has less protection than one unit."""
        yield f"The owners, the classes and any exact numbers of images count as public. {_SEVERAL[spent.unit]}"


class Noise(PerUnit):
    """Each owner adds all the noise, so no update needs another one."""

    @classmethod
    def applies(cls, experiment: Experiment) -> bool:
        """With `privacy` for a patient or an image, and no masks."""
        return bool(experiment.privacy and experiment.privacy.is_per_unit and not experiment.secure_aggregation)

    @property
    def routes(self) -> tuple[type[NoisySums], type[NoisySteps]]:
        """Both send their updates in the clear."""
        return NoisySums, NoisySteps

    def defaults(self, method: Method, best: Values) -> Values:
        """Versions cost budget, so a slow or late owner counts in more than half of them."""
        rounds = self.experiment.rounds
        versions = rounds.versions if "versions" in rounds.model_fields_set else best["rounds.versions"]
        grace = PROPORTIONAL_GRACE if self.experiment.sites else {}
        return super().defaults(method, best) | {"rounds.min_updates": versions // 2 + 1} | grace

    def counts(self, method: Method, asked: int) -> dict[str, int]:
        """A round spares a slow owner if two others are left. The run outlives all but two, or one of a pair."""
        quorum = max(counts_for(asked)["quorum"], min(asked, 2))
        return {"in_flight": asked, "quorum": quorum, "floor": max(1, min(asked - 1, 2))}

    @property
    def limits(self) -> RoundLimits:
        """A run may go on with fewer owners than would be worth a budget at its start."""
        rounds = self.experiment.rounds
        half = max(2, (rounds.in_flight + 1) // 2)
        fewest = max(rounds.floor, min(rounds.quorum, half))
        return replace(super().limits, fewest_at_start=fewest, passes_over_slow=True)

    def fewest_in_version(self, method: Method) -> int:
        """A variant of the model may have a single owner."""
        return 0 if method.traits.groups else super().fewest_in_version(method)

    def keeps_weights(self, method: Method) -> bool:
        """An update of noisy steps has a noisy count as its weight."""
        return self.takes_noisy_steps(method)

    @property
    def obstacles(self) -> Obstacles:
        """An update is private by itself, so it may count again."""
        early_start = "the others would spend their privacy budget before it has had a say"
        return replace(super().obstacles, latest_models="", early_start=early_start)


class UnitUpdates(NoisyUpdates):
    """What both routes share."""

    def check(self, job: Job) -> None:
        """Refuse several owners at one site, because a patient might be at more than one of them."""
        super().check(job)
        if job.site and len(job.task.clients) > 1:
            raise Refused("with noise a site is one owner")

    def answers(self, job: Job, owner: str) -> Answers | None:
        """Return the site's record of an owner's updates. A simulation has none."""
        return job.site.answers(owner, privacy_of(self.experiment)) if job.site else None


class NoisySteps(UnitUpdates):
    """The noise is in each local step. The coordinator may then treat the updates as ordinary ones."""

    def train(self, job: Job, clients: Sequence[Client]) -> Iterator[Update | Exception]:
        """Train each owner by itself, with the noise of its task."""
        return map(partial(self._update, job), clients)

    def _update(self, job: Job, client: Client) -> Update | Exception:
        admit_draw = job.site.admit_draw if job.site else lambda: None
        try:
            answers = self.answers(job, client.name)
            return steps.noisy_training.noisy_update(self.method, client, job.task, answers, admit_draw)
        except Exception as e:  # the other owners must still be trained
            return e


class NoisySums(UnitUpdates):
    """The method has clipped what each unit adds to its sums, and the noise goes on top."""

    adds_up = True

    def max_value(self, multiplier: float) -> float:
        """Return the scale of a sum with this noise. It only sets the rounding, because a sum has no upper bound."""
        return self.deviation(multiplier) * LEVELS / STEPS_PER_SIGMA

    # --- the owner's half

    def check(self, job: Job) -> None:
        """Refuse a method whose clipping Quorate cannot vouch for, and a transform, which might undo it."""
        from quorate.learning.privacy.routes import clips_each_unit  # noqa: PLC0415

        if self.experiment.transforms or not clips_each_unit(self.method):
            raise Refused("privacy per image or group needs a method that clips each, or takes noisy steps")
        super().check(job)

    def protect(self, job: Job, outgoing: Outgoing) -> Protected:
        """Add the noise. It also fills the last bits; other bits would add to the sensitivity."""
        deviation = self.deviation(job.instructions.noise_multiplier)
        return Protected(self.answer(job, outgoing, partial(steps.clear_sum.noised, deviation=deviation)))

    def answer(self, job: Job, outgoing: Outgoing, noised: Callable[[Tensors], Tensors]) -> Tensors:
        """Return what `noised` makes of the sums, or what it made when the site was asked the same before."""
        steps.clear_sum.require_finite(outgoing.update.tensors)
        make = partial(noised, outgoing.update.tensors)
        answers = self.answers(job, outgoing.owner)
        return answers.once(job.task.question, job.instructions.noise_multiplier, make) if answers else make()

    # --- the coordinator's half

    def rejection(self, at: Coordinator, sent: Sent) -> Rejected | None:
        """A sum that no owner's images and noise explain."""
        problem = self.implausible(at, sent[2], 1)
        return Rejected(reason="implausible", detail=problem) if problem else None

    def open(self, at: Coordinator, arrivals: Arrivals) -> Opened:
        """Add the sums up."""
        return Opened(self.with_deviation(steps.clear_sum.total(arrivals), arrivals.count))

    def with_deviation(self, total: Tensors, count: int) -> Tensors:
        """Return the total of so many updates with the standard deviation of its noise."""
        return steps.clear_sum.with_deviation(total, self.deviation(self.budget.noise_multiplier) * sqrt(count))

    def implausible(self, at: Coordinator, total: Tensors, count: int) -> str:
        """Return why honest owners cannot have made this total of so many updates; empty if they can."""
        if not steps.clear_sum.is_within(total, HEADROOM * self.max_value(self.budget.noise_multiplier)):
            return "the sum is too large"
        return steps.clear_sum.implausible(self.method, self.with_deviation(total, count), at.model)
