"""What all effects of a run share, and what the loop asks of them."""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any, Self

from quorate.infra.clock import Clock, VirtualClock
from quorate.infra.runtime import Runtime
from quorate.learning.method import State
from quorate.orchestrator.engine.core.actions import Action
from quorate.orchestrator.engine.core.rules import Rules
from quorate.orchestrator.engine.core.start import Start
from quorate.orchestrator.engine.core.state import Phase, RunState
from quorate.orchestrator.engine.effects.comparisons import earlier_models
from quorate.orchestrator.engine.effects.liveness import LivenessMonitor
from quorate.orchestrator.engine.effects.run_rules import rules_of
from quorate.orchestrator.engine.modes import Setup, load_modes
from quorate.orchestrator.experiment.plan import Plan
from quorate.orchestrator.simulation.simulator import Simulator
from quorate.orchestrator.storage.cleanup import Garbage
from quorate.orchestrator.storage.commits import Commits
from quorate.orchestrator.storage.journal import Journal
from quorate.orchestrator.storage.lease import Lease
from quorate.schemas.messages import ALL, Manifest, TaskFailure
from quorate.schemas.run_records import OpenTask, Round


@dataclass(eq=False)
class Context:
    """The stores, the plugins and the state of a run. model: the tensors of the current version."""

    plan: Plan
    runtime: Runtime
    commits: Commits
    lease: Lease
    journal: Journal
    simulator: Simulator
    liveness: LivenessMonitor
    state: RunState
    model: State = field(default_factory=lambda: State({}))
    garbage: Garbage = field(default_factory=Garbage)

    @classmethod
    def create(cls, plan: Plan, runtime: Runtime, commits: Commits, lease: Lease, journal: Journal) -> Self:
        """Return a context with an empty state and no modes. It reads no store."""
        is_instant = isinstance(runtime.bus.clock, VirtualClock)
        simulator = Simulator.of(plan, virtual=is_instant)
        liveness = LivenessMonitor(commits.run, runtime.state, runtime.bus, simulator)
        state = RunState(rules_of(plan, commits.run, simulator, is_instant=is_instant))
        return cls(plan, runtime, commits, lease, journal, simulator, liveness, state)

    def for_start(self) -> Self:
        """Return a new context, whose state is that of a run without a commit. Raises BlobError."""
        rounds = {ALL: Round(since=self.clock.now())}
        return replace(self, state=RunState(self.rules_for_start(), Phase.START, Start(), rounds=rounds))

    def rules_for_start(self) -> Rules:
        """Return the rules of the present plan, which the sites' answers may have changed."""
        rules = rules_of(self.plan, self.run, self.simulator, is_instant=self.state.rules.is_instant)
        return replace(rules, modes=load_modes(Setup(self.plan)))

    def for_rounds(self, plan: Plan) -> Self:
        """Return a new context, whose state is ready to load a commit. Raises BlobError."""
        context = self.create(plan, self.runtime, self.commits, self.lease, self.journal)
        modes = load_modes(Setup(plan))
        rules = replace(context.state.rules, modes=modes, earlier_models=earlier_models(plan, self.commits))
        return replace(context, state=RunState(rules))

    @property
    def run(self) -> str:
        """The name of the run."""
        return self.commits.run

    @property
    def clock(self) -> Clock:
        """The run's clock."""
        return self.runtime.bus.clock

    def warn(self, reason: str, at: float | None = None) -> None:
        """Record a warning, by default with the present time."""
        self.journal.record("warned", self.clock.now() if at is None else at, self.state.version, reason=reason)

    def note(self, text: str) -> None:
        """Record a note."""
        self.journal.record("noted", self.clock.now(), self.state.version, text=text)


Handler = Callable[[Any], Iterable[Action] | None]


class Effects:
    """What the start, or the rounds, do with actions and answers. handlers: by the type of an action."""

    handlers: Mapping[type, Handler]

    def perform(self, action: Action) -> Iterable[Action]:
        """Do what an action needs once it is applied, and yield what comes of it."""
        handler = self.handlers.get(type(action))
        return (handler(action) or ()) if handler else ()

    def receive(self, manifest: Manifest, at: float) -> Iterable[Action]:
        """Yield what the answer to a task means."""
        return ()

    def fail(self, task: OpenTask, failure: TaskFailure, at: float) -> Iterable[Action]:
        """Yield what it means that a worker cannot do a task at all."""
        return ()

    def hear_early(self, manifest: Manifest) -> None:
        """Take the scores that a worker sends ahead of its answer."""
