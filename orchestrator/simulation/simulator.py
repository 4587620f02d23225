"""Simulated clients: when they are present, and when their answers are admitted, if ever.

All results depend only on seed, client, base version and time. In a single process the clock is virtual, so latency
takes no real time. With real workers, an answer is held back until `latency * time_scale` seconds after the asking, and
clients come and go at the same scale.
"""

from bisect import bisect_right
from collections.abc import Collection, Iterator
from dataclasses import dataclass, field
from math import inf, isinf
from random import Random

from quorate.infra.timer_queue import TimerQueue
from quorate.orchestrator.experiment.plan import Plan
from quorate.schemas.base import derive
from quorate.schemas.from_events.short_names import owner_id
from quorate.schemas.run_records import OpenTask


@dataclass
class _Seen:
    """The clients that were away at a moment, and the time until which each stays present or away."""

    at: float = -inf
    until: TimerQueue[float] = field(default_factory=lambda: TimerQueue(float))
    away: dict[str, float] = field(default_factory=dict)


@dataclass
class Simulator:
    """The latencies, dropouts and absences of one run.

    scale: seconds of the run's clock per simulated second. began: the time of version 0 on the run's clock.
    sets_times: the time of a task is simulated, and not that of its worker.
    """

    plan: Plan
    scale: float
    began: float = 0.0
    _changes: dict[str, "_Changes"] = field(default_factory=dict)
    _clients: Collection[str] = ()
    _seen: _Seen = field(default_factory=_Seen)
    sets_times: bool = field(default=False, kw_only=True)

    @classmethod
    def of(cls, plan: Plan, *, virtual: bool) -> "Simulator":
        """The simulator of a run on a virtual clock, or on the real one."""
        simulate = plan.experiment.simulate
        scale = 1.0 if virtual or simulate is None else simulate.time_scale
        return cls(plan, scale, sets_times=virtual or simulate is not None)

    def start_at(self, at: float, clients: Collection[str] = ()) -> None:
        """Set the time of version 0, at which presence starts, and the ids of all clients."""
        self.began, self._clients = at, clients
        self._changes.clear()
        self._seen = _Seen()

    def unknown(self, clients: Collection[str]) -> dict[str, list[str]]:
        """Names in the parameters of presence and latency that no client has, by plugin family."""
        named = {"presence": self.plan.presence.named, "latency": self.plan.latency.named}
        unknown = {
            family: sorted(name for name in names if owner_id(name, clients) not in clients)
            for family, names in named.items()
        }
        return {family: names for family, names in unknown.items() if names}

    def due(self, task: OpenTask, arrived: float) -> float:
        """When an answer that has arrived may be admitted. Only training is slowed down.

        A client that is away when the work is done answers when it comes back; infinity if it never does.
        """
        if task.kind != "train":
            return arrived
        if self.plan.experiment.simulate is None:
            return max(arrived, task.asked_at)
        slowest = max(self._seconds(client, task.base) for client in task.clients)
        share = task.portion.share if task.portion else 1.0
        done = max(arrived, task.asked_at + slowest * share * self.scale)
        if done > task.asked_at + self.plan.experiment.rounds.task_ttl_s:
            return done  # it is too late to count, so presence does not matter
        return max(self.back(client, done) for client in task.clients)

    def drops(self, task: OpenTask) -> bool:
        """Whether the answer never arrives."""
        simulate, seed = self.plan.experiment.simulate, self.plan.experiment.seed
        if simulate is None or task.kind != "train":
            return False
        lost = Random(derive(seed, "dropout", task.task_id)).random() < simulate.dropout
        return lost or isinf(self.due(task, task.asked_at))

    def back(self, client: str, at: float) -> float:
        """The first time from `at` on at which the client is present; infinity if it does not come back."""
        there, until = self._of(client).stays(at)
        return at if there else until

    def away(self, clients: Collection[str], at: float) -> dict[str, float]:
        """The clients that are away, with the time at which each comes back; infinity for never.

        clients: those of the last call, and perhaps more. Only those that came or left since then are looked at.
        """
        seen = self._seen = self._seen if at >= self._seen.at else _Seen()  # a clock may be set back
        seen.at = at
        new = set(clients) - seen.until.keys() if len(clients) != len(seen.until) else set[str]()
        for client in (*seen.until.due(at), *new):
            there, seen.until[client] = self._of(client).stays(at)
            seen.away[client] = seen.until[client]
            if there:
                del seen.away[client]
        return seen.away

    def _as_named(self, client: str, named: Collection[str]) -> str:
        """Return the client's short name if a plugin's parameters use that, and else its id."""
        short = client.removesuffix("-0")
        return short if client not in named and short in named and owner_id(short, self._clients) == client else client

    def _of(self, client: str) -> "_Changes":
        if client not in self._changes:
            random = Random(derive(self.plan.experiment.seed, "presence", client))
            moments = self.plan.presence.changes(self._as_named(client, self.plan.presence.named), random)
            self._changes[client] = _Changes(self.began + moment * self.scale for moment in moments)
        return self._changes[client]

    def _seconds(self, client: str, base: int) -> float:
        seed = self.plan.experiment.seed
        owner, task = Random(derive(seed, "speed", client)), Random(derive(seed, "latency", client, base))
        return float(self.plan.latency.seconds(self._as_named(client, self.plan.latency.named), base, owner, task))


class _Changes:
    """The times at which a client comes, leaves, comes again, ...; computed as far as needed."""

    def __init__(self, moments: Iterator[float]) -> None:
        self.known: list[float] = []
        self.more = moments

    def stays(self, at: float) -> tuple[bool, float]:
        """Whether the client is present, and until when that stays so."""
        while (not self.known or self.known[-1] <= at) and (following := next(self.more, None)) is not None:
            self.known.append(following)
        passed = bisect_right(self.known, at)
        return passed % 2 == 1, self.known[passed] if passed < len(self.known) else inf
