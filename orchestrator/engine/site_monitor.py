"""Finds out which sites are offline: they have been asked something, and have shown no sign of life for a deadline.

A sign of life is an answer, the heartbeat of a task, or the claim that a site's worker renews while it runs. So a site
that is busy with another run is not offline. A loop that starts again counts the silence from its own start.
The claim of a killed worker lasts up to 15 s, so noticing that can take this long even with a shorter deadline.

A run that goes on at once (`StragglerPolicy`) does not wait that long: a missed renewal or a lost task is enough.
"""

from dataclasses import dataclass
from math import inf

from quorate.infra.state_store.state import StateStore, claim_name
from quorate.orchestrator.engine.site_signs import Signs
from quorate.orchestrator.engine.task_state import TaskState
from quorate.schemas.experiment import START_S, WEEK_S, Experiment
from quorate.workers.execution.site import CLAIM_S, RENEW_S

POLL_S = 1.0
"""Seconds between two looks at the claims."""

GONE_S = RENEW_S + 2
"""A worker that has not renewed its claim for so many seconds is probably dead."""

BUSY_S = GONE_S + POLL_S
"""A site that renews its claim, and has not begun a task after so many seconds, is doing something else."""

OFFLINE_S = 60.0
"""How long an offline site may hold up a run that only scores a model, however long the deadline of its tasks is."""


def gives_up_offline_sites(experiment: Experiment) -> bool:
    """Whether the run only scores a model, and was not told how long to wait. Somebody waits for such a command."""
    return experiment.evaluate.all_images and (experiment.start_s, experiment.pause_s) == (START_S, WEEK_S)


def silence_s(experiment: Experiment) -> float:
    """How long a site may be silent before it counts as offline."""
    deadline_s = experiment.rounds.deadline_s
    return min(deadline_s, OFFLINE_S) if gives_up_offline_sites(experiment) else deadline_s


@dataclass
class SiteMonitor:
    """Updates the `Signs` of a run's sites. limit_s: how long one may be silent. is_quick: GONE_S are enough."""

    store: StateStore
    limit_s: float
    is_quick: bool = False
    polled_at: float = -inf

    def check(self, tasks: TaskState, now: float) -> frozenset[str]:
        """The sites that are offline now. Raises StoreError."""
        working = {task.site for task in tasks.open.values() if task.started_at is not None}
        owing = {task.site for task in tasks.unanswered() if task.asked_at <= now} - working
        if must_poll := abs(now - self.polled_at) >= POLL_S:  # a virtual clock may be set back
            self.polled_at = now
        offline = set()
        for site in filter(None, {*tasks.signs, *owing, *tasks.offline}):
            signs = tasks.signs[site]
            if is_active := signs.is_heard or site in working:
                signs.silent_since, signs.is_heard, signs.is_suspect = inf, False, False
            stays_offline = site in tasks.offline and not is_active
            if signs.silent_since == inf and (site in owing or stays_offline):
                signs.silent_since = now
            if must_poll:
                self._poll_claim(site, signs, now)
            if not signs.is_claimed and (stays_offline or now >= self.offline_at(signs)):
                offline.add(site)
        return frozenset(offline)

    def offline_at(self, signs: Signs) -> float:
        """When a site will be offline if it stays silent; infinity if it is known to be there."""
        quick_s = 0.0 if signs.is_suspect else min(GONE_S, self.limit_s)
        return inf if signs.is_claimed else signs.silent_since + (quick_s if self.is_quick else self.limit_s)

    def next_check(self, tasks: TaskState, now: float) -> float:
        """When the status of a site may next change by the time alone."""
        moments = [min(self.offline_at(signs), signs.silent_since + self.limit_s) for signs in tasks.signs.values()]
        moments += [status.until for status in tasks.statuses.values()]
        return min((moment for moment in moments if moment > now), default=inf)

    def _poll_claim(self, site: str, signs: Signs, now: float) -> None:
        signs.is_claimed = False
        if signs.silent_since < inf and not signs.is_suspect and (claim := self.store.owner(claim_name(site))):
            _, left_s = claim
            renewed_at = now if left_s is None else now + left_s - CLAIM_S
            signs.silent_since = max(signs.silent_since, renewed_at)
            signs.is_claimed = not self.is_quick or now < renewed_at + GONE_S
