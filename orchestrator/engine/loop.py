"""The loop of a run. It reads, applies, decides, logs and performs, from the first task to the last scores.

It runs in one thread, and one loop at a time holds the lease of a run (`storage.lease`). After a crash it loads the
last commit, and replays the stream after it through the same code.
"""

from collections.abc import Callable, Iterable
from contextlib import nullcontext

from quorate.infra.queues.bus import LocalBus
from quorate.infra.queues.early_scores import early_scores_to
from quorate.infra.runtime import Runtime
from quorate.orchestrator.engine.core.actions import Action, End, Fail, Read, Replay, Step, Wait
from quorate.orchestrator.engine.core.apply import apply
from quorate.orchestrator.engine.core.decide import decide, react
from quorate.orchestrator.engine.core.state import Phase, RunState
from quorate.orchestrator.engine.effects import awaited_clients
from quorate.orchestrator.engine.effects.context import Context, Effects
from quorate.orchestrator.engine.effects.inbox import Inbox
from quorate.orchestrator.engine.effects.rounds import RoundEffects
from quorate.orchestrator.engine.effects.startup import Startup
from quorate.orchestrator.experiment.plan import Plan
from quorate.orchestrator.storage.commits import Commits
from quorate.orchestrator.storage.journal import Journal
from quorate.orchestrator.storage.lease import Lease
from quorate.schemas.decisions import Decision, DecisionHeader
from quorate.schemas.errors import BlobExists, BlobMissing
from quorate.schemas.run_records import Commit, Event


class Loop:
    """One run. Call `start` if it has no commit, and then `load` and `run_to_end`."""

    def __init__(
        self, plan: Plan, runtime: Runtime, commits: Commits, lease: Lease, watch: Callable[[Event], None]
    ) -> None:
        self.plan = plan
        self.journal = Journal(watch)
        self.context = Context.create(plan, runtime, commits, lease, self.journal)
        self.rounds: RoundEffects | None = None

    @property
    def state(self) -> RunState:
        """All that the run knows. `start` and `load` each begin a new one."""
        return self.context.state

    def start(self, code_version: str, since: float | None = None) -> Commit:
        """Make and commit version 0. since: Unix seconds of an earlier attempt. Raises RunFailed."""
        self.context = self.context.for_start()
        startup = Startup(self.context, code_version, since)
        self._use(startup)
        while self.step():
            pass
        return self.state.commit

    def load(self, commit: Commit, *, invite_again: bool = False) -> None:
        """Go on from a commit. invite_again: also ask the sites that have refused."""
        self.journal.events.clear()
        self.context = self.context.for_rounds(self.plan.among(commit.descriptions))
        rounds = RoundEffects(self.context)
        self._use(rounds)
        self._act(rounds.load(commit, invites_again=invite_again))
        self.rounds = rounds

    def run_to_end(self) -> None:
        """Run until the last version. Raises QuorumError, LeaseLost, Cancelled, and what stores and bus raise."""
        is_local = isinstance(self.context.runtime.bus, LocalBus)
        early_scores = early_scores_to(lambda scores: self.effects.hear_early(scores)) if is_local else nullcontext()  # noqa: PLW0108
        with early_scores, awaited_clients.showing_key_holder(lambda: self.context):
            while self.step():
                pass

    def step(self) -> bool:
        """Decide once, and do what that says. Returns False if nothing is left to do."""
        step = decide(self.state, self.context.clock.now())
        try:
            self.follow(step)
        except BlobExists, BlobMissing:
            if not self._adopt_newer_commit():
                raise
        return not isinstance(step, End)

    def follow(self, step: Step) -> None:
        """Listen or act, as `decide` has said."""
        match step:
            case Wait():
                self._read(self.inbox.wait(step))
            case Read():
                self._read(self.inbox.drain())
            case Replay():
                self._act(self.inbox.replay())
            case End():
                pass
            case _:
                self._act(step)

    def _read(self, news: Iterable[Action]) -> None:
        """Take in one piece of news after another, and react to each at once, so that a replay finds the same order."""
        for fact in news:
            self._act([fact])
            while reactions := react(self.state, self.context.clock.now()):
                self._act(reactions)

    def _act(self, actions: Iterable[Action]) -> None:
        """Log, apply and perform each action. Effects yield facts as they go, which are handled in the same way."""
        for planned in actions:
            if isinstance(planned, Fail):
                raise planned.error
            action = self._log(planned) if isinstance(planned, DecisionHeader) else planned
            for entry in apply(self.state, action):
                self.journal.record(entry.event, entry.at, entry.version, entry.client, **entry.facts)
            self._act(self.effects.perform(action))
            for mode in self.state.rules.modes:
                self._act(mode.after(self.state, action))

    def _log(self, decision: Decision) -> Decision:
        """Write a decision into the stream, with what was known when it was made. The start has nothing to replay."""
        if self.state.phase is Phase.REPLAY:
            return decision
        made = decision.model_copy(update={"seen": self.state.cursor, "at": self.context.clock.now()})
        if self.state.phase is not Phase.START:
            self.context.runtime.stream.append(self.context.run, "decision", made.model_dump_json())
        return made

    def _use(self, effects: Effects) -> None:
        self.effects = effects
        self.inbox = Inbox(self.context, effects)

    def _adopt_newer_commit(self) -> bool:
        """If another loop has committed, load its last commit. Raises LeaseLost."""
        last = None if self.state.start else self.context.commits.last()
        if last is None or last.version <= self.state.commit.version:
            return False
        is_whole = self.context.lease.renew(last.version)
        self.load(last)
        if not is_whole:
            self._act([self.context.liveness.start_over(self.state)])
        return True
