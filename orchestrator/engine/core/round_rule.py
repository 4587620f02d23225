"""The round rule (docs/rounds.md): when a round closes, waits or is retried. Pure functions of numbers.

Without a grace period, k of n would always drop the slowest clients, which are often the largest. With `at_arrival`,
the mean staleness approaches (in_flight - 1) / quorum.
"""

from dataclasses import dataclass
from math import inf

from quorate.schemas.rounds import COUNTS, Rounds


@dataclass(frozen=True)
class Progress:
    """How far a round is. Times in seconds of the run's clock.

    accepted: updates that count so far, late ones from earlier rounds included. accepted_at: when each was admitted,
    ascending.
    asked: clients asked since this version opened. in_flight: clients whose answer would still be admitted.
    opened_at: when this version opened, or was last retried. next_expiry: when the next task in flight expires.
    next_return: when the next absent client that could be asked comes back; infinity if there is none.
    clients_needed: how many more clients the aggregator needs, however many updates there are.
    offline: those of the clients in flight whose sites are offline. overdue: the others that have missed a round.
    awaited_until: until when one of `stragglers.required_owners` keeps the round open; None if none does.
    fresh_at: when the first update was admitted that is not late; infinity if there is none.
    """

    accepted_at: tuple[float, ...]
    asked: int
    in_flight: int
    opened_at: float
    next_expiry: float = inf
    next_return: float = inf
    clients_needed: int = 0
    offline: int = 0
    awaited_until: float | None = None
    overdue: int = 0
    fresh_at: float = -inf

    @property
    def accepted(self) -> int:
        """Updates that count so far."""
        return len(self.accepted_at)

    def reaches(self, updates: int) -> bool:
        """Whether the round has so many updates, and has them from enough clients."""
        return self.accepted >= updates and not self.clients_needed


@dataclass(frozen=True)
class Wait:
    """Nothing can change before `until`, except by an arrival."""

    until: float


@dataclass(frozen=True)
class Close:
    """Commit what is accepted."""


@dataclass(frozen=True)
class Retry:
    """Too few updates: keep what is accepted and ask other clients."""


Verdict = Wait | Close | Retry


def needed(spec: Rounds, asked: int) -> int:
    """Updates that close the round: the quorum, or fewer if fewer could be asked."""
    return spec.quorum if spec.refill == "at_arrival" else max(1, min(spec.quorum, asked))


def quorum_at(spec: Rounds, progress: Progress) -> float | None:
    """When the quorum was reached, or None."""
    enough = needed(spec, progress.asked)
    if not progress.reaches(enough):
        return None
    return max(progress.opened_at, progress.accepted_at[enough - 1])


def grace_end_at(spec: Rounds, progress: Progress, reached: float) -> float:
    """When the grace period is over. reached: when the round had enough updates."""
    if not _has_long_grace(spec, progress):
        return reached + spec.grace_s
    reached = max(reached, progress.fresh_at)  # a late update does not show how long a task takes
    return reached + spec.grace_after(reached - progress.opened_at)


def deadline_at(spec: Rounds, progress: Progress) -> float:
    """When the round does without its quorum. With `grace_factor`, the floor gets a whole grace period first."""
    deadline = progress.opened_at + spec.deadline_s
    if not _has_long_grace(spec, progress) or not progress.reaches(spec.floor):
        return deadline
    return max(deadline, grace_end_at(spec, progress, progress.accepted_at[spec.floor - 1]))


def _has_long_grace(spec: Rounds, progress: Progress) -> bool:
    return bool(spec.grace_factor) and progress.in_flight > progress.offline + progress.overdue


def decide(spec: Rounds, progress: Progress, now: float) -> Verdict:
    """What to do now. The first rule that applies decides.

    1. Wait for the required owners.
    2. With the quorum, close when the grace is over or all online clients have answered; with `at_arrival`, at once.
    3. With the floor, close at the deadline, or when all online clients have answered.
    4. Retry at the deadline, or when nobody can answer any more.
    5. Wait.
    """
    if progress.awaited_until is not None:
        return Wait(min(progress.awaited_until, progress.next_expiry))
    reached = quorum_at(spec, progress)
    all_answered = progress.in_flight <= progress.offline
    deadline = deadline_at(spec, progress)
    grace_end = inf if reached is None else grace_end_at(spec, progress, reached)
    if reached is not None and (all_answered or spec.refill == "at_arrival" or now >= grace_end):
        return Close()
    if all_answered or now >= deadline:
        if progress.reaches(spec.floor):
            return Close()
        if now >= deadline or (not progress.in_flight and progress.next_return == inf):
            return Retry()
    return Wait(min(deadline, progress.next_expiry, progress.next_return, grace_end))


def share(spec: Rounds, size: int, total: int) -> Rounds:
    """The numbers for a group that has `size` of `total` clients: in proportion, rounded half up, at least 1 each.

    A quorum that spares somebody is rounded down, or a small group would wait for its slowest client.
    """
    counts = {key: max(1, (2 * getattr(spec, key) * size + total) // (2 * total)) for key in COUNTS}
    if spec.quorum < spec.in_flight:
        counts["quorum"] = max(1, spec.quorum * size // total)
    return spec.model_copy(update=counts | {"floor": min(counts["floor"], counts["quorum"])})
