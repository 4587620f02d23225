"""Released functions that the product no longer calls. Their former modules still offer them."""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from pathlib import Path

from quorate.compute.tensors import Tensors
from quorate.infra.clock import Clock
from quorate.learning.linear.model_tensors import ModelTensors
from quorate.orchestrator.engine.core.descriptions import CheckedDescriptions
from quorate.orchestrator.engine.core.state import RunState
from quorate.orchestrator.engine.core.stragglers import required_owners
from quorate.orchestrator.engine.effects.encoding import Batches
from quorate.orchestrator.experiment.fold_rules import against_folds
from quorate.orchestrator.experiment.plan import Plan
from quorate.orchestrator.storage import model_lookup
from quorate.orchestrator.storage.run_folder import best_in, find_folder
from quorate.orchestrator.storage.snapshots import Snapshot
from quorate.reports.html.pictures import Labelled, tested_images
from quorate.reports.plain_text import _findings
from quorate.schemas import releases
from quorate.schemas.errors import ConfigError
from quorate.schemas.experiment import Experiment
from quorate.schemas.messages import Description, Manifest, Task
from quorate.schemas.privacy import Enrolment
from quorate.schemas.report import Report
from quorate.schemas.run_records import OpenTask
from quorate.schemas.scores.class_scores import Predictions, Threshold, _pooled
from quorate.schemas.scores.thresholds import ThresholdTest, decisions
from quorate.schemas.splits import SplitRecord


def of_test_splits(
    experiment: Experiment, cache: Path, plugins: Collection[str] | None, split: SplitRecord | None = None
) -> list[Labelled]:
    """The images of `tested_images`, without their folds."""
    return list(tested_images(experiment, cache, plugins, split))


def closing_lines(report: Report, *, has_personal: bool = True) -> str:
    """Whether the training has helped, and what to do next; empty for a run that did not finish.

    has_personal: the personal models, if there are any, are here and not at their sites.
    """
    if report.status != "finished":
        return ""
    texts = " --text TEXT --text TEXT" if report.objective == "captions" else ""
    promises = report.reliability and report.reliability.error_rate  # only the joint model keeps that rate
    has_personal = has_personal and report.benefit is not None and report.benefit.mean.personal is not None
    owner = f" --owner {next(iter(report.accuracy.final), 'NAME')}" if has_personal and not promises else ""
    then = f"next: quorate predict {report.run} IMAGES{texts}{owner}, or quorate report {report.run} --html"
    return "\n".join([*_findings(report), then])


def find_best(path: Path) -> Path:
    """The adapter file of a run's best version. Raises ConfigError."""
    return best_in(find_folder(str(path)))


def find_version(run: str, version: int, client: str | None = None) -> Path | Snapshot | None:
    """A version as `model_lookup` finds it on this disk or in the store."""
    wanted = model_lookup.Wanted(run, version, client=client)
    return model_lookup.search(wanted, places=[model_lookup.in_store], needs_run=True)


def knows_stacks(sender: str | None) -> bool:
    """Whether a loop of this version (see `to_loop`) accepts `Description.stacks`."""
    return releases.STACKS.is_known_to(sender)


def check_enrolment(enrolment: Enrolment, experiment: Experiment, task: Task) -> None:
    """Raise ConfigError if a training task asks for less protection than the site demands."""
    if not experiment.secure_aggregation:
        raise ConfigError("this site sends only masked updates", hint="set secure_aggregation: true in the experiment")
    if experiment.rounds.floor < enrolment.threshold:
        raise ConfigError(f"this site needs sums of {enrolment.threshold} or more updates", hint="raise rounds.floor")
    if task.protection is None or task.protection.public_key != enrolment.public_key:
        raise ConfigError("this site is enrolled with another key holder", hint="check QUORATE_KEY_HOLDER")
    if missing := [slot.client for slot in task.clients if slot.client not in enrolment.tokens]:
        raise ConfigError(f"site.yaml has no token for {missing[0]}", hint=f"quorate key-holder enrol {missing[0]}")


def against_all_labels(experiment: Experiment, found: CheckedDescriptions, classes: int) -> str:
    """Why a run that begins must do without `use_all_labels`; empty if it need not."""
    return against_folds(experiment, found.fitting, found.older, classes)


def goes_on_at_once(plan: Plan) -> bool:
    """Whether the run goes on within seconds when a site dies."""
    return plan.straggler_policy.goes_on_at_once


def awaited_tasks(state: RunState, group: str, now: float) -> list[OpenTask]:
    """The tasks of `required_owners`, without their reasons."""
    return [required.task for required in required_owners(state, group, now)]


Ask = Callable[[list[OpenTask]], Mapping[str, Manifest | str]]


def encode_images(
    descriptions: Iterable[Description], ask: Ask, clock: Clock, *, has_captions: bool = False, has_public: bool = False
) -> None:
    """Ask all sites for one batch after another, until each is done."""
    batches = Batches(descriptions, has_captions=has_captions, has_public=has_public)
    while batches.allowance:
        batches.take(ask(batches.next_tasks(clock.now())))


def on_embedding(tensors: Tensors) -> Tensors:
    """The tensors of the model that the same method has without `model.inner_blocks`, and without an outline."""
    return ModelTensors(tensors).on_embedding()


def thresholds(
    score: str, classes: int, validation: Sequence[Predictions], test: Sequence[Predictions]
) -> list[Threshold]:
    """The threshold of each class. It stays at one half if the validation images cannot tell a better one."""
    tests = [ThresholdTest(validation=_pooled(validation), test=_pooled(test))]
    return [decided.scores for decided in decisions(score, classes, tests)]
