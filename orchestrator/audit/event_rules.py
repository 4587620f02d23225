"""Replays the events of a run and checks them against the rules of the engine.

Shares no code with the engine, whose work it checks. Reads no store: `audit.auditor` does that.
"""

import math
from bisect import bisect_right
from collections import Counter, defaultdict
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from pydantic import ValidationError

from quorate.orchestrator.audit.sum_rules import MaskedSums
from quorate.schemas.causes import Stop
from quorate.schemas.events import ClosedEvent, DeferredEvent
from quorate.schemas.experiment import Experiment
from quorate.schemas.messages import ALL
from quorate.schemas.privacy import Privacy, PrivacySpent
from quorate.schemas.rounds import Rounds, contraction
from quorate.schemas.run_records import Event, LedgerEntry

Key = tuple[str, str]
"""An update that was asked for: task id and client."""


def same_weights(one: Mapping[str, float], other: Mapping[str, float]) -> bool:
    """Whether the weights are equal but for rounding: they may have been added up in another order."""
    return set(one) == set(other) and all(math.isclose(one[c], other[c], rel_tol=1e-9) for c in one)


@dataclass(frozen=True)
class Update:
    """An admitted update. at: the version that was current when it was admitted. replaces: see `sum_rules`."""

    base: int
    group: str
    weight: float
    at: int
    replaces: bool = False


@dataclass
class History:
    """The state of a run according to its events, and `violations`: one sentence per broken rule.

    fates: what became of each update. numbers: how often, by client. weights: what entered versions, by client.
    in_flight: updates asked for, and neither answered nor given up. pending: admitted and not counted yet.
    last: the updates in the last version; entered: their weights, by client. counted: the version in which an update
    of (client, base, group) counts. postponed: pending updates that the round now closing does not count.
    voided: clients whose update in this round became void because a merge ended their group.
    refusing: sites that do not take part. changes: how far each version has moved the model, since the first one.
    stop: the code with which the run has stopped at this version.
    deferred: how the run has started early. first_version: the one from which the training has started anew.

    By group, tried: clients asked since its round was opened or retried; merges: versions at which its model changed.
    """

    spec: Rounds = field(default_factory=Rounds)
    privacy: Privacy | None = None
    may_stop: bool = False
    violations: list[str] = field(default_factory=list)
    version: int = 0
    begun: bool = False
    end: Event | None = None
    clients: set[str] = field(default_factory=set)
    held_out: set[str] = field(default_factory=set)
    refusing: set[str] = field(default_factory=set)
    bases: dict[Key, int] = field(default_factory=dict)
    fates: dict[Key, str] = field(default_factory=dict)
    numbers: dict[str, Counter[str]] = field(default_factory=lambda: defaultdict(Counter))
    weights: dict[str, float] = field(default_factory=lambda: defaultdict(float))
    tasks: set[str] = field(default_factory=set)
    in_flight: set[Key] = field(default_factory=set)
    answered: set[str] = field(default_factory=set)
    tried: dict[str, set[str]] = field(default_factory=lambda: defaultdict(set))
    asked: Counter[str] = field(default_factory=Counter)
    retries: Counter[str] = field(default_factory=Counter)
    pending: dict[Key, Update] = field(default_factory=dict)
    postponed: set[Key] = field(default_factory=set)
    voided: set[str] = field(default_factory=set)
    last: dict[Key, Update] = field(default_factory=dict)
    counted: dict[tuple[str, int, str], int] = field(default_factory=dict)
    admitted: set[tuple[str, int, str]] = field(default_factory=set)
    merges: dict[str, list[int]] = field(default_factory=lambda: defaultdict(list))
    lags: Counter[int] = field(default_factory=Counter)
    entered: dict[str, float] = field(default_factory=dict)
    offline: set[str] = field(default_factory=set)
    is_protected: bool = False
    changes: list[float] = field(default_factory=list)
    sums: MaskedSums | None = None
    deferred: DeferredEvent | None = None
    first_version: int = 0
    stop: str = ""

    def add(self, event: Event) -> None:
        """Check the next event and apply it."""
        if self.end is not None or self.begun == (event.event == "started"):
            self.report(f"`{event.event}` is out of place: `started` comes first, `finished` last")
        self.begun = True
        try:
            if rule := _RULES.get(event.event):
                rule(self, event)
        except (KeyError, TypeError, ValueError, AttributeError, ValidationError) as e:
            self.report(f"`{event.event}` cannot be read: {type(e).__name__} {e}"[:200])

    def report(self, violation: str) -> None:
        """Record a broken rule."""
        self.violations.append(f"version {self.version}: {violation}")

    def ledger(self) -> dict[str, LedgerEntry]:
        """The ledger of each client."""
        return {c: LedgerEntry(**n, weight=self.weights[c]) for c, n in sorted(self.numbers.items())}

    def lag(self, update: Update, at: int) -> int:
        """How often the model of the update's group has changed after its base, up to version `at`."""
        merges = self.merges[update.group]
        return bisect_right(merges, at) - bisect_right(merges, update.base)

    # --- one method per kind of event

    def _started(self, event: Event) -> None:
        experiment = Experiment.from_stored(event.facts["experiment"])
        self.spec, self.privacy = experiment.rounds, experiment.privacy
        self.may_stop = bool(experiment.evaluate.patience or experiment.privacy)
        self.is_protected = bool(experiment.privacy or experiment.secure_aggregation)
        if experiment.secure_aggregation:
            self.sums = MaskedSums(self.spec.floor, experiment.secure_aggregation.running_sum)

    def _extended(self, event: Event) -> None:
        versions, rounds = int(event.facts["versions"]), event.facts.get("rounds", {})
        if versions < self.spec.versions or (versions == self.spec.versions and not rounds):
            self.report(f"the run got {versions} versions, but had {self.spec.versions}")
        for key in sorted(key for key, value in dict(rounds).items() if value < getattr(self.spec, key)):
            if key != "floor" or self.is_protected:
                self.report(f"rounds.{key} was lowered")
        self.spec = self.spec.model_copy(update={"versions": versions, **rounds})

    def _refused(self, event: Event) -> None:
        self.refusing.add(event.facts["site"])

    def _invited(self, event: Event) -> None:
        self.refusing -= set(event.facts["sites"])

    def _described(self, event: Event) -> None:
        self.clients |= set(event.facts["clients"])
        self.held_out |= set(event.facts["held_out"])
        self.refusing.discard(event.facts.get("site", ""))
        if self.sums and event.facts.get("same_members"):
            self.sums.has_same_members = True

    def _deferred(self, event: Event) -> None:
        self.deferred = DeferredEvent.model_validate(event.facts)

    def _asked(self, event: Event) -> None:
        key, base = _key(event), int(event.facts["base"])
        task, client = key
        group = event.facts.get("group", ALL)
        if key in self.fates:
            self.report(f"{client} was asked twice for {task}")
        if client in self.held_out or client not in self.clients:
            self.report(f"{client} was asked to train, but is {'held out' if client in self.held_out else 'unknown'}")
        if client in self.refusing:
            self.report(f"{client} was asked to train, but has refused")
        busy = any(c == client for _, c in self.in_flight)
        if busy or client in self.tried[group] or (client, base, group) in self.admitted:
            self.report(f"{client} was asked for {task}, but was not free")
        if base != max(self.merges[group], default=0) or event.version != self.version:
            self.report(f"{client} was asked for {task} from version {base}, not from the current one")
        self.bases[key] = base
        self._set_fate(key, "asked")
        self.tasks.add(task)
        self.in_flight.add(key)
        self.tried[group].add(client)
        self.asked[group] += 1
        if len(self.in_flight) > self.spec.in_flight + self._without_slot():
            self.report(f"{len(self.in_flight)} owners were in flight with {task}; the limit is {self.spec.in_flight}")

    def _without_slot(self) -> int:
        """The clients in flight at offline sites. A client is named after its site."""
        prefixes = tuple(f"{site}." for site in self.offline)
        return sum(f"{client}.".startswith(prefixes) for _, client in self.in_flight) if prefixes else 0

    def _offline(self, event: Event) -> None:
        self.offline.add(event.facts["site"])

    def _online(self, event: Event) -> None:
        self.offline.discard(event.facts["site"])

    def _answered(self, event: Event) -> None:
        if event.facts.get("kind") != "train":  # the rules do not cover the start and evaluations
            return
        task = event.facts["task"]
        if task in self.answered or task not in self.tasks:
            self.report(f"an answer to {task} was accepted, but the task was answered already or never sent")
        self.in_flight = {key for key in self.in_flight if key[0] != task}
        self.answered.add(task)

    def _admitted(self, event: Event) -> None:
        key = _key(event)
        if "weight" not in event.facts:
            self._postponed(key)
            return
        base = int(event.facts["base"])
        replaces = bool(event.facts.get("metrics", {}).get("replaces_share"))
        update = Update(base, event.facts.get("group", ALL), float(event.facts["weight"]), self.version, replaces)
        lag = self.lag(update, self.version)
        self._becomes(key, event.event)
        if self.bases.get(key) != base or event.event != ("late" if lag else "accepted"):
            self.report(f"{key[1]} in {key[0]} was {event.event} with base {base}")
        if event.facts["lag"] != lag or lag > self.spec.max_staleness:
            self.report(f"{key[1]} in {key[0]} was {event.event} with lag {event.facts['lag']}: its lag is {lag}, "
                       f"at most {self.spec.max_staleness} is allowed")  # fmt: skip
        if key[0] not in self.answered:
            self.report(f"{key[1]} was {event.event} in {key[0]}, which was never answered")
        if (key[1], base, update.group) in self.admitted:
            self.report(f"{key[1]} was {event.event} a second time for base {base}")
        self.admitted.add((key[1], base, update.group))
        self.pending[key] = update

    def _postponed(self, key: Key) -> None:
        if key not in self.pending:
            self.report(f"{key[1]} in {key[0]} was postponed without having been accepted")
        elif self.fates.get(key) in ("accepted", "late"):
            self._set_fate(key, "late")
        self.postponed.add(key)

    def _rejected(self, event: Event) -> None:
        key = _key(event)
        voiding = ("moved", "first update", "earlier stage", "sum restarted", "started anew")
        if event.facts["cause"] in voiding and (update := self.pending.pop(key, None)):
            self._set_fate(key, "rejected")  # accepted, but its group, its stage or the running sum has ended
            self.voided |= {key[1]} if update.at == self.version - 1 else set()
        elif key in self.fates or key[0] not in self.tasks:  # a client that the task did not ask has no effect
            self._becomes(key, "rejected")

    def _lost(self, event: Event) -> None:
        key = _key(event)
        self._becomes(key, "lost")
        self.in_flight.discard(key)

    def _becomes(self, key: Key, fate: str) -> None:
        before = self.fates.get(key, "never asked")
        if before not in ("asked", "lost"):
            self.report(f"{key[1]} was {fate} in {key[0]}, in which it was {before} before")
        if key in self.fates:
            self._set_fate(key, fate)

    def _set_fate(self, key: Key, fate: str) -> None:
        numbers = self.numbers[key[1]]
        if self.fates.get(key, "asked") != "asked":
            numbers[self.fates[key]] -= 1
        numbers[fate] += 1
        self.fates[key] = fate

    def _retried(self, event: Event) -> None:
        group = event.facts.get("group", ALL)
        self.retries[group] += 1
        self.tried[group].clear()
        if self.retries[group] > self.spec.retries:
            self.report(f"replacements were asked {self.retries[group]} times; the limit is {self.spec.retries}")

    def _closed(self, event: Event) -> None:
        group = event.facts.get("group", ALL)
        self.last = {k: u for k, u in self.pending.items() if u.group == group and k not in self.postponed}
        self.pending = {k: u for k, u in self.pending.items() if k not in self.last}
        if event.version != self.version + 1:
            self.report(f"the next commit has version {event.version}")
        self._count(event, group)
        if event.facts.get("starts_anew"):
            self._start_anew(event)
        elif self.sums:
            replacing = {client for (_, client), update in self.last.items() if update.replaces}
            for violation in self.sums.add(ClosedEvent.model_validate(event.facts), replacing):
                self.report(violation)
        if self.privacy:
            self._check_budget(self.privacy, PrivacySpent.model_validate(event.facts["privacy"]))
        for changed in event.facts.get("changed", [group]):
            self.merges[changed].append(event.version)
        self.version = event.version
        self.changes = [] if (change := event.facts.get("change")) is None else [*self.changes, change]
        for of in (self.asked, self.retries, self.tried):
            of.pop(group, None)
        self.stop = ""
        self.postponed.clear()
        self.voided.clear()

    def _start_anew(self, event: Event) -> None:
        early = self.deferred or DeferredEvent()
        if self.first_version or not early.restarts or self.last:
            self.report("the training started anew with updates, or although no restart was pending")
        if self.sums and self.sums.has_constants and not early.uses_half:
            self.report("the training started anew, although the first sum of constants held all images")
        self.first_version = event.version
        self.sums = self.sums and self.sums.anew(event.version)

    def _count(self, event: Event, group: str) -> None:
        lags, weights, number = Counter[int](), defaultdict[str, float](float), event.version
        replaced = self._replaced(event)
        for (task, client), update in self.last.items():
            lag = self.lag(update, number - 1)
            if (client, update.base, group) in self.counted or lag > self.spec.max_staleness:
                self.report(f"{client} in {task} counts in version {number}, again or too late (base {update.base})")
            self.counted[client, update.base, group] = number
            if update.base < self.first_version:
                self.report(f"{client} in {task} counts in version {number}, but belongs to the early model")
            lags[lag] += 1
            if (client, update.base) not in replaced:
                weights[client] += update.weight * self.spec.staleness.of(lag)
        updates = sorted((client, update.base) for (_, client), update in self.last.items())
        if (counted := event.facts["counted"], sorted(map(tuple, event.facts["updates"]))) != (len(updates), updates):
            self.report(f"version {number} counts {counted} updates, not the {len(updates)} accepted ones")
        if not same_weights(event.facts["weights"], weights):
            self.report(f"the weights in version {number} are not those of the accepted updates and their discounts")
        if {int(lag): n for lag, n in event.facts["lags"].items()} != lags:
            self.report(f"the lags in version {number} are not those of its updates")
        floor = 0 if event.facts.get("starts_anew") else max(1, min(self.spec.floor, self.asked[group]))
        if len(self.last) < floor and set(self.merges) <= {ALL}:
            self.report(f"version {number} counts {len(self.last)} updates, but the floor is {self.spec.floor}")
        self.lags += lags
        self.entered = dict(weights)
        for client, weight in weights.items():
            self.weights[client] += weight

    def _check_budget(self, budget: Privacy, spent: PrivacySpent) -> None:
        most = max(Counter(client for client, *_ in self.counted).values())
        if not most <= spent.participations <= budget.participations or spent.epsilon > budget.epsilon:
            self.report(f"an owner has counted {most} times, which the stated privacy budget does not cover")
        if len({client for _, client in self.last}) < len(self.last):
            self.report("an owner counts twice in one private sum")

    def _replaced(self, event: Event) -> set[tuple[str, int]]:
        """(client, base) of updates that count without weight, because a newer one of the same client counts too."""
        replaced = set(map(tuple, event.facts.get("replaced", [])))
        newest = {client: u.base for (_, client), u in sorted(self.last.items(), key=lambda item: item[1].base)}
        for client, base in sorted(replaced):
            if base >= newest.get(client, 0):
                self.report(f"{client} with base {base} is replaced in version {event.version}, but by no newer update")
        return replaced

    def _has_settled(self) -> bool:
        """After a late update, the change that another version is expected to bring may count instead."""
        share = contraction(self.changes) if any(self.lags) else 1.0
        return bool(self.changes) and share * self.changes[-1] < (self.spec.tolerance or 0)

    def _stopped(self, event: Event) -> None:
        self.stop = event.facts["cause"]

    def _may_stop_for(self, cause: str) -> bool:
        """Whether the run may finish early with this code. For one of a mode, it must have stopped at this version."""
        match cause:
            case "" | Stop.ON_HOLD:
                return False
            case Stop.SETTLED:
                return self.may_stop or self._has_settled()
            case Stop.NO_IMPROVEMENT | Stop.BUDGETS_SPENT | Stop.TOO_FEW_WITH_BUDGET:
                return self.may_stop
            case Stop.ON_REQUEST | Stop.MEMBER_GONE:  # some stored journals lack their `stopped`
                return True
        return cause == self.stop

    def _finished(self, event: Event) -> None:
        self.end = event
        if event.version != self.version:
            self.report(f"the run ended at version {event.version}")
        status, reason = event.facts["status"], event.facts["reason"]
        if status not in ("finished", "failed", "cancelled") or (status != "finished" and not reason):
            self.report(f"the run ended with status {status!r} and reason {reason!r}")
        has_stopped = self._may_stop_for(event.facts.get("cause", ""))
        last = self.first_version + self.spec.versions
        if status == "finished" and self.tasks and self.version != last and not has_stopped:
            self.report(f"the run finished at version {self.version} of {last}")


def _key(event: Event) -> Key:
    if event.client is None:
        raise ValueError("no owner")
    return event.facts["task"], event.client


_RULES: dict[str, Callable[[History, Event], None]] = {
    "started": History._started, "extended": History._extended, "refused": History._refused,
    "invited": History._invited, "offline": History._offline, "online": History._online,
    "described": History._described, "joined": History._described, "asked": History._asked,
    "answered": History._answered, "accepted": History._admitted, "late": History._admitted,
    "rejected": History._rejected, "lost": History._lost, "retried": History._retried, "closed": History._closed,
    "deferred": History._deferred, "stopped": History._stopped, "finished": History._finished,
}  # fmt: skip
