"""What must hold in every run. The audit keeps its own books, from the stream and the commits, across all crashes."""

from collections import Counter

from quorate.orchestrator.engine.core import actions, facts
from quorate.orchestrator.engine.core.actions import Wait, WaitCause
from quorate.schemas.decisions import Asked, Closed, DecisionHeader

MOST_STEPS_AT_ONCE = 200
LONGEST_RUN_S = 20_000
"""Far more than all pauses, deadlines and retries of a scenario together."""

ROUTINE = (facts.CursorMoved, facts.Heard, facts.Heartbeats, facts.HealthChecked, facts.Waiting, facts.Listened)
UNTRACED = (*ROUTINE, facts.Observed, facts.Released, facts.Arrived, actions.Admit, actions.Show, actions.Send)


class Violation(Exception):
    """The core has broken a rule."""


def require(holds, words):
    if not holds:
        raise Violation(words)


class Audit:
    """It is also the journal of each loop. reached: how often the run was in which situation."""

    def __init__(self, scenario, clock):
        self.kind = scenario.kind
        self.experiment = scenario.plan.experiment
        self.clock = clock
        self.reached = Counter()
        self.trace = []
        self.asked = Counter()  # clients, by version
        self.closings = {}  # by version
        self.counted = set()  # clients and the versions from which they have trained
        self.members = None  # of every sum
        self.late_sites = ()  # those that must not train the early model
        self._last_step_at = None
        self._steps_at_once = 0

    # --- the journal and the trace

    def record(self, event, at, version, client, **details):
        self.reached[event] += 1
        if event in ("ignored", "stopped", "rejected"):
            self.reached[f"{event}: {details['reason']}"] += 1

    def record_ignored(self, at, version, reason):
        raise Violation(f"a replay has dropped a decision: {reason.words}")

    def note(self, happening):
        self.trace.append((self.clock.now(), happening))

    def trace_lines(self):
        return [f"{at:8g}  {_in_short(one)}" for at, one in self.trace if not isinstance(one, UNTRACED)]

    # --- the checks

    def check_step(self, step):
        now = self.clock.now()
        self._steps_at_once = self._steps_at_once + 1 if now == self._last_step_at else 0
        self._last_step_at = now
        require(self._steps_at_once < MOST_STEPS_AT_ONCE, "the run spins, and no time passes")
        require(now < LONGEST_RUN_S, "the run never ends")
        if isinstance(step, Wait):
            self.note(step)
            require(isinstance(step.cause, WaitCause), "a wait has no cause")
            self.reached[f"wait: {step.cause.name}"] += 1

    def check_decision(self, decision):
        if isinstance(decision, Asked):
            self.asked[decision.version] += sum(len(task.clients) for task in decision.tasks if task.kind == "train")
        if isinstance(decision, Closed):
            require(decision.version not in self.closings, "a round is closed twice")
            self.closings[decision.version] = decision

    def check_commit(self, commit):
        if commit.version == 0:
            self._note_first_sites(commit)
            return
        closed = self.closings[commit.version - 1]
        is_as_decided = sorted(closed.counted) == sorted((one.task_id, one.client) for one in commit.counted)
        require(is_as_decided, "a version has other updates than its closing")
        if closed.starts_anew:
            self.reached["started anew"] += 1
            self.late_sites = ()
            return
        updates = [_origin(update) for update in commit.counted]
        clients = [client for client, _ in updates]
        self._check_updates(updates, closed.version)
        self._check_floor(clients, closed.version)
        self._check_members(clients)

    def _note_first_sites(self, commit):
        if any(site.same_members for site in commit.descriptions):
            self.members = {client for site in commit.descriptions for client in site.clients}
        if self.experiment.rounds.restart:
            self.late_sites = set(self.experiment.sites) - {site.site for site in commit.descriptions}

    def _check_updates(self, updates, version):
        privacy = self.experiment.privacy
        for client, base in updates:
            require((client, base) not in self.counted, f"an update counts twice: {client} from version {base}")
            require(version - base <= self.experiment.rounds.max_staleness, f"an update of {client} is too stale")
            self.counted.add((client, base))
            times = sum(earlier == client for earlier, _ in self.counted)
            require(not privacy or times <= privacy.participations, f"{client} exceeds its privacy budget")

    def _check_floor(self, clients, version):
        """An unprotected round that could ask fewer owners than its floor closes when all of them have answered."""
        rounds = self.experiment.rounds
        floor = rounds.floor
        if self.experiment.is_protected:
            require(len(set(clients)) == len(clients), "an owner is twice in a protected sum")
        elif rounds.refill == "at_close":
            floor = max(1, min(floor, self.asked[version]))
        require(len(clients) >= floor, f"a sum is below its floor: {clients}")

    def _check_members(self, clients):
        if self.kind == "same members":
            self.members = self.members or set(clients)
        require(self.members in (None, set(clients)), f"a sum has other members: {clients}")
        sites = {client.partition(".")[0] for client in clients}
        require(sites.isdisjoint(self.late_sites), "a late site trains the early model")


def _origin(update):
    """Who has made an update, and from which version, as its worker says."""
    client, base, _ = update.update.key.split("/")
    return client, int(base)


def _in_short(happening):
    match happening:
        case str():
            return happening
        case Wait():
            return f"wait for {happening.cause.name} until {happening.until:g}"
        case Asked() | facts.StageBegun():
            details = [task.task_id for task in happening.tasks]
        case DecisionHeader():
            details = happening.model_dump(exclude={"kind", "seen", "at", "description"})
        case facts.Loaded() | facts.Committed():
            details = f"version {happening.commit.version}"
        case facts.UpdateRejected():
            details = f"{happening.task.task_id}: {happening.rejection.reason}"
        case facts.Setback():
            details = f"{happening.task_id}: {happening.reason.words}"
        case _:
            details = happening.task.task_id if hasattr(happening, "task") else ""
    return f"{type(happening).__name__} {details}"
