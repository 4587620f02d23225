"""What a run does about sites that are away, are not ready, refuse, or are new.

A run does not wait for an offline site that it can do without.

A run pauses for the sites that it needs. Their tasks then stay in their queues and do not expire, and the round is not
retried. A site that comes back answers them, or reports that their grants have expired and gets new ones. So a pause
sends nothing, and the round closes with the updates that it would have had anyway.
"""

from collections.abc import Iterable, Mapping
from math import inf

from quorate.orchestrator.engine.awaited_clients import pause_reason
from quorate.orchestrator.engine.decision_log import DecisionLog
from quorate.orchestrator.engine.lost_tasks import NOT_BEGUN
from quorate.orchestrator.engine.registration import postponed
from quorate.orchestrator.engine.run_state import RunState
from quorate.orchestrator.engine.scheduler import lacking_member
from quorate.orchestrator.engine.site_monitor import SiteMonitor, silence_s
from quorate.orchestrator.engine.site_status import Roll
from quorate.orchestrator.engine.stragglers import (
    given_up_at,
    invited_tasks,
    joining_sites,
    joining_tasks,
    may_keep_encoding,
    needs_sites,
    next_given_up,
)
from quorate.orchestrator.engine.task_state import ATTEMPTS, KEY_GONE
from quorate.orchestrator.experiment.plan import Plan
from quorate.schemas.base import digest
from quorate.schemas.decisions import ON_REQUEST, Invited, Offline, Paused
from quorate.schemas.errors import QuorumError
from quorate.schemas.messages import STARTING, Manifest
from quorate.schemas.run_records import OpenTask

RETURN_S, RETURN_SHARE = 15.0, 1 / 4
"""How long a run expects a site that has joined and died: so many seconds, in which a worker can be restarted, or this
share of the time that the rounds had taken, but a deadline at most. A site that returns later gets the model."""


class Attendance:
    """The sites of one run. A simulation has none: its clients are retried, and it fails if too few answer."""

    def __init__(self, plan: Plan, state: RunState, decisions: DecisionLog) -> None:
        self.plan, self.state, self.decisions = plan, state, decisions
        self.sites, self.spec = plan.experiment.sites or (), plan.experiment.rounds
        is_quick = state.policy.goes_on_at_once
        self.monitor = SiteMonitor(decisions.runtime.state, silence_s(plan.experiment), is_quick=is_quick)
        self.seen: set[str | None] = set()  # sites that were online while they were invited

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

    def ask_again(self, task: OpenTask, reason: str, now: float, *, pending: bool = False) -> None:
        """Repeat a task that has failed or was lost, or give it up. pending: its site waits for an approval."""
        if may_keep_encoding(self.state, task, reason):
            return self.decisions.decide(postponed(task, self.state.version, reason))
        is_stuck = pending or (reason != KEY_GONE and self.state.attempts_used(task) >= ATTEMPTS)
        if is_stuck and task.site:
            self._pause_if_needed(now, {task.site: reason[:500]})
        if is_stuck and (task.kind == "describe" or task.site in self.state.awaited_sites(now)):
            self.decisions.decide(postponed(task, self.state.version, reason))
        elif pending:
            self.decisions.expire(task, reason)
        else:
            self.decisions.resend(task.task_id, task.attempt, reason)

    def share_encoding(self, answer: Manifest, now: float) -> None:
        """Ask for more encoding if one process of a site has done some, while another works on its invitation."""
        state, done = self.state, self.state.open.get(answer.task_id)
        if done is None or done.kind != "encode" or not answer.encodes or done.task_id in state.held:
            return
        if done.site in state.working_sites(joining_tasks(state, now), inf):
            name = f"v{state.version}-encode-{done.site}-{digest(done.task_id.encode())[:8]}"
            task = OpenTask(task_id=name, kind="encode", base=state.version, clients=(), site=done.site, asked_at=now)
            self.decisions.ask((task,))

    def send_postponed(self, now: float) -> float:
        """Send the postponed tasks that are due; when the next one is."""
        tasks = [task for task in self.state.unsent() if task.attempt > 1] if self.sites else []
        self.decisions.send(task for task in tasks if task.asked_at <= now)
        return min((task.asked_at for task in tasks if task.asked_at > now), default=inf)

    def check(self, now: float) -> None:
        """Note which sites are offline. Pause if the run needs absent sites; else do without their last scores."""
        if not self.sites:
            self._check_pool(now)
            return
        state, offline = self.state, self.monitor.check(self.state, now)
        if state.awaited_sites(now) and state.offline - offline:  # the outage may be over for the others too
            self.monitor.restart(offline, now)
            offline = frozenset()
        self._set_offline(offline)
        state.roll = self._roll(now)
        self._pause_if_needed(now, {})
        if state.has_last_version() and not (state.awaited_sites(now) and needs_sites(state, offline)):
            for task in state.unanswered():
                if task.kind == "evaluate" and task.site in offline - state.roll.sites("silent"):
                    self.decisions.give_up(task, "the site is offline")

    def _roll(self, now: float) -> Roll:
        """A run that is ending keeps nobody's place."""
        state, invited = self.state, self.state.sites_asked_to("describe")
        if state.stopped == ON_REQUEST or state.awaits_second_sum:
            return Roll(now, state.refused, state.offline, invited)
        tasks = invited_tasks(state, now)
        self.seen |= {task.site for task in tasks if task.site not in state.offline or task.attempt > 1}
        joins_by = {task.site: given_up_at(state, task) for task in tasks if task.site}
        return Roll(now, state.refused, state.offline, invited, joins_by, self._returns_by(now, joins_by))

    def _returns_by(self, now: float, joining: Iterable[str]) -> dict[str, float]:
        """For the offline sites that have shown up. Before a first sum that settles the members, they get a pause."""
        state, monitor = self.state, self.monitor
        known = {found.site for found in state.commit.descriptions} | self.seen.intersection(joining)
        monitor.return_s = self._return_times()
        found = {site: monitor.given_up_at(site) for site in state.offline & known if monitor.is_quick}
        if state.joint_start and state.is_first_round and not state.has_last_version():
            until = state.pause.until if state.pause else now + self.plan.experiment.pause_s
            found |= {site: max(until, found.get(site, -inf)) for site in state.offline - {*state.commit.offline}}
        return found

    def _return_times(self) -> dict[str, float]:
        """How long each silent site that has joined is expected. With older defaults that is a whole deadline."""
        if not self.plan.experiment.switches.notices_dead_sites_early:
            return {}
        commit = self.state.commit
        joined = {found.site for found in commit.descriptions}
        silent = ((site, since) for site, since in self.monitor.silent_since.items() if site in joined)
        return {site: max(RETURN_S, RETURN_SHARE * (since - commit.began)) for site, since in silent}

    def needed_until(self, now: float) -> float | None:
        """When the run gives up absent sites that it cannot do without, after its pause and its retries; else None."""
        state, deadline_s = self.state, self.spec.deadline_s
        absent = state.offline | state.awaited_sites(now)
        if not absent or state.stopped == ON_REQUEST or not needs_sites(state, absent):
            return None
        current = state.rounds[state.groups_online()[0]]
        deadline = current.opened_at + deadline_s
        until = state.pause.until if state.pause else max(now, deadline) + self.decisions.pause_s(absent)
        if state.has_last_version() or state.may_start_without(absent):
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

    def _set_offline(self, sites: frozenset[str]) -> None:
        if sites != self.state.offline:
            self.decisions.decide(Offline(version=self.state.version, sites=tuple(sorted(sites))))

    def pause_end(self, group: str, now: float) -> float | None:
        """Until when the round of a group waits for a site in place of a retry; None if it does not."""
        if self.state.pause and self.state.is_training_at(self.state.awaited_sites(now), group):
            return min(self.state.pause.until, self.state.open.next_due())
        if joining_sites(self.state) and len(self.state.willing_clients(group)) < self.spec.floor:
            return min(next_given_up(self.state, now), self.state.open.next_due())
        return None

    def _pause_if_needed(self, now: float, unready: Mapping[str, str]) -> None:
        """A version has one pause, of at most `pause_s`. unready: why sites that are there cannot work."""
        state = self.state
        may_pause = self.plan.experiment.pause_s and state.stopped != ON_REQUEST
        if not may_pause or (state.pause and now >= state.pause.until):
            return
        absent = sorted({*self._absent_sites(now), *unready})
        if not state.awaited_sites(now).issuperset(absent) and needs_sites(state, absent):
            reason = pause_reason(state, absent, unready)
            self.decisions.decide(Paused(version=state.version, sites=tuple(absent), reason=reason))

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
