"""The steps that find keys without effect. `Plan.warnings` does the same for the parameters of plugins.

A key that has its plain default is never named, because a file may spell out all defaults.
"""

from collections.abc import Iterator
from copy import deepcopy
from random import Random
from typing import NamedTuple

from quorate.infra import plugins
from quorate.orchestrator.experiment import starting_model
from quorate.orchestrator.experiment.adjustments import Adjustment, as_reason, first_reason
from quorate.orchestrator.experiment.draft import LEAVE_OUT, Change, Draft, leaves
from quorate.orchestrator.experiment.plan import Plan
from quorate.orchestrator.experiment.plugin_list import FAMILIES
from quorate.orchestrator.experiment.presets import is_narrow, lacking
from quorate.orchestrator.experiment.straggler_policy import StragglerPolicy, gains_by_restart
from quorate.protection.choice import protection_of
from quorate.schemas.experiment import IMAGE_MODEL, Experiment, with_unset

_PLAIN = Experiment.model_validate({"name": "x", "sites": ["x"], "method": {"name": "x"}, "secure_aggregation": True})


class _Unused(NamedTuple):
    key: str
    reason: str
    cure: str = LEAVE_OUT


def find(draft: Draft) -> Iterator[Adjustment | Change]:
    """Name each written key that has no effect, and take back such a default of the method."""
    experiment, values, plain = draft.experiment, dict(leaves(draft.experiment)), dict(leaves(_PLAIN))
    for key, reason, cure in (*_inner_blocks(draft), *_for_method(draft), *_for_settings(experiment)):
        value = values.get(key)
        if not value or value == plain.get(key):
            continue
        if draft.is_written(key):
            yield Adjustment(key.removesuffix(".name"), value, reason, cure)
        else:
            experiment = with_unset(experiment, {key: plain[key]})
            yield Change(experiment, reason)


def find_discount(draft: Draft) -> Iterator[Adjustment]:
    """Name a discount of late updates in a run that takes none."""
    rounds, name = draft.experiment.rounds, draft.experiment.rounds.staleness.name
    if not rounds.max_staleness and name not in ("constant", _PLAIN.rounds.staleness.name):
        reason, cure = "no update may be late", "leave it out, or set rounds.max_staleness above 0"
        yield Adjustment("rounds.staleness", name, reason, cure)


def drop_restart(draft: Draft) -> Iterator[Change]:
    """Turn `rounds.restart` off if the run never starts anew."""
    e, rounds = draft.experiment, draft.experiment.rounds
    if not draft.protection.limits.may_restart:
        return
    policy = StragglerPolicy.of(e, draft.method)
    reasons = {
        "a simulation has no sites to wait for": not e.sites,
        **as_reason(draft.protection.obstacles.restart),
        f"method {e.method.name} needs no new start for a late site": not gains_by_restart(e, policy),
        f"rounds.floor is {rounds.floor}, so no site can be spared": len(e.sites or ()) <= rounds.floor,
        "rounds.quorum needs every owner that is asked": rounds.quorum >= rounds.in_flight,
        "the rounds of this run do not go on without a slow site": not policy.goes_on_at_once,
    }
    if reason := first_reason(reasons):
        yield Change(draft.turned_off("rounds.restart"), reason)


def drop_short_tasks(draft: Draft) -> Iterator[Change]:
    """Turn `rounds.short_tasks` off unless the protection allows it, and something stands in for a slow owner."""
    e, rounds = draft.experiment, draft.experiment.rounds
    reasons = {
        **as_reason(draft.protection.obstacles.short_tasks),
        f"method {e.method.name} cannot count an owner's update again": not draft.method.takes_stand_ins,
        "rounds.quorum needs every owner that is asked": rounds.quorum >= rounds.in_flight,
        "rounds.keep_latest is off": not rounds.keep_latest,
        "no update may be late": not rounds.max_staleness,
    }
    if rounds.short_tasks and (reason := first_reason(reasons)):
        yield Change(draft.turned_off("rounds.short_tasks"), reason)


def _inner_blocks(draft: Draft) -> Iterator[_Unused]:
    e, key = draft.experiment, "model.inner_blocks"
    if not e.model.inner_blocks or (e.start_from and starting_model.read(e.start_from).facts.inner_blocks):
        return  # the comparison with the earlier model needs them
    is_checked_here = e.model.backbone.name == "open_clip"  # or else a worker warns
    if not draft.method.traits.inner_blocks:
        yield _Unused(key, *lacking(e, "reads only the embedding"))
    elif e.model.backbone.name == IMAGE_MODEL:
        yield _Unused(key, f"the backbone {IMAGE_MODEL} gives only an embedding")
    elif is_checked_here and plugins.load(FAMILIES["backbone"], e.model.backbone).lacks_inner_blocks():
        yield _Unused(key, "the backbone is not a vision transformer with known blocks")


def _for_method(draft: Draft) -> Iterator[_Unused]:
    method, name = draft.method, draft.experiment.method.name
    if not method.settles:
        unless = " without track_error" if is_narrow(draft.experiment.method) else ""
        yield _Unused("rounds.tolerance", f"method {name} always makes all versions{unless}")
    if not method.traits.trains:
        for key in ("versions", "server_lr", "max_norm"):
            yield _Unused(f"rounds.{key}", f"method {name} trains nothing")
    if method.traits.cached and not method.traits.mixed:
        yield _Unused("augment", f"method {name} trains on features, which are encoded only once")
    for key, reason in draft.protection.unused_keys(method).items():
        yield _Unused(key, reason)
    if not method.traits.needs_public:
        yield _Unused("public.name", f"method {name} uses no public images here")


def _for_settings(e: Experiment) -> Iterator[_Unused]:
    if reason := protection_of(e).obstacles.noisy_scores:
        yield _Unused("evaluate.noisy_scores", reason)
    elif not e.evaluate.final:
        yield _Unused("evaluate.noisy_scores", "the last version is not evaluated")
    if not (e.evaluate.alone or e.evaluate.personal):
        yield _Unused("evaluate.tuning_images", "owners make no models of their own")
    if e.rounds.refill == "at_arrival":
        yield _Unused("rounds.grace_s", "with at_arrival a round closes as soon as it has its quorum")


def owner_count_warnings(plan: Plan, owners: int) -> Iterator[str]:
    """Warn of settings that do not suit so many training owners. A site that has not joined yet counts as one."""
    experiment = plan.experiment
    owners = max(owners, len(experiment.sites or ()))
    if not (plan.versions and owners):
        return
    if ":" not in experiment.selector.name:
        yield from plan.selector.owner_count_warnings(owners, experiment.rounds.in_flight)
        if (asked := _asked_first(plan, owners)) < min(floor := experiment.rounds.floor, owners):
            text = f"selector {experiment.selector.name} asks {asked} of {owners} owners, but rounds.floor is {floor}"
            yield f"{text}, so one lost update can end the run (let it ask more, or lower rounds.floor)"
    key = experiment.method_profile.variants_param
    if isinstance(count := experiment.method.params.get(key), int) and count > owners:
        yield f"method.params.{key} is {count}, but there cannot be more {key} than owners (set {owners} or fewer)"


def _asked_first(plan: Plan, owners: int) -> int:
    selector, names = deepcopy(plan.selector), list(map(str, range(owners)))
    selector.meet(dict.fromkeys(names, 1))
    return len(selector.pick(names, plan.experiment.rounds.in_flight, Random(0)))
