"""Runs the schedule of one seed: one loop after another, until the run has ended or failed."""

import sys
from dataclasses import fields
from random import Random

from quorate.infra.timer_queue import TimerQueue
from quorate.orchestrator.engine.core.actions import End, Fail, Replay, Wait, WaitCause
from quorate.orchestrator.engine.core.decide import decide, rounds
from quorate.orchestrator.engine.core.ledger import Ledger
from quorate.orchestrator.engine.core.start import Start
from quorate.orchestrator.engine.core.state import Phase, RunState
from quorate.schemas.decisions import Closed
from quorate.schemas.errors import QuorumError, RunFailed
from tests.support.simulation.audit import Audit, Violation, require
from tests.support.simulation.loop import SimulatedLoop
from tests.support.simulation.scenario import draw
from tests.support.simulation.start import scored_version_0
from tests.support.simulation.stragglers import check_contributions, check_wait
from tests.support.simulation.world import World

CRASH_RATES = {
    "between applying and performing": 0.002,
    "before logging": 0.02,
    "between logging and applying": 0.03,
    "while sending": 0.01,
    "before the commit": 0.06,
    "after the commit": 0.06,
}
REPLAY_RATE = 0.07
"""The share of the rounds' turns before which a second loop replays the stream, to be compared with the first."""

LONGER_FROM = 2000
"""From this seed on, schedules are twice as long and as troubled."""

PURITY_EVERY = 50
"""One in so many seeds also checks that `decide` changes nothing, which is slow."""

REPLAYED = [field.name for field in fields(RunState) if field.compare] + ["latest"]
TRACED_LINES = 80


class Crash(Exception):
    """The process of the loop is gone."""


class Schedule:
    def __init__(self, seed):
        self.seed = seed
        self.random = Random(seed)
        self.scenario = draw(self.random, scale=2 if seed >= LONGER_FROM else 1)
        self.world = World(self.scenario, self.random)
        self.audit = Audit(self.scenario, self.world)
        self.crashes_left = self.scenario.crashes
        if not self.scenario.has_start:
            self.world.commit = scored_version_0(self.scenario)
            self.audit.check_commit(self.world.commit)

    def run(self):
        """Returns how often the run was in which situation. Raises Violation, with the seed and the trace."""
        try:
            outcome = self._run_to_end()
        except Exception as error:
            raise Violation(f"seed {self.seed}: {error!r}\n{self.report(TRACED_LINES)}") from error
        self.audit.note(outcome)
        self.audit.reached.update([outcome, f"{outcome}: {self.scenario.kind}"])
        if self.scenario.must_finish:
            self.audit.reached["all sites return"] += 1
        return +self.audit.reached

    def report(self, lines=0):
        how = f"All of it: python -m tests.support.simulation.schedule {self.seed}"
        return "\n".join([str(self.scenario), *self.audit.trace_lines()[-lines:], *([how] if lines else [])])

    def _run_to_end(self):
        while True:
            try:
                if (state := self._run_loop()).phase is not Phase.START:
                    check_contributions(state, self.audit)
                    return "finished"
            except Crash:
                self.world.advance(self.world.now() + self.random.choice((0, 0, 1, 5, 50)))
            except (QuorumError, RunFailed) as error:
                self.audit.note(error.message)
                require(not self.scenario.must_finish, "the run fails, although all its sites return")
                return "failed"

    def _run_loop(self):
        loop = SimulatedLoop(self.world, self.audit, self._may_crash)
        while not isinstance(step := self._decide(loop.state), End):
            self.audit.check_step(step)
            if isinstance(step, Wait):
                check_wait(loop.state, step, self.audit)
            if isinstance(step, Wait) and step.cause is WaitCause.PAUSE:
                paused = loop.state.paused_for(self.world.now())
                require(not paused or paused - loop.state.removed, "the run pauses only for removed sites")
            if _takes_turn(loop.state) and self.random.random() < REPLAY_RATE:
                self._check_replay(loop.state)
            loop.follow(step)
        return loop.state

    def _may_crash(self, place):
        if self.crashes_left and self.random.random() < CRASH_RATES[place]:
            self.crashes_left -= 1
            self.audit.note(f"CRASH {place}")
            self.audit.reached[f"crash {place}"] += 1
            raise Crash

    def _decide(self, state):
        if self.seed % PURITY_EVERY:
            return decide(state, self.world.now())
        before = _snapshot(state)
        step = decide(state, self.world.now())
        require(_snapshot(state) == before, "decide has changed the state")
        self.audit.reached["purity checked"] += 1
        return step

    def _check_replay(self, lived):
        """A new loop counts the silence of sites and the pool anew, so it decides the same only if that agrees."""
        second = SimulatedLoop(self.world, Audit(self.scenario, self.world))
        second.follow(Replay())
        replayed = second.state
        for name in REPLAYED:
            ours = getattr(lived, name)
            theirs = getattr(replayed, name)
            if ours != theirs:
                raise Violation(f"a replay has another state.{name}: {theirs}, and not {ours}")
        require(replayed.refusals() == lived.refusals(), "a replay has other refusals")
        require(replayed.offline_sites() == lived.offline_sites(), "a replay has other offline sites")
        self.audit.reached["states compared"] += 1
        now = self.world.now()
        sees_same_sites = all(lived.status(site).name == replayed.status(site).name for site in lived.rules.sites)
        if sees_same_sites and (now < lived.pool_gone_at()) == (now < replayed.pool_gone_at()):
            turns = self._turn(replayed), self._turn(lived)
            require(turns[0] == turns[1], "a replay decides {}, and not {}".format(*turns))
            self.audit.reached["decisions compared"] += 1

    def _turn(self, state):
        step = rounds.take_turn(state, self.world.now())
        match step:
            case [Fail(error)]:
                return type(error)
            case [Closed() as closed]:  # answers of the same moment may be admitted in any order
                return closed.model_copy(update={"counted": sorted(closed.counted)})
        return step


def _takes_turn(state):
    """Whether the loop has read everything, and is in a round."""
    has_read_all = state.observation is not None and state.observation.is_drained
    return state.phase is Phase.ROUNDS and has_read_all and not state.has_last_version()


def _snapshot(value):
    """A copy of all that can change. The rest of a state is frozen."""
    if isinstance(value, RunState | Start | Ledger | TimerQueue):
        return _snapshot(vars(value))
    if isinstance(value, dict):
        return [(key, _snapshot(item)) for key, item in value.items()]
    return value.copy() if isinstance(value, list | set) else value


if __name__ == "__main__":
    schedule = Schedule(int(sys.argv[1]))
    try:
        schedule.run()
    except Violation as violation:
        print(schedule.report())
        raise violation.__cause__ from None
    print(schedule.report())
