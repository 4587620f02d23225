"""The real `Loop` and `Inbox`, attached to a simulated world."""

from math import inf
from types import SimpleNamespace

from quorate.orchestrator.engine.core import facts, site_status
from quorate.orchestrator.engine.core.start import Encode, Start
from quorate.orchestrator.engine.core.state import Phase, RunState
from quorate.orchestrator.engine.effects.inbox import Inbox
from quorate.orchestrator.engine.loop import Loop
from quorate.schemas.causes import Cause
from quorate.schemas.decisions import DECISION
from quorate.schemas.messages import ALL
from quorate.schemas.run_records import Round
from tests.support.simulation.rounds import MadeUpRounds
from tests.support.simulation.scenario import RUN
from tests.support.simulation.start import MadeUpStart


def do_nothing(*_):
    return None


class MadeUpContext:
    """What the loop, the inbox and the effects take from a `Context`. It is also the lease and the liveness monitor.

    may_crash: is called with the name of each place at which the loop may crash.
    """

    run = RUN

    def __init__(self, state, world, audit, may_crash):
        self.state = state
        self.world = world
        self.clock = world
        self.journal = audit
        self.may_crash = may_crash
        self.lease = self
        self.liveness = self
        self.runtime = SimpleNamespace(
            stream=world,
            state=world,
            sent=SimpleNamespace(hear=do_nothing),
            blobs=SimpleNamespace(put=do_nothing),
            bus=SimpleNamespace(backlog=do_nothing),
            report_lost=do_nothing,
            removed_sites=world.removed_sites,
            is_key_holder_removed=lambda: False,
        )
        self.checked_at = -inf

    def write(self, commit):
        self.may_crash("before the commit")
        self.journal.check_commit(commit, self.world.replaced)
        self.world.commit = commit
        self.may_crash("after the commit")
        yield facts.Committed(commit)

    def renewal_due(self):
        return self.world.now() > self.checked_at

    def renew(self, state, lease):
        return ()

    def check_health(self, state):
        now = self.checked_at = self.world.now()
        started = []
        lost = []
        for task in state.unanswered():
            begin, end = self.world.work.get((task.task_id, task.attempt), (inf, inf))
            if begin <= now < end:
                started += [task] if task.started_at is None else []
            elif task.started_at is not None:
                lost.append((task, Cause.WORKER_GONE))
            elif task.sent and end <= now:
                lost.append((task, Cause.LOST_ON_THE_WAY))
        return facts.Heartbeats({}, {}, now), started, lost


class SimulatedInbox(Inbox):
    def _content(self, entry):
        if entry.author != "decision":
            return entry.body
        return DECISION.validate_json(entry.body) if self.state.phase is Phase.REPLAY else None

    def _wake_at(self, now):
        """The real loop also wakes every second. This one skips the seconds in which no worker does anything new."""
        postponed = (task.asked_at for task in self.state.unsent() if task.asked_at > now)
        moments = [site_status.next_change_at(self.state, now), self.context.world.next_change(), *postponed]
        stage = self.state.start.stage if self.state.start else None
        if isinstance(stage, Encode) and stage.patient_until is not None and stage.patient_until > now:
            moments.append(stage.patient_until)
        return min(moments)


class SimulatedLoop(Loop):
    """It goes on from the last commit of the world, or starts the run if there is none."""

    def __init__(self, world, audit, may_crash=do_nothing):
        commit = world.commit
        if commit:
            state = RunState(world.scenario.rules(commit.descriptions))
        else:
            state = RunState(world.scenario.rules(), Phase.START, Start(), rounds={ALL: Round(since=world.now())})
        self.journal = audit
        self.context = MadeUpContext(state, world, audit, may_crash)
        self.made_up = MadeUpRounds(self.context) if commit else MadeUpStart(self.context)
        self.effects = self
        self.inbox = SimulatedInbox(self.context, self.made_up)
        if commit:
            self._act([facts.Loaded(commit)])

    def perform(self, action):
        self.journal.note(action)
        self.context.may_crash("between applying and performing")
        return self.made_up.perform(action)

    def _log(self, decision):
        if self.state.phase in (Phase.START, Phase.REPLAY):
            return super()._log(decision)
        self.context.may_crash("before logging")
        logged = super()._log(decision)
        self.journal.check_decision(logged)
        self.context.may_crash("between logging and applying")
        return logged
