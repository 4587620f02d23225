"""Checks a commit against the one before it, and against the events up to it.

Reads no store. The rules for the events themselves are in `quorate.orchestrator.audit.event_rules`.
"""

import math
from collections.abc import Iterator
from dataclasses import dataclass

from quorate.infra.state_store.stream import START, position
from quorate.orchestrator.audit.event_rules import History
from quorate.schemas.run_records import Accepted, Commit, LedgerEntry


@dataclass(frozen=True)
class CommitCheck:
    """A commit, the one before it, and the state of the run according to the events up to it."""

    before: Commit | None
    commit: Commit
    history: History

    def violations(self, number: int) -> Iterator[str]:
        """What is wrong with the commit. number: the version that it should have."""
        if self.commit.version != number or self.history.version != number:
            yield f"the commit here is of version {self.commit.version}, and the journal reaches {self.history.version}"
        yield from self._updates()
        yield from self._bookkeeping()
        yield from self._weights()
        yield from self._private()
        sums = self.history.sums
        if sums and sums.is_running and sums.shares != {client: a.base for client, a in self.commit.table.items()}:
            yield "the commit and the journal name different shares of the running sum"
        emptied = self.commit.cursor == START  # the stream was emptied and counts from its beginning
        if self.before is not None and not emptied and position(self.commit.cursor) < position(self.before.cursor):
            yield f"the cursor went back from {self.before.cursor} to {self.commit.cursor}"
        models = self.commit.models
        bases = {number, *(task.base for task in self.commit.open if task.kind != "describe")}
        if missing := sorted(bases - set(models)):
            yield f"the commit holds no model of version {missing[0]}, which is needed"

    def _updates(self) -> Iterator[str]:
        counted, waiting = _updates(self.commit.counted), _updates(self.commit.accepted)
        admitted = {key: (u.base, u.group, u.weight) for key, u in self.history.last.items()}
        pending = {key: (u.base, u.group, u.weight) for key, u in self.history.pending.items()}
        for (task, client), facts in sorted(counted.items()):
            if (before := admitted.get((task, client))) != facts:
                yield f"{client} in {task} is counted with {facts}, but was accepted with {before}"
        for task, client in sorted(set(admitted) - set(counted)):
            yield f"{client} in {task} was accepted, but is missing"
        if waiting != pending:
            differing = sorted(set(waiting) ^ set(pending)) or sorted(waiting)
            yield f"{differing[0][1]} in {differing[0][0]} is accepted in the commit or in the journal, not in both"

    def _bookkeeping(self) -> Iterator[str]:
        in_flight = {(task.task_id, c) for task in self.commit.open if task.kind == "train" for c in task.clients}
        if in_flight != self.history.in_flight:
            differing = sorted(in_flight ^ self.history.in_flight)[0]
            yield f"{differing[1]} in {differing[0]} is in flight in the commit or in the journal, not in both"
        if self.commit.seq != len(self.history.tasks):
            yield f"the commit counts {self.commit.seq} tasks, but {len(self.history.tasks)} were sent"
        if {lag: n for lag, n in self.commit.staleness.items() if n} != self.history.lags:
            yield "the staleness of the commit is not that of the counted updates"
        yield from ledger_differences(self.commit.ledger, self.history.ledger(), "the commit", "the journal")

    def _weights(self) -> Iterator[str]:
        before = self.before.ledger if self.before else {}
        moved = {c: entry.weight - before.get(c, LedgerEntry()).weight for c, entry in self.commit.ledger.items()}
        for client, change in sorted(moved.items()):
            entered = self.history.entered.get(client, 0.0)
            if not math.isclose(entered, change, rel_tol=1e-9, abs_tol=1e-9):
                yield f"{client} entered with weight {entered:g}, but its ledger changed by {change:g}"

    def _private(self) -> Iterator[str]:
        if self.commit.version == self.history.first_version:
            yield from (f"the private state of {client} has outlived the restart" for client in self.commit.private)
            return
        before = self.before.private if self.before else {}
        admitted = self.history.last | self.history.pending
        recent = {key for key, update in admitted.items() if update.at == self.commit.version - 1}
        new = [a for a in (*self.commit.counted, *self.commit.accepted) if (a.task_id, a.client) in recent]
        for client in sorted(set(before) | set(self.commit.private)):
            now, own = self.commit.private.get(client), [a for a in new if a.client == client]
            explained = now in [a.private for a in own] or client in self.history.voided
            if now != before.get(client) and not explained:
                yield f"the private state of {client} changed without an accepted update"
            if len(own) == 1 and own[0].base == self.commit.version - 1 and now != (own[0].private or now):
                yield f"the private state of {client} did not change with its accepted update"


def _updates(accepted: tuple[Accepted, ...]) -> dict[tuple[str, str], tuple[int, str, float]]:
    return {(a.task_id, a.client): (a.base, a.group, a.weight) for a in accepted}


def ledger_differences(
    one: dict[str, LedgerEntry], other: dict[str, LedgerEntry], here: str, there: str
) -> Iterator[str]:
    """Where two ledgers differ by more than rounding: weights may have been added up in another order."""
    for client in sorted(set(one) | set(other)):
        a, b = one.get(client, LedgerEntry()).model_dump(), other.get(client, LedgerEntry()).model_dump()
        for name in a:
            if not math.isclose(a[name], b[name], rel_tol=1e-9, abs_tol=1e-9):
                yield f"the ledger of {client} has {name} {a[name]:g} in {here}, but {b[name]:g} in {there}"
