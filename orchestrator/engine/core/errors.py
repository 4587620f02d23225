"""The errors with which a run ends when a round cannot close, or when the owners' labels contradict each other."""

from collections import Counter
from collections.abc import Collection, Sequence

from quorate.infra.terminal.formatting import listed
from quorate.orchestrator.engine.core import owners
from quorate.orchestrator.engine.core.state import RunState
from quorate.schemas.causes import Cause
from quorate.schemas.errors import CannotResume, LabelsExchanged, QuorumError
from quorate.schemas.run_records import LedgerEntry
from quorate.schemas.scores._trust import Contradiction

_MOST_EXCHANGED = 8
"""An error names so many exchanges, and so many owners and labels of each."""

NAMED = 8
"""Most clients that an error message names."""

_OWN_CURE = (Cause.FAILED, Cause.INFRA, Cause.UNAPPROVED)
"""The message of such a worker's error says more about the cure than any advice on the rounds."""


def too_few_updates(state: RunState, group: str) -> QuorumError:
    """Return the error for a round below its floor: what was needed, who was asked, and what became of it."""
    if lacking := sorted(owners.lacking_members(state)):
        _, reason = _commonest_reason(state, lacking)
        return lacking_member(state, f"no update of {listed(lacking, NAMED)} has counted{_clause(reason)}")
    spec = owners.round_numbers(state, group)
    progress = owners.progress(state, group)
    ledger = {client: row for client, row in sorted(state.ledger.entries.items()) if state.group_of(client) == group}
    asked = [f"{client} ({_outcomes(row)})" for client, row in ledger.items()]
    more = f" and {len(asked) - NAMED} more" if len(asked) > NAMED else ""
    few = " of too few owners" if progress.clients_needed and progress.accepted >= spec.floor else ""
    cause, reason = _commonest_reason(state, ledger)
    hint = "lower rounds.floor, raise rounds.deadline_s, or see in the ledger which owners are lost"
    if error := _blocked_by_mode(state, group, spec.floor, _clause(reason)):
        return error
    return QuorumError(
        f"version {state.version + 1} of run {state.rules.run} got {progress.accepted} updates{few}, at least "
        f"{spec.floor} are needed, and asking {spec.retries} times more did not help; "
        f"asked so far: {', '.join(asked[:NAMED]) or 'nobody, because none was present'}{more}{_clause(reason)}",
        hint="" if cause in _OWN_CURE else hint,
    )


def _blocked_by_mode(state: RunState, group: str, floor: int, clause: str) -> QuorumError | None:
    """The error for a round that a mode keeps from closing; None if it could not close without the mode either."""
    accepted = state.accepted_clients()
    consenting = set(owners.consenting_clients(state, group))
    for mode in state.rules.modes:
        demand = mode.demand(state)
        excluded = (consenting & demand.excluded) - accepted
        lacking = (consenting & demand.needed) - accepted
        if lacking:
            cause = f"needs an update of {listed(sorted(lacking), NAMED)}, and none has counted"
        elif len(accepted) < floor <= len(accepted | excluded):
            cause = f"keeps {listed(sorted(excluded), NAMED)} from training, and too few others have answered"
        else:
            continue
        version = f"version {state.version + 1} of run {state.rules.run}"
        return QuorumError(f"{version} cannot be made: the mode {mode.name} {cause}{clause}", hint=_last_model(state))
    return None


def _last_model(state: RunState) -> str:
    return f"its last model is {state.rules.run}@{state.version}" if state.version else ""


def lacking_member(state: RunState, cause: str) -> QuorumError:
    """Return the error for a run that cannot make another version with all the members that a mode demands."""
    reason = owners.demand(state).reason
    names = " and ".join(mode.name for mode in state.rules.modes if mode.demand(state).members)
    rule = state.rules.policy.explain(reason) if reason else f"the mode {names} needs certain owners in every version"
    return QuorumError(f"{rule}, but {cause}", hint=_last_model(state))


def refused_by_too_many(state: RunState, willing: int, floor: int) -> QuorumError:
    """Return the error for a run whose remaining owners cannot reach the floor."""
    site, reason = list(state.refusals().items())[-1]
    others = f"{willing} other owners cannot reach rounds.floor {floor}"
    return QuorumError(f"the {others}, and {site} cannot take part: {reason}")


def failed_new_start(state: RunState, cause: str) -> QuorumError:
    """Return the error for a run that has started anew, and cannot make a version."""
    run = state.rules.run
    early = state.first_version - 1
    hint = f"its early model is {run}@{early}" if early else ""
    return QuorumError(f"the run's new start has made no version, because {cause}", hint=hint)


def cannot_resume(state: RunState, cause: str) -> CannotResume:
    """Return the error for a stored run that can make no more versions, and whose current one is untrained."""
    run = state.rules.run
    early = f"its early model is {run}@{state.version - 1}" if state.version > 1 else "it has no model yet"
    return CannotResume(f"run {run} cannot go on: {cause}", hint=f"{early}; start a new run")


def without_model(state: RunState, cause: str) -> QuorumError:
    """Return the error for a run that a removal ends before its first version."""
    hint = "`quorate site invite` lets it back in; to do without it, submit a new run"
    return QuorumError(f"the run has trained no version, and {cause}", hint=hint)


def _commonest_reason(state: RunState, clients: Collection[str]) -> tuple[str, str]:
    """Why these clients have no update since the last version, as a code and in words; empty if unknown.

    Tasks that were sent again count too: if no worker can do a task, each says so once, and then it just expires.
    """
    problems = (problem for problem in state.problems if problem.client is None or problem.client in clients)
    reasons = Counter((problem.facts["cause"], problem.facts["reason"]) for problem in problems)
    return max(reasons, key=reasons.__getitem__, default=("", ""))


def _clause(reason: str) -> str:
    return f"; the reason most often given: {reason[:300]}" if reason else ""


def _outcomes(row: LedgerEntry) -> str:
    numbers = {"accepted": row.accepted, "late": row.late, "rejected": row.rejected, "lost": row.lost}
    return f"{row.asked} times: " + (", ".join(f"{n} {fate}" for fate, n in numbers.items() if n) or "no answer yet")


def exchange_error(found: Sequence[Contradiction]) -> LabelsExchanged:
    """Return the error that names the owners and the labels."""
    hint = (
        "compare a few of these images and correct the labels; if both sides are right, use the method licfl, or set "
        "evaluate.per_class: false"
    )
    return LabelsExchanged("; ".join(map(_exchange, found[:_MOST_EXCHANGED])), hint=hint)


def _exchange(found: Contradiction) -> str:
    *first, last = found.classes
    labels = f"the labels {listed(first, _MOST_EXCHANGED)} and {last}"
    fewer = listed(found.fewer, _MOST_EXCHANGED)
    if not found.more:
        return f"{labels} are exchanged among {fewer}"
    more = listed(found.more, _MOST_EXCHANGED)
    sides = {"fewer": fewer, "more": more}
    verdict = f", and zero-shot agrees with {sides[found.zero_shot_agrees_with]}" if found.zero_shot_agrees_with else ""
    return f"{labels} are exchanged between {fewer} on one side and {more} on the other{verdict}"
