"""The replay after a crash or with `--resume`: in which order the stream is read again, and which decisions still hold.

`Inbox.replay` takes in the entries after the last commit: a worker's message as if it had just arrived, and a decision
as if the loop had just made it. Nothing is sent until the end.

A worker's message may reach the stream between the loop's last read and its next decision. The loop handled it after
that decision, so a replay must too: each decision says which entry the loop had read last. A decision that no longer
fits the state, because the stream was emptied or holds garbage, is not applied.
"""

from collections import deque
from collections.abc import Callable, Iterator
from dataclasses import replace

from pydantic import ValidationError

from quorate.infra.state_store.stream import START, Entry, position
from quorate.orchestrator.engine.core import owners
from quorate.orchestrator.engine.core.state import RunState
from quorate.schemas.causes import Stop
from quorate.schemas.decisions import DECISION, Asked, Closed, Decision, Joined, Refined, Retried


def has_end(read: Callable[[str], list[Entry]], cursor: str) -> bool:
    """Whether a stream in a file still has all entries that a commit has read: it may be deleted, or cut by a power
    failure. read: returns the entries after a cursor."""
    entries = read(START)
    return position(entries[-1].id if entries else START) >= position(cursor)


def in_order_of_decisions(read: Callable[[str], list[Entry]], cursor: str) -> Iterator[Entry]:
    """The entries after a cursor: each decision right after the entries that the loop had read by then, the rest last.

    A decision holds the cursor of the loop that made it, and the time; the loop had read no later entries.
    read: returns the entries after a cursor.
    """
    unseen: deque[Entry] = deque()
    last = cursor
    while entries := read(last):
        for entry in entries:
            last = entry.id
            decision = _decision(entry)
            if decision is None:
                unseen.append(entry)
                continue
            seen = decision.seen if decision.seen is not None else entry.id
            at = entry.at if decision.at is None else min(entry.at, decision.at)
            while unseen and position(unseen[0].id) <= position(seen):
                early = unseen.popleft()
                cursor = early.id
                yield replace(early, at=min(early.at, at))
            cursor = max(cursor, seen, key=position)
            yield replace(entry, id=cursor, at=at)
    yield from unseen


def why_invalid(decision: Decision, state: RunState) -> str:
    """Why a decision made before the restart cannot be applied, although it is for the open version; else empty."""
    if isinstance(decision, Closed | Refined) and (decision.group in state.closing) != isinstance(decision, Refined):
        return f"{decision.kind}: {'a' if decision.group in state.closing else 'no'} round is being merged"
    evaluates = isinstance(decision, Asked) and any(task.kind != "train" for task in decision.tasks)
    if isinstance(decision, Asked | Closed | Retried) and not evaluates and decision.group not in state.rounds:
        return f"{decision.kind}: there is no variant {decision.group[:80]!r}"
    if isinstance(decision, Asked) and not evaluates and not _is_repeat(decision, state):
        asked = {client for task in decision.tasks for client in task.clients}
        if busy := sorted(asked - set(owners.free_clients(state, decision.group))):  # two loops wrote into one stream
            return f"asked: {busy[0]} is not free"
        if len(asked) > owners.free_slots(state):
            return "asked: more than may be in flight"
    return _why_not_closed(decision, state) if isinstance(decision, Closed) else ""


def has_joined_before(decision: Decision, state: RunState) -> bool:
    """Whether this repeats the decision on a late site. A stream whose answer was lost may hold an entry twice."""
    return isinstance(decision, Joined) and not state.awaits_description(decision.task_id)


def _is_repeat(decision: Asked, state: RunState) -> bool:
    return decision.batch < state.rounds[decision.group].batches


def _why_not_closed(decision: Closed, state: RunState) -> str:
    if state.deleted_behaviour:
        return f"closed: {Stop.CANNOT_RESUME.words(state.deleted_behaviour)}"
    has_planned_restart = state.restart and not state.first_version
    if decision.starts_anew and (state.rules.experiment.secure_aggregation or not has_planned_restart):
        return "closed: the run cannot start anew"
    # An emptied stream holds only the rest of a round, which then goes on as if it had not been closed.
    if gone := len(set(decision.counted) - set(state.accepted)):
        return f"closed: {gone} counted updates are gone"
    return ""


def _decision(entry: Entry) -> Decision | None:
    try:
        return DECISION.validate_json(entry.body) if entry.author == "decision" else None
    except ValidationError:
        return None
