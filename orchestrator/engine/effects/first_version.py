"""What the start works out between its stages: the setting that the sites agree on, and the model of version 0."""

from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace

from quorate.learning.method import State
from quorate.orchestrator.engine.core.descriptions import CheckedDescriptions, classes_of
from quorate.orchestrator.engine.core.start import start_of
from quorate.orchestrator.engine.effects import running_sum
from quorate.orchestrator.engine.effects.context import Context
from quorate.orchestrator.engine.effects.continuation import Continuation
from quorate.orchestrator.engine.effects.events import described_facts, first_warnings
from quorate.orchestrator.engine.effects.first_estimate import checked_estimate
from quorate.orchestrator.engine.effects.first_state import read_first_state
from quorate.orchestrator.engine.effects.increments import with_width
from quorate.orchestrator.experiment import fold_rules, starting_model
from quorate.orchestrator.experiment.earlier_privacy import earlier_guarantee, privacy_warnings, total_note
from quorate.orchestrator.experiment.renamed_classes import Renames
from quorate.protection import label_rules
from quorate.schemas.advice import for_caller
from quorate.schemas.errors import ConfigError, RunFailed
from quorate.schemas.experiment import Setting
from quorate.schemas.messages import BlobRef, Description
from quorate.schemas.names import unknown_names
from quorate.schemas.objective import FEWEST_CLASSES
from quorate.schemas.run_records import OpenTask
from quorate.schemas.splits import EarlierRun

LARGEST_STATE = 4 * 1024**3
"""Bytes of the tensors of version 0: adapters, or all of a CLIP."""

MOST_WARNINGS = 20
"""The most warnings of the worker that makes version 0 that are recorded."""

MOST_NAMED = 8
"""Most clients that an error message names."""


@contextmanager
def failing_the_run() -> Iterator[None]:
    """In this block, a mistake in the experiment raises RunFailed, so that the run records it."""
    try:
        yield
    except ConfigError as e:
        raise RunFailed(e.message, hint=e.hint) from None


def earlier_run(context: Context) -> EarlierRun | None:
    """Return the run that the experiment starts from."""
    experiment = context.plan.experiment
    with failing_the_run():
        earlier = starting_model.earlier_run(experiment, context.commits.blobs)
    return earlier and earlier.model_copy(update={"privacy": earlier_guarantee(experiment)})


# --- the setting


def drops_folds(context: Context, checked: CheckedDescriptions) -> bool:
    """Return whether the run must do without `use_all_labels`, because the sites' data do not suit it. Records why."""
    experiment = context.plan.experiment
    with failing_the_run():
        classes = len(starting_model.classes_of(experiment, classes_of(checked.fitting)))
    owners = [split for site in checked.fitting for split in (site.clients | site.held_out).values()]
    if reason := fold_rules.against_auto(experiment, owners, classes, earlier_run(context)):
        context.note(f"{fold_rules.PLAIN_SPLIT}: {reason}")
    return bool(reason)


def agree(context: Context, descriptions: tuple[Description, ...]) -> Setting:
    """Return the classes and the backbone of the run. Raises RunFailed if there is no common one."""
    plan = context.plan
    fingerprints = sorted({site.fingerprint for site in descriptions})
    if len(fingerprints) > 1:
        hint = "same weights, architecture and preprocessing are needed everywhere"
        raise RunFailed(f"the workers hold {len(fingerprints)} different backbones", hint=hint)
    with failing_the_run():
        classes, left_out = _common_classes(context, descriptions)
    return Setting(
        experiment=plan.sealed_experiment,
        classes=classes,
        fingerprint=fingerprints[0],
        split=None if plan.experiment.sites else descriptions[0].split,
        earlier=earlier_run(context) if plan.experiment.sites else None,
        flags=plan.has_outline,
        left_out_labels=left_out,
        penalty_unit=plan.penalty_unit,
        constants_once=plan.constants_once,
    )


def _common_classes(context: Context, descriptions: tuple[Description, ...]) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """The classes of the run, and the labels that it leaves out."""
    experiment = context.plan.experiment
    least = FEWEST_CLASSES[experiment.objective]
    known = starting_model.read(experiment.start_from).facts.classes if experiment.start_from else ()
    renamed = Renames.of(experiment, known, descriptions).clear
    offered = starting_model.classes_of(experiment, classes_of(descriptions), renamed) if least else ()
    left_out = label_rules.left_out(context.plan.sealed_experiment, descriptions, offered)
    classes = tuple(name for name in offered if name not in unknown_names(left_out, [*known, *renamed.values()]))
    if least and not classes and experiment.sites:
        hint = "list them as `classes` in a site's site.yaml, or as model.classes in the experiment"
        raise RunFailed("no site has named its classes", hint=hint)
    if len(classes) < least:
        holders = "sites" if experiment.sites else "data"
        raise RunFailed(f"the {holders} have {len(classes)} class, at least {least} are needed")
    return classes, left_out


def record_described(
    context: Context, setting: Setting, descriptions: tuple[Description, ...], missing: Collection[OpenTask]
) -> tuple[Description, ...]:
    """Record what the sites hold. Returns the descriptions without their large parts, as commits repeat them."""
    plan = context.plan
    warnings = (*label_rules.warnings(setting), *first_warnings(plan, descriptions))
    descriptions = tuple(site.model_copy(update={"split": None, "client_classes": {}}) for site in descriptions)
    facts = described_facts(plan, setting, descriptions, missing, context.simulator)
    context.journal.record("described", context.clock.now(), 0, **facts)
    for reason in (*warnings, *running_sum.warnings(plan, descriptions)):
        context.warn(reason)
    if text := starting_model.about_new_images(descriptions):
        context.note(text)
    if plan.members:
        demanding = ", ".join(str(site.site) for site in descriptions if site.same_members)
        context.note(f"every round waits for all sites, because the policy of {demanding} demands masks")
    return descriptions


# --- the model


def read_model(context: Context, blob: BlobRef) -> State:
    """Return version 0 as a worker has made it: the tensors of each group, and its clients. Raises RunFailed."""
    plan = context.plan
    model, warnings = read_first_state(context.runtime.blobs, blob, LARGEST_STATE)
    for warning in (*warnings[:MOST_WARNINGS], *plan.warnings, *privacy_warnings(plan)):
        context.warn(for_caller(warning)[:1000])  # for `train`, the report names items instead of files
    if total := total_note(plan.experiment):
        context.note(total)
    _check_clients(context, model.assignment)
    return model


def _check_clients(context: Context, assignment: Mapping[str, str]) -> None:
    """Raises RunFailed if the method names clients that nobody has; warns if a missing site may have them."""
    state = context.state
    clients = sorted({client for site in state.descriptions for client in (*site.clients, *site.held_out)})
    if not (unknown := sorted(assignment.keys() - {*clients, *state.joined_sites()})):
        return
    reason = f"the method's parameters name the owner {unknown[0]}, which nobody has"
    if not start_of(state).absent:
        more = ", ..." if len(clients) > MOST_NAMED else ""
        raise RunFailed(reason, hint=f"there are {', '.join(clients[:MOST_NAMED])}{more}")
    context.warn(reason)


def start_from(context: Context, model: State, agreed: Setting) -> tuple[State, dict[str, BlobRef]]:
    """Return version 0 with the model of an earlier run, and that model for the comparison. Raises RunFailed."""
    if agreed.experiment.start_from is None:
        return model, {}
    continuation = Continuation(model, agreed, context.plan.method, context.state.descriptions, context.commits)
    with failing_the_run():
        continued = continuation.state()
        continuation.record(context.journal, context.clock)
        return continued, continuation.put_earlier_models()


def prepare_sums(context: Context, model: State) -> State:
    """Return version 0 with the scale and the width of its masked sums, and record the size of the run."""
    plan = context.plan
    descriptions = context.state.descriptions
    key_holder = context.runtime.key_holder
    model = replace(model, server=model.server | running_sum.first_tensors(plan, descriptions))
    model = with_width(plan, model)
    with failing_the_run():  # the key holder may not take updates of this size
        if text := checked_estimate(plan, model, descriptions, key_holder):
            context.note(text)
    return model
