"""Finds out which sites are offline: they have been asked something, and have shown no sign of life for a deadline.

A sign of life is an answer, the heartbeat of a task, or the claim that a site's worker renews while it runs. So a site
that is busy with another run is not offline. A loop that starts again counts the silence from its own start.
The claim of a killed worker lasts up to 15 s, so noticing that can take this long even with a shorter deadline.

A run that goes on at once (`StragglerPolicy`) does not wait that long: a missed renewal or a lost task is enough.
"""

from collections.abc import Iterable
from math import inf

from quorate.infra.state_store.state import StateStore, claim_name
from quorate.orchestrator.engine.task_state import TaskState
from quorate.schemas.experiment import START_S, WEEK_S, Experiment
from quorate.workers.execution.site import CLAIM_S, RENEW_S

POLL_S = 1.0
"""Seconds between two looks at the claims."""

BUSY_S = 5.0
"""A site that is online and has not begun a task after so many seconds is doing something else."""

GONE_S = RENEW_S + 2
"""A worker that has not renewed its claim for so many seconds is probably dead."""

OFFLINE_S = 60.0
"""How long an offline site may hold up a run that only scores a model, however long the deadline of its tasks is."""


def gives_up_offline_sites(experiment: Experiment) -> bool:
    """Whether the run only scores a model, and was not told how long to wait. Somebody waits for such a command."""
    return experiment.evaluate.all_images and (experiment.start_s, experiment.pause_s) == (START_S, WEEK_S)


def silence_s(experiment: Experiment) -> float:
    """How long a site may be silent before it counts as offline."""
    deadline_s = experiment.rounds.deadline_s
    return min(deadline_s, OFFLINE_S) if gives_up_offline_sites(experiment) else deadline_s


class SiteMonitor:
    """Watches the sites of one run. limit_s: how long one may be silent.

    is_quick: a site is offline after GONE_S, and is expected back until the limit.
    answered: sites that have sent something since the last check. claimed: sites whose workers hold their claims.
    suspects: sites whose last task has lost its heartbeats or is overdue. Their workers may hang despite a claim.
    """

    def __init__(self, store: StateStore, limit_s: float, *, is_quick: bool = False) -> None:
        self.store, self.limit_s, self.is_quick = store, limit_s, is_quick
        self.silent_since: dict[str, float] = {}
        self.answered: set[str] = set()
        self.claimed: set[str] = set()
        self.suspects: set[str] = set()
        self.return_s: dict[str, float] = {}  # how long a site is expected, if that is less than the limit
        self.polled_at = -inf

    def hear(self, site: str | None) -> None:
        """Note that a site has answered."""
        if site:
            self.answered.add(site)

    def suspect(self, site: str | None) -> None:
        """Do not trust the claim of a site until it works or answers again."""
        if site:
            self.suspects.add(site)

    def restart(self, sites: Iterable[str], now: float) -> None:
        """Count the silence of these sites from now on."""
        self.silent_since |= dict.fromkeys(sites, now)

    def check(self, tasks: TaskState, now: float) -> frozenset[str]:
        """The sites that are offline now. Raises StoreError."""
        working = {task.site for task in tasks.open.values() if task.site and task.started_at is not None}
        active = working | self.answered
        self.answered.clear()
        self.suspects -= active
        asked = {task.site for task in tasks.unanswered() if task.site and task.asked_at <= now}
        earlier = {site: since for site, since in self.silent_since.items() if site not in active}
        self.silent_since = dict.fromkeys((asked - working) | (tasks.offline - active), now) | earlier
        if abs(now - self.polled_at) >= POLL_S:  # a virtual clock may be set back
            self._poll_claims(now)
        overdue = {site for site in self.silent_since if now >= self.offline_at(site)}
        return (tasks.offline | overdue) - active - self.claimed

    def busy(self, tasks: TaskState, now: float) -> frozenset[str]:
        """The sites that are online, but let a task of this run wait and work on no other one of it."""
        known = (*tasks.open.values(), *tasks.expired.values())
        waiting = {task.site for task in tasks.open.values() if task.sent and now >= task.asked_at + BUSY_S}
        return frozenset(self.claimed & waiting - {task.site for task in known if task.started_at is not None})

    def offline_at(self, site: str | None) -> float:
        """When a site will be offline if it stays silent; infinity if it is known to be there."""
        if site is None or site in self.claimed:
            return inf
        quick_s = 0.0 if site in self.suspects else min(GONE_S, self.limit_s)
        return self.silent_since.get(site, inf) + (quick_s if self.is_quick else self.limit_s)

    def unheard(self) -> set[str]:
        """The sites that owe an answer and have no worker, even if that is too recent to call them offline."""
        return self.silent_since.keys() - self.claimed

    def given_up_at(self, site: str) -> float:
        """When a silent site is no longer expected."""
        return self.silent_since.get(site, -inf) + min(self.limit_s, self.return_s.get(site, inf))

    def next_check(self, now: float) -> float:
        """When the next site may turn out to be offline, or is no longer expected."""
        moments = (*map(self.given_up_at, self.silent_since), *map(self.offline_at, self.silent_since))
        return min((moment for moment in moments if moment > now), default=inf)

    def _poll_claims(self, now: float) -> None:
        self.polled_at = now
        self.claimed.clear()
        for site in self.silent_since.keys() - self.suspects:
            if claim := self.store.owner(claim_name(site)):
                _, left_s = claim
                renewed_at = now if left_s is None else now + left_s - CLAIM_S
                self.silent_since[site] = max(self.silent_since[site], renewed_at)
                if not self.is_quick or now < renewed_at + GONE_S:
                    self.claimed.add(site)
