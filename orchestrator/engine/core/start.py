"""The start of a run: the stages before version 0, and how long each waits for the sites.

A stage asks some tasks and waits for their answers: for `start_s`, or longer if it must. `effects.startup` then goes on
with the answers, and begins the next stage. The start logs no decisions: after a crash it begins again, and uses the
answers that the stream holds.
"""

from abc import ABC, abstractmethod
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field, replace
from math import inf

from quorate.orchestrator.engine.core import site_status
from quorate.orchestrator.engine.core.descriptions import CheckedDescriptions, check_descriptions, classes_of
from quorate.orchestrator.engine.core.pauses import may_pause
from quorate.orchestrator.engine.core.site import Status
from quorate.orchestrator.engine.core.site_status import ABSENT_S, GONE_S, POLL_S
from quorate.orchestrator.engine.core.state import RunState
from quorate.schemas.experiment import Setting
from quorate.schemas.messages import BlobRef, Description, Manifest
from quorate.schemas.objective import FEWEST_CLASSES
from quorate.schemas.rounds import stretched
from quorate.schemas.run_records import OpenTask

DOOMED_S = 5.0
"""How long a run that looks doomed waits for absent sites. One that is there may turn out to have several clients."""


@dataclass(frozen=True)
class Outlook:
    """What the answers so far mean for the wait of a stage."""

    needs_absent: bool = False  # the run must pause for the sites that are offline, or silent after `start_s`
    idle_s: float = inf  # how long it waits if no open task has begun
    awaits_offline: bool = False  # even offline sites get all of `start_s`
    is_over: bool = False  # the wait ends at once, whatever is still open


class Stage(ABC):
    """One kind of wait."""

    @abstractmethod
    def outlook(self, state: RunState, absent: Collection[str], now: float) -> Outlook:
        """Return what the answers so far mean. absent: the sites that owe all their answers."""


@dataclass
class Start:
    """The part of the state that only the start has. All but the last five fields are those of the current stage."""

    stage: Stage | None = None
    setting: BlobRef | None = None  # what its tasks refer to
    asked: tuple[OpenTask, ...] = ()
    answers: dict[str, Manifest | str] = field(default_factory=dict)  # by task; or why its worker cannot do it
    read: dict[str, Description | str] = field(default_factory=dict)  # by task: what the answer to `describe` says
    given_up: dict[str, str] = field(default_factory=dict)  # by task: why its last attempt has failed
    outlook: Outlook = Outlook()
    began: float = 0.0
    end: float = inf  # of the wait for sites that have not begun

    failures: dict[str, list[float]] = field(default_factory=dict)  # by task: when its attempts have failed
    descriptions: tuple[Description, ...] = ()  # of the sites that fit, once they are known
    absent: tuple[str, ...] = ()  # the sites that have not described their data
    agreed: Setting | None = None
    is_over: bool = False  # version 0 is committed


def start_of(state: RunState) -> Start:
    """Return the start of a run that has no commit yet."""
    assert state.start is not None, "the run has version 0 already"
    return state.start


# --- the three stages


class Describe(Stage):
    """The sites say which owners and classes they have."""

    def outlook(self, state: RunState, absent: Collection[str], now: float) -> Outlook:
        """Absent sites get less time if the descriptions so far suffice, or if theirs could not save the run."""
        fitting = described(state).fitting
        outlook = Outlook(
            needs_absent=_lacks_owners(state, fitting, absent),
            idle_s=ABSENT_S if _can_begin(state, fitting) else inf,
        )
        outlook = _with_modes(state, absent, outlook)
        return replace(outlook, needs_absent=False, idle_s=DOOMED_S) if _is_doomed(state, fitting, absent) else outlook


@dataclass(frozen=True)
class Init(Stage):
    """One worker makes version 0. has_fallback: other sites are asked if this one is away or refuses."""

    has_fallback: bool

    def outlook(self, state: RunState, absent: Collection[str], now: float) -> Outlook:
        """One answer is enough."""
        if self.has_fallback or first_answered(state):
            return Outlook(idle_s=ABSENT_S)
        return Outlook(needs_absent=True)


@dataclass(frozen=True)
class Encode(Stage):
    """Workers fill their caches, one batch of tasks after another. The stage ends when a site needs its next batch.

    batches: the ids of each site's tasks. unready: the sites that have not encoded everything.
    patient_until: how long the run waits for them although it could begin; None if it cannot begin without them.
    """

    batches: Mapping[str | None, Collection[str]]
    unready: frozenset[str | None]
    patient_until: float | None

    def outlook(self, state: RunState, absent: Collection[str], now: float) -> Outlook:
        """Sites wait only briefly for a pool without workers."""
        only_pool_is_left = state.rules.sites and state.sites_asked_to("encode") <= state.offline_sites()
        has_ended_batch = any(state.open.keys().isdisjoint(task_ids) for task_ids in self.batches.values())
        outlook = Outlook(
            needs_absent=_lacks_owners(state, state.descriptions, absent),
            idle_s=ABSENT_S if only_pool_is_left else inf,
            is_over=has_ended_batch or self.is_out_of_patience(state, now),
        )
        outlook = _with_modes(state, absent, outlook)
        return replace(outlook, needs_absent=False) if _is_doomed(state, state.descriptions, absent) else outlook

    def is_out_of_patience(self, state: RunState, now: float) -> bool:
        """Whether the rounds can begin, and no other site will be ready soon."""
        if self.patient_until is None:
            return False
        patience_s = self.patient_until - now
        return patience_s <= 0 or all(_encodes_for_s(state, site, now) > patience_s for site in self.unready)


def _with_modes(state: RunState, absent: Collection[str], outlook: Outlook) -> Outlook:
    for mode in state.rules.modes:
        outlook = mode.outlook(state, absent, outlook)
    return outlook


def _encodes_for_s(state: RunState, site: str | None, now: float) -> float:
    """How long a site says that it will go on encoding. If it does not say, as long as it has shown no progress."""
    left_s = [0.0]
    for task in (task for task in state.open.values() if task.site == site):
        activity = state.activity_of(task)
        if activity and activity.left_s is not None:
            left_s.append(activity.left_s)
        elif task.started_at is not None:
            left_s.append(now - max(task.started_at, state.notes(task).advanced_at))
    return max(left_s)


# --- what the answers say


def described(state: RunState) -> CheckedDescriptions:
    """Return which of the descriptions in this stage fit together."""
    start = start_of(state)
    answers = {task.site or "the pool": start.read[task.task_id] for task in start.asked if task.task_id in start.read}
    return check_descriptions(answers, state.rules.experiment.model.classes)


def first_answered(state: RunState) -> OpenTask | None:
    """Return the first task of the stage with an answer that is no refusal."""
    start = start_of(state)
    answered = (task for task in start.asked if task.task_id in start.answers)
    return next((task for task in answered if not state.status(task.site).has_refused), None)


def active_clients(state: RunState, descriptions: Iterable[Description]) -> int:
    """Return how many clients have images to train on; in a run that only scores a model, images to test on."""
    only_scores = state.rules.experiment.evaluate.all_images
    splits = (split for description in descriptions for split in description.clients.values())
    return sum(split.uncounted or (split.test if only_scores else split.train) > 0 for split in splits)


def _present(state: RunState, descriptions: Iterable[Description], absent: Collection[str]) -> list[Description]:
    return [one for one in descriptions if one.site not in absent and not state.status(one.site).has_refused]


def _lacks_owners(state: RunState, descriptions: Collection[Description], absent: Collection[str]) -> bool:
    return active_clients(state, _present(state, descriptions, absent)) < state.rules.limits.fewest_at_start


def _is_doomed(state: RunState, descriptions: Collection[Description], absent: Collection[str]) -> bool:
    """Whether sites have dropped out, and the floor is out of reach even if each absent one brings a client."""
    present = _present(state, descriptions, absent)
    has_lost_sites = len(present) + len(absent) < len(state.rules.sites)
    return has_lost_sites and active_clients(state, present) + len(absent) < state.rules.limits.fewest_at_start


def cannot_do_without(state: RunState, sites: Collection[str]) -> bool:
    """Whether the start would still pause for these absent sites if all other absent ones came, each with a client."""
    if _with_modes(state, sites, Outlook()).needs_absent:
        return True
    absent = sites_without_answer(state)
    present = _present(state, described(state).fitting or state.descriptions, absent)
    return active_clients(state, present) + len(absent.difference(sites)) < state.rules.limits.fewest_at_start


def _can_begin(state: RunState, descriptions: Collection[Description]) -> bool:
    """Whether the run has its quorum, and nothing suggests that an absent site could not join later."""
    has_quorum = active_clients(state, descriptions) >= state.spec.quorum
    return has_quorum and _knows_classes(state, descriptions) and not _awaits_approval(state)


def _knows_classes(state: RunState, descriptions: Collection[Description]) -> bool:
    """A late site brings no new class. So the experiment must name them, or several sites must have the same."""
    experiment = state.rules.experiment
    if experiment.model.classes is not None or not FEWEST_CLASSES[experiment.objective]:
        return True
    return sum(bool(own.classes) for own in descriptions) > 1 and not _differ_in_classes(descriptions)


def _differ_in_classes(descriptions: Iterable[Description]) -> bool:
    return len({classes_of([description]) for description in descriptions if description.classes}) > 1


def _awaits_approval(state: RunState) -> bool:
    """Whether an owner gets all of `start_s` to approve, because the run may be over soon after its start."""
    return any(trouble.kind == "approval" for trouble in site_status.troubles(state).values())


# --- how long a stage waits


def sites_without_answer(state: RunState) -> set[str]:
    """Return the sites that owe all their answers; in a pause, those of its sites that still owe one."""
    start = start_of(state)
    owing = {task.site for task in state.open.values() if task.site}
    if state.pause and state.pause.sites:
        return owing & state.pause.sites
    return owing - {task.site for task in start.asked if task.task_id in start.answers}


def sites_without_worker(state: RunState) -> set[str]:
    """Return the sites that owe an answer and have no worker, even if that is too recent to call them offline."""
    return {name for name, site in state.sites.items() if name and site.signs.lacks_worker}


def statuses(state: RunState, now: float) -> dict[str | None, Status]:
    """Return the status of each site. One that owes the stage no answer is ready, unless it has refused."""
    start = start_of(state)
    end = start.end
    if all(task.started_at is None for task in state.open.values()):
        end = min(end, start.began + start.outlook.idle_s)
    owing = {task.site for task in state.open.values()}
    ready = {site: _ready(state, site, now) for site in state.sites.keys() - owing}
    return ready | {site: _status(state, site, end, now) for site in owing}


def _ready(state: RunState, site: str | None, now: float) -> Status:
    return site_status.with_name(state.status(site), -inf, now, is_off=False, is_ready=True, has_begun=True)


def _status(state: RunState, site: str | None, end: float, now: float) -> Status:
    tasks = [task for task in state.open.values() if task.site == site]
    until = max(_task_ends(state, task, end, now) for task in tasks)
    is_silent = now >= state.signs(site).silent_since + GONE_S
    is_off = site is not None and is_silent and site_status.seems_off(state, site)
    has_begun = all(task.kind != "describe" or task.started_at is not None for task in tasks)
    return site_status.with_name(state.status(site), until, now, is_off=is_off, is_ready=False, has_begun=has_begun)


def _task_ends(state: RunState, task: OpenTask, end: float, now: float) -> float:
    """A worker has `start_s` from its last advance, but ten times that at most. The pool is never known to be off."""
    start_s = state.rules.experiment.start_s
    if task.site in state.removed:
        return now
    if state.pause and state.pause.sites:
        return state.pause.until if task.site in state.pause.sites else now
    if task.started_at is not None:
        return max(end, min(state.notes(task).advanced_at + start_s, task.started_at + stretched(start_s)))
    if start_of(state).outlook.awaits_offline or not task.site:
        return end
    if state.status(task.site).is_offline:
        return now
    offline_at = site_status.offline_at(state, state.signs(task.site))
    return min(end, max(now + POLL_S, offline_at))


def waits_until(state: RunState) -> float:
    """Return when the wait or the pause ends unless a site stirs; minus infinity if it keeps no place."""
    return max((site.status.until for site in state.sites.values()), default=-inf)


def pause_s(state: RunState, at: float, offline: Collection[str]) -> float:
    """Return how long the run would pause for the absent sites, if its wait ended then and these were offline."""
    start = start_of(state)
    experiment = state.rules.experiment
    absent = sites_without_answer(state)
    is_given_up = site_status.gives_up_offline_sites(experiment) and absent.issubset(offline)
    if not start.outlook.needs_absent or is_given_up or not may_pause(state, absent, at):
        return 0.0
    return experiment.pause_s + max(0.0, start.end - at)


def after_pause_s(state: RunState) -> float:
    """Return how long the start waits once more after a pause, because the outage may be over for other sites too."""
    return min(state.rules.experiment.start_s, ABSENT_S)
