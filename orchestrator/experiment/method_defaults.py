"""The step that gives each unset key the best value for the method."""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any

from quorate.data.splitting.owners import owners_of, read_images
from quorate.infra import settings
from quorate.infra.terminal.formatting import counted
from quorate.learning.adapters.linear import Linear
from quorate.learning.method import Method
from quorate.learning.methods._local import LocalTraining
from quorate.learning.model_design import LINEAR, designs
from quorate.learning.opening import can_open
from quorate.learning.subclasses import SERVER_HOOKS, replaced_hooks
from quorate.learning.unused_params import is_bundled
from quorate.orchestrator.experiment import starting_model
from quorate.orchestrator.experiment.best_settings import (
    CAPTION_STEPS,
    FEWER_UPDATES,
    NARROW_ENDING,
    NARROW_GATE,
    STANDARDISED,
    Setup,
    Size,
    best_settings,
)
from quorate.orchestrator.experiment.draft import Change, Conflict, Draft, Note
from quorate.orchestrator.experiment.presets import is_narrow
from quorate.protection.base import Protection
from quorate.protection.choice import protection_of
from quorate.schemas.base import Choice
from quorate.schemas.errors import ConfigError, DataError
from quorate.schemas.experiment import TEST_SHARE, Experiment, with_unset
from quorate.schemas.method_profile import profile_of
from quorate.schemas.rounds import COUNTS, PROPORTIONAL_GRACE, Rounds


def fill_in(draft: Draft) -> Iterator[Change | Conflict | Note]:
    """Take the values of `best_settings`. For a simulation, this lists the images and counts their owners."""
    e = draft.experiment
    method = draft.protection.plain_method
    size = _size(e)
    variants = _variants(draft, size.owners)
    setup = Setup(method, draft.method.takes_stand_ins, e.model.backbone, e.objective, size, bool(e.sites), variants)
    filled = with_unset(e, _settings(draft, setup))
    counts = _counts(draft, protection_of(filled), size.owners)
    filled = with_unset(filled, {f"rounds.{key}": count for key, count in counts.items()})
    yield Change(filled, f"these are the best settings for method {e.method.name}")
    yield from _check_counts(replace(draft, experiment=filled), setup.size.owners)


def fit_narrow_gate(draft: Draft) -> Iterator[Change]:
    """Add the settings of FedCLIP's preset `narrow`, once it is certain that the run has it."""
    e = draft.experiment
    if not (e.method_profile.has_narrow_gate and is_narrow(e.method) and e.rounds.versions):
        return
    e = with_unset(e, draft.protection.tuned(NARROW_GATE))
    if e.method.params["track_error"]:
        e = with_unset(e, NARROW_ENDING)
    yield Change(e, "these are the best settings for preset narrow")


def fit_to_standardised(draft: Draft) -> Iterator[Change]:
    """Add the method's parameters for standardised features, once it is certain that the run has them."""
    e = draft.experiment
    if not e.model.standardise:
        return
    best = draft.protection.tuned_params(e.method_profile.standardised_params)
    if e.start_from:  # the form of the model follows the earlier run
        form = ("adapter", *(e.method_profile.model_params or ()))
        best = {name: value for name, value in best.items() if name not in form}
    if not best.keys().isdisjoint(e.method.params):
        best = {}
    e = _with_params(e, best)
    distils = draft.method.traits.needs_public and e.method.params.get("digest_epochs") != 0
    gentle = e.method_profile.distilling_params
    if distils and gentle and any(design.kind != LINEAR for design in designs(e.method).values()):
        e = _with_params(e, gentle)
    yield Change(e, "these are the best settings for standardised features")


def _with_params(experiment: Experiment, params: Mapping[str, Any]) -> Experiment:
    return with_unset(experiment, {f"method.params.{name}": value for name, value in params.items()})


def _size(experiment: Experiment) -> Size:
    if experiment.data is None:
        return Size(owners=_named_owners(experiment))
    independent = bool(experiment.unit_privacy)
    try:
        images = read_images(experiment.data, settings.read().cache)
        owners = owners_of(images, experiment.data, seed=experiment.seed, independent=independent).clients.values()
    except ConfigError, DataError:  # the check of the data reports it, unless only the workers have them
        return Size(owners=_named_owners(experiment))
    parts = (owner.parts.without_val() if independent else owner.parts for owner in owners)
    return Size(sum(len(own.train) > 0 for own in parts), len(images), len(images.classes))


def _variants(draft: Draft, owners: int) -> int:
    """How many variants the method's parameters ask for; 1 if it finds their number itself."""
    asked = getattr(draft.method.unwrapped.params, draft.experiment.method_profile.variants_param, None)
    if asked == "each":
        return owners
    return min(asked, owners) if isinstance(asked, int) else 1


def _named_owners(experiment: Experiment) -> int:
    """How many sites or simulated clients the experiment names; 0 if only the data can tell."""
    if experiment.data is None:
        return len(experiment.sites or ())
    partition = experiment.data.partition
    clients = partition.params.get("clients") if partition else None
    return clients if isinstance(clients, int) else 0


def _settings(draft: Draft, setup: Setup) -> dict[str, Any]:
    experiment, best = draft.experiment, best_settings(setup)
    if experiment.evaluate.all_images or not experiment.evaluate.final:
        best.pop("evaluate.personal", None)
    if best.get("use_all_labels") is False and experiment.start_from:
        best["use_all_labels"] = "auto"  # the size may not matter then, see `fold_rules.against_auto`
    best = draft.protection.defaults(draft.method, best | _of_run(draft, setup))
    if draft.is_written("rounds.grace_s"):  # then it is the whole grace period
        best.pop("rounds.grace_factor", None)
    if experiment.start_from:
        best = _after_earlier_model(best, experiment.start_from)
    if draft.is_written(key := "model.backbone.params.reduced_decoding"):
        best[key] = False  # parsing keeps a written true, but drops a false
    return best


def _of_run(draft: Draft, setup: Setup) -> dict[str, Any]:
    """The best values that depend on the sites or the loaded method."""
    e = draft.experiment
    best: dict[str, Any] = {}
    if e.method_profile.has_fast_attention:
        best["method.params.fast_attention"] = True
    if e.sites:
        best["rounds.short_tasks"] = True
    if _asks_for_opening(draft.method.unwrapped):
        suits_opening = setup.is_published and e.objective == "single_label"
        needs_opening = suits_opening and not e.method_profile.has_narrow_gate  # that gate standardises itself
        usual = STANDARDISED | TEST_SHARE if needs_opening else {}
        best |= draft.protection.opening_defaults(draft.method.unwrapped, usual)
    if e.method_profile.is_solver:
        best |= draft.protection.tuned(FEWER_UPDATES | (PROPORTIONAL_GRACE if e.sites else {}))
    if e.objective == "captions" and _has_default_steps(draft.method, e.method):
        best |= CAPTION_STEPS
    return best


def _has_default_steps(method: Method, written: Choice) -> bool:
    """Whether a bundled method trains a linear adapter, and the experiment says nothing about its steps."""
    is_linear = is_bundled(method) and isinstance(method, LocalTraining) and isinstance(method.adapter, Linear)
    return is_linear and written.params.keys().isdisjoint({"lr", "optimiser", "auto_steps"})


def _asks_for_opening(method: Method) -> bool:
    """A class from outside may rely on the backbone's own features, unless it changes only the server's half."""
    is_meant = (
        is_bundled(method) or "traits" in vars(type(method)) or replaced_hooks(method) <= {"__init__", *SERVER_HOOKS}
    )
    return can_open(method) and is_meant


def _after_earlier_model(best: dict[str, Any], file: str) -> dict[str, Any]:
    """The settings with which images get the same features as for the earlier model."""
    facts, prefix = starting_model.read(file).facts, "model.backbone.params."
    earlier = {prefix + key: value for key, value in facts.backbone.params.items() if prefix + key in best}
    others = {key: value for key, value in best.items() if not key.startswith(prefix)}
    if profile_of(facts.method.name).is_solver or is_narrow(facts.method) or facts.standardised:  # others had no choice
        earlier["model.inner_blocks"] = facts.inner_blocks
    return others | earlier | {"model.standardise": facts.standardised}


def _counts(draft: Draft, protection: Protection, owners: int) -> dict[str, int]:
    """The counts that ask all owners. Unset ones give way to those that are written, and to the aggregator."""
    e = draft.experiment
    written = e.rounds.model_dump(include=set(COUNTS), exclude_unset=True)
    asked = written.get("in_flight") or owners or Rounds().in_flight
    if e.data and owners:
        asked = min(asked, owners)
    best = protection.counts(draft.method, asked)
    asked = best["in_flight"]
    if _spares_nobody(e):
        best["quorum"] = asked
    highest_floor = written.get("quorum", asked)
    floor = written.get("floor", max(min(best["floor"], highest_floor), draft.aggregator.least))
    quorum = written.get("quorum", max(best["quorum"], floor))
    return {"in_flight": max(asked, quorum), "quorum": quorum, "floor": floor}


def _spares_nobody(experiment: Experiment) -> bool:
    """Whether a lower quorum would only lose updates: none may be late, or long tasks queue for the pool's workers."""
    rounds = experiment.rounds
    has_long_tasks = rounds.task_s or "rounds.task_s" in experiment.method_profile.settings
    is_queued = has_long_tasks and not (experiment.sites or experiment.simulate)
    return rounds.refill == "at_close" and bool(is_queued or not rounds.max_staleness)


def _check_counts(draft: Draft, owners: int) -> Iterator[Conflict | Note]:
    """A site counts as one owner, unless `in_flight` is written."""
    e, rounds = draft.experiment, draft.experiment.rounds
    is_counted = draft.is_written("rounds.in_flight")
    is_consistent = not any(rounds.conflicts())  # or else the same mistake would get two lines
    if owners and is_consistent and not (e.sites and is_counted):
        yield from _too_few_owners(draft, owners)
    if not (owners or is_counted):
        yield Note(
            f"the data cannot be read here, so each round asks {rounds.in_flight} owners and needs {rounds.floor} "
            "(set rounds.in_flight to the number of owners)"
        )
    if not draft.is_written("rounds.floor"):
        for remark in draft.protection.floor_remarks(owners):
            yield Conflict(remark.text) if remark.is_refusal else Note(remark.text)


def _too_few_owners(draft: Draft, owners: int) -> Iterator[Conflict]:
    e, least = draft.experiment, draft.aggregator.least
    few = f"the experiment has only {counted(owners, 'site' if e.sites else 'owner')}"
    other_cure = ", or set rounds.in_flight to the number of owners if a site has several" if e.sites else ""
    for key in ("quorum", "floor") if e.sites else ():  # `preflight` checks a simulation, and knows more cures
        if draft.is_written(f"rounds.{key}") and (count := getattr(e.rounds, key)) > owners:
            yield Conflict(f"rounds.{key} is {count}, but {few}; lower it{other_cure}")
    if least > owners:
        yield Conflict(f"aggregator {e.aggregator.name} needs {least} updates, but {few}; use another one{other_cure}")
