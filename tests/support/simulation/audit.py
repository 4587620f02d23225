"""What must hold in every run. The audit keeps its own books, from the stream and the commits, across all crashes."""

from collections import Counter, defaultdict
from typing import NamedTuple

from quorate.orchestrator.engine.core import actions, facts
from quorate.orchestrator.engine.core.actions import Wait, WaitCause
from quorate.protection.choice import protection_of
from quorate.protection.steps.share import stamp
from quorate.schemas.decisions import Asked, Closed, DecisionHeader, Paused, Postponed, Refined, Resent
from quorate.schemas.run_records import home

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


class Origin(NamedTuple):
    """Who has made an update, and from which version and variant, as its worker says."""

    client: str
    base: int
    group: str

    @property
    def stamp(self):
        return stamp(self.base)


def origin(blob):
    client, base, group, _ = blob.key.split("/")
    return Origin(client, int(base), group)


class Audit:
    """It is also the journal of each loop. reached: how often the run was in which situation."""

    def __init__(self, scenario, clock):
        self.scenario = scenario
        self.kind = scenario.kind
        self.experiment = scenario.plan.experiment
        self.clock = clock
        self.reached = Counter()
        self.trace = []
        self.asked = Counter()  # clients, by version
        self.commit = None  # the last one
        self.first_version = 0
        self.first_sites = set()  # those of version 0
        self.closings = {}  # by group, until they are committed
        self.merges = defaultdict(list)  # by group: the versions that its rounds have made
        self.counted = set()  # the origins of all counted updates
        self.since_start = Counter()  # counted updates by client, since the training has started
        self.in_variant = Counter()  # the same, since the client has its present variant
        self.shares = set()  # the keys of those in a running sum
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
            require(decision.group not in self.closings, "a round is closed twice")
            self.closings[decision.group] = decision
            self.reached["refinements side by side"] += len(self.closings) > 1
        if isinstance(decision, Paused):
            is_named = decision.sites and all(f"{site} (" in decision.reason for site in decision.sites)
            require(is_named, f"a pause does not name its sites: {decision.reason}")
        if isinstance(decision, Refined):
            self.reached[f"refinement {decision.refused.code if decision.refused else 'done'}"] += 1
        if isinstance(decision, Postponed | Resent) and "merge" in decision.task_id:
            self.reached[f"merge sent again: {decision.reason.code}"] += 1
        elif isinstance(decision, Postponed | Resent) and self.kind == "pool":
            self.reached[f"pool's task sent again: {decision.reason.code}"] += 1

    def check_commit(self, commit, replaced=None):
        """replaced: as in `World`."""
        before, self.commit = self.commit, commit
        if commit.version == 0:
            self._note_first_sites(commit)
            return
        closed = self._closing_of(commit)
        if closed.starts_anew:
            self._start_anew(commit)
            return
        require(commit.version <= self.first_version + self.experiment.rounds.versions, "a version is too many")
        updates = [origin(update.update) for update in commit.counted]
        clients = [update.client for update in updates]
        self._check_updates(updates, closed.group, before)
        if len(before.models[before.version]) == 1:
            self._check_floor(clients, closed.version)
        self._check_members(clients)
        self._note_contributions(clients, before)
        if protection_of(self.experiment).limits.keeps_shares:
            self._check_shares(replaced)
        self.merges[closed.group].append(commit.version)

    def _closing_of(self, commit):
        counted = sorted((one.task_id, one.client) for one in commit.counted)
        groups = [group for group, closed in self.closings.items() if sorted(closed.counted) == counted]
        require(groups, "a version has other updates than its closing")
        return self.closings.pop(groups[0])

    def _note_first_sites(self, commit):
        self.first_sites = {site.site for site in commit.descriptions}
        if any(site.same_members for site in commit.descriptions):
            self.members = {client for site in commit.descriptions for client in site.clients}
        if self.experiment.rounds.restart:
            self.late_sites = set(self.experiment.sites) - self.first_sites

    def _start_anew(self, commit):
        self.reached["started anew"] += 1
        self.first_version = commit.version
        self.late_sites = ()
        self.since_start.clear()
        self.in_variant.clear()

    def _check_updates(self, updates, group, before):
        privacy = self.experiment.privacy
        require(updates, "a version has no update")
        for update in updates:
            client = update.client
            require(update not in self.counted, f"an update counts twice: {client} from version {update.base}")
            is_at_home = update.group == group == home(client, before.assignment, before.models[before.version])
            require(is_at_home, f"an update of {client} counts in another variant")
            lag = sum(version > update.base for version in self.merges[group])
            require(lag <= self.experiment.rounds.max_staleness, f"an update of {client} is too stale")
            self.counted.add(update)
            times = sum(earlier.client == client for earlier in self.counted)
            require(not privacy or times <= privacy.participations, f"{client} exceeds its privacy budget")

    def _check_floor(self, clients, version):
        """An unprotected round that could ask fewer owners than its floor closes when all of them have answered."""
        rounds = self.experiment.rounds
        floor = rounds.floor
        if self.experiment.privacy or self.experiment.secure_aggregation:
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

    def _note_contributions(self, clients, before):
        self.since_start.update(clients)
        self.in_variant.update(clients)
        for client, group in self.commit.assignment.items():
            if group != before.assignment.get(client):
                self.in_variant[client] = 0
                self.reached["owner moved"] += client in before.assignment
                self.reached["owner joined a variant"] += client not in before.assignment and bool(before.assignment)

    def _check_shares(self, replaced):
        """A running sum must hold exactly the shares that the commit lists, and so one of each owner."""
        commit = self.commit
        for update in commit.counted:
            if earlier := replaced.get(update.update.key):
                require(earlier.key in self.shares, f"{update.client} subtracts a share that is not in the sum")
                self.shares.remove(earlier.key)
                self.reached["share replaced"] += 1
            self.shares.add(update.update.key)
        self.reached["share stays"] += len(self.shares) > len(commit.counted)
        if not commit.table:
            self.reached["sum restarted"] += 1
            self.shares.clear()
        require(self.shares == {one.update.key for one in commit.table.values()}, "the sum holds other shares")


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
