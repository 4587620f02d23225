"""What a run does about sites that are away, are not ready, refuse, or are new.

A run does not wait for an offline site that it can do without.

A run pauses for the sites that it needs. Their tasks then stay in their queues and do not expire, and the round is not
retried. A site that comes back answers them, or reports that their grants have expired and gets new ones. So a pause
sends nothing, and the round closes with the updates that it would have had anyway.
"""

from collections.abc import Mapping
from math import inf

from quorate.orchestrator.engine import site_status
from quorate.orchestrator.engine.awaited_clients import pause_reason
from quorate.orchestrator.engine.decision_log import DecisionLog
from quorate.orchestrator.engine.lost_tasks import NOT_BEGUN
from quorate.orchestrator.engine.next_step import may_pause
from quorate.orchestrator.engine.registration import LONGEST_PAUSE_S
from quorate.orchestrator.engine.run_state import RunState
from quorate.orchestrator.engine.scheduler import lacking_member
from quorate.orchestrator.engine.site_monitor import SiteMonitor, silence_s
from quorate.orchestrator.engine.stragglers import joining_sites, joining_tasks, needs_sites
from quorate.orchestrator.experiment.plan import Plan
from quorate.schemas.base import digest
from quorate.schemas.decisions import ON_REQUEST, Invited, Offline, Paused
from quorate.schemas.errors import QuorumError
from quorate.schemas.messages import STARTING, Manifest
from quorate.schemas.run_records import OpenTask


class Attendance:
    """The sites of one run. A simulation has none: its clients are retried, and it fails if too few answer."""

    def __init__(self, plan: Plan, state: RunState, decisions: DecisionLog) -> None:
        self.plan, self.state, self.decisions = plan, state, decisions
        self.sites, self.spec = plan.experiment.sites or (), plan.experiment.rounds
        is_quick = state.policy.goes_on_at_once
        self.monitor = SiteMonitor(decisions.runtime.state, silence_s(plan.experiment), is_quick=is_quick)

    def invite(self, *, again: bool) -> None:
        """Ask new sites to join. again: also those that have refused, or were refused, or were offline."""
        if again:
            self._set_offline(frozenset())
        state, known = self.state, self.state.known_sites()
        invited = tuple(site for site in self.sites if (again if site in state.refused else site not in known))
        if invited:
            self.decisions.decide(Invited(version=state.version, sites=invited))

    def require_floor(self) -> None:
        """Raise QuorumError if the clients that have not refused are too few, and no more are about to join."""
        state = self.state
        sites = (state.roster.sites[client] for client in sorted(state.lacking_members()))
        if site := next((site for site in sites if site in state.refused), None):
            raise lacking_member(state, f"{site} cannot take part: {state.refused[site]}")
        for group in state.groups_in_turn() if state.refused and not joining_sites(state) else ():
            willing, floor = state.willing_clients(group), state.round_numbers(group).floor
            if len({*willing, *state.accepted_clients()}) < floor:
                site, reason = list(state.refused.items())[-1]
                others = f"{len(willing)} other owners cannot reach rounds.floor {floor}"
                raise QuorumError(f"run {state.commit.run}: the {others}, and {site} cannot take part: {reason}")

    def share_encoding(self, answer: Manifest, now: float) -> None:
        """Ask for more encoding if one process of a site has done some, while another works on its invitation."""
        state, done = self.state, self.state.open.get(answer.task_id)
        if done is None or done.kind != "encode" or not answer.encodes or done.task_id in state.held:
            return
        if done.site in state.working_sites(joining_tasks(state), inf):
            name = f"v{state.version}-encode-{done.site}-{digest(done.task_id.encode())[:8]}"
            task = OpenTask(task_id=name, kind="encode", base=state.version, clients=(), site=done.site, asked_at=now)
            self.decisions.ask((task,))

    def check(self, now: float) -> None:
        """Note which sites are offline. Pause if the run needs absent sites; else do without their last scores."""
        if not self.sites:
            self._check_pool(now)
            return
        state, offline, assumed = self.state, self.monitor.check(self.state, now), frozenset[str]()
        if state.awaited_sites(now) and state.offline - offline:  # the outage may be over for the others too
            for site in offline:
                state.signs[site].silent_since = now
            offline, assumed = frozenset(), offline
        self._set_offline(offline, assumed)
        for site in self.sites:
            if (task := state.invitation_of(site)) and (site not in offline or task.attempt > 1):
                state.signs[site].has_shown_up |= now < site_status.joins_by(state, site)
            state.statuses[site] = site_status.in_rounds(state, site, self.plan.experiment, self.monitor, now)
        self.pause_if_needed(now, {})
        if state.has_last_version() and not (state.awaited_sites(now) and needs_sites(state, offline)):
            for task in state.unanswered():
                if task.kind == "evaluate" and task.site in offline - state.sites_that_are("silent"):
                    self.decisions.give_up(task, "the site is offline")

    def needed_until(self, now: float) -> float | None:
        """When the run gives up absent sites that it cannot do without, after its pause and its retries; else None.

        One that is online may use the time of its tasks beyond that, unless it has said that it cannot do them.
        """
        state, deadline_s = self.state, self.spec.deadline_s
        absent = state.offline | state.awaited_sites(now)
        if not absent or state.stopped == ON_REQUEST or not needs_sites(state, absent):
            return None
        current = state.rounds[state.groups_online()[0]]
        deadline = current.opened_at + deadline_s
        until = state.pause.until if state.pause else max(now, deadline) + self.decisions.pause_s(absent)
        if online := [task for task in state.unanswered() if task.site in absent - state.offline]:
            is_stuck = all(task.task_id in state.excuses for task in online)
            until += LONGEST_PAUSE_S if is_stuck else inf  # it is asked once more
        if state.has_last_version() or (state.may_start_without(absent) and not online and now < until):
            return until
        return max(until, deadline) + (self.spec.retries - current.retries) * deadline_s

    def _check_pool(self, now: float) -> None:
        """With `task_s`, a task may wait for hours. But the last scores are given up sooner if the pool is idle."""
        state = self.state
        if self.spec.task_s and state.has_last_version() and not state.working_sites(state.open.values(), now):
            since = max((task.asked_at for task in state.unanswered()), default=now)  # a lost task is asked anew
            for task in state.unanswered():
                if task.kind == "evaluate" and now >= since + self.spec.unattended_s:
                    self.decisions.give_up(task, NOT_BEGUN)

    def _set_offline(self, sites: frozenset[str], assumed: frozenset[str] = frozenset()) -> None:
        if sites != self.state.offline:
            decision = Offline(version=self.state.version, sites=tuple(sorted(sites)), assumed=tuple(sorted(assumed)))
            self.decisions.decide(decision)

    def pause_if_needed(self, now: float, unready: Mapping[str, str]) -> None:
        """Pause for the absent sites, if the run needs them. unready: why sites that are there cannot work."""
        state, absent = self.state, tuple(sorted({*self._absent_sites(now), *unready}))
        is_allowed = self.plan.experiment.pause_s and state.stopped != ON_REQUEST
        if is_allowed and may_pause(state, absent, now) and needs_sites(state, absent):
            reason = pause_reason(state, absent, unready, now)
            self.decisions.decide(Paused(version=state.version, sites=absent, reason=reason))

    def _absent_sites(self, now: float) -> set[str]:
        """Sites that work on nothing, although a task has waited for them until a deadline; and offline members."""
        tasks = [task for task in self.state.open.values() if task.kind not in STARTING]
        working = self.state.working_sites(tasks, now)
        late = (task for task in tasks if now >= self._waits_since(task) + self.spec.deadline_s)
        members = [task for task in tasks if self.state.joint_start and task.kind == "train"]
        offline = (task for task in members if task.site in self.state.offline)
        return {task.site for task in (*late, *offline) if task.site and task.site not in working}

    def _waits_since(self, task: OpenTask) -> float:
        current = self.state.rounds.get(task.group) if task.kind == "train" else None
        return min(task.asked_at, current.opened_at) if current else task.asked_at
