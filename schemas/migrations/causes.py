"""Formats 1 to 11 store causes as sentences only. These functions give such records their codes.

They return anything else as it is: today's records, and damaged ones, which the reader then refuses.
"""

import re
from collections.abc import Mapping
from typing import Any

from quorate.schemas.causes import Cause, Reason, Stop
from quorate.schemas.errors import QuorumError, RunFailed

_STOPS: dict[str, str] = {
    Stop.SETTLED: "the model has settled",
    Stop.ON_REQUEST: "it was ended with `quorate finish`",
    Stop.REMOVED: "it needs (.*), which the coordinator has removed",
    Stop.ON_HOLD: "an offline site may still return",
    Stop.MEMBER_GONE: "an owner has not answered in all of rounds.retries, and every masked sum needs the same owners",
    Stop.NO_SECOND_SUM: "a new start would sum the constants a second time, which would expose the late sites",
    Stop.NO_IMPROVEMENT: r"the validation (\w+) has not improved since version (\d+)",
    Stop.BUDGETS_SPENT: r"(\d+) of (\d+) (?:owners|clients) have spent their privacy budget",
    Stop.TOO_FEW_WITH_BUDGET: r"(\d+) (?:owners|clients) have spent their privacy budget, and too few of the others .*",
    "other": "(.*)",
}
"""Each group of a pattern is a detail."""

_OF_WORKERS: dict[str, str] = {
    Cause.STILL_ENCODING: "(still encoding images.*)",
    Cause.OVERDUE: "(did not finish within the deadline.*|deadline)",
    Cause.DISK_FULL: "(.*its disk (?:is full|quota is used up))",
    Cause.KEY_EXPIRED: "(.*the S3 key that signed the URL has expired or was revoked)",
    Cause.UNAPPROVED: "(the owner has not approved experiment .*)",
}

_OF_TASKS: dict[str, str] = {
    Cause.ALL_ATTEMPTS: r"(.*) \((\d+) attempts\)",
    Cause.WORKER_GONE: "worker gone",
    Cause.LOST_ON_THE_WAY: "lost on the way",
    Cause.KEYS_RENEWED: "grant: the S3 key that signed the URL has expired or was revoked",
    Cause.NEVER_BEGUN: r"deadline: no worker has begun it within (\S+) s",
    Cause.NOT_BEGUN: "no worker has begun it in time",
    Cause.OFFLINE: "the site is offline",
    Cause.REMOVED: "the site was removed",
    Cause.RUN_ON_HOLD: "the run is on hold",
    Cause.GIVEN_UP: "given up",
    Cause.TOO_STALE: "too stale",
    Cause.MOVED: "moved",
    Cause.NO_RESULT: "no result in the manifest",
    "first update": "first update",
    "started anew": "started anew",
    "sum restarted": "sum restarted",
    "asked anew": "asked anew",
    Cause.INFRA: "(infra: .*)",
    Cause.GRANT: "(grant: .*)",
    **_OF_WORKERS,
    Cause.FAILED: "(.*)",
}

_OF_IGNORED: dict[str, str] = {
    Cause.DUPLICATE: "duplicate",
    Cause.UNKNOWN_TASK: "unknown or too old",
    Cause.UNREADABLE: "unreadable .*",
    Cause.WRONG_SENDER: r".* has no open task \S*",
    Cause.INVALID_DECISION: "(?:asked|closed|refined|retried): .*",
    Cause.UNSIGNED: ".*",
}

_OF_WARNINGS: dict[str, str] = {Cause.UNHEARD: "no update of .*"}

_OF_EVENTS = {
    "stopped": _STOPS,
    "ignored": _OF_IGNORED,
    "warned": _OF_WARNINGS,
    **dict.fromkeys(("lost", "unevaluated", "resent", "postponed", "refined"), _OF_TASKS),
}

_FAILED_RUNS = {QuorumError.code: r"version \d+ of run \S+ got .*", RunFailed.code: r"run \S+: .*"}
"""Up to release 0.8, a failed run has no code. These are the ones that can be resumed."""


def decision(stored: Any) -> Any:
    """Return a decision of a run's stream."""
    match stored:
        case {"kind": "stopped", "reason": str(words)}:
            return {**stored, "reason": _read(_STOPS, words) if words else None}
        case {"kind": "resent" | "postponed" | "expired", "reason": str(words)}:
            return {**stored, "reason": _read(_OF_TASKS, words)}
        case {"kind": "refined", "refused": str(words)}:
            return {**stored, "refused": _read(_OF_TASKS, words) if words else None}
    return stored


def failure(stored: Any) -> Any:
    """Return a worker's `TaskFailure` in a run's stream."""
    match stored:
        case {"message": str(words)}:
            return _with_code(stored, "cause", _OF_WORKERS, words)
    return stored


def ending(stored: Any) -> Any:
    """Return `final.json`, or the facts of the event `finished`."""
    match stored:
        case {"status": "finished", "reason": str(words)} if words:
            return _with_code(stored, "cause", _STOPS, words)
    return report(stored)


def report(stored: Any) -> Any:
    """Return `report.json`."""
    match stored:
        case {"missing": list(missing), "warnings": list(said)} if any(_read(_OF_WARNINGS, str(w)) for w in said):
            stored = {**stored, "missing": [*map(_warned, missing)]}
    match stored:
        case {"status": "failed", "reason": str(words)}:
            return _with_code(stored, "code", _FAILED_RUNS, words)
    return stored


def _warned(absence: Any) -> Any:
    match absence:
        case {"site": "", "unscored": False} if "left" not in absence:
            return {**absence, "warned": True}
    return absence


def facts(event: str, stored: dict[str, Any]) -> Any:
    """Return the facts of an event of the journal."""
    if event == "finished":
        return ending(stored)
    words = stored.get("reason")
    if "cause" in stored or not (words and isinstance(words, str)):
        return stored
    if event == "rejected":  # its reason has always been a code
        return {**stored, "cause": words}
    if event == "paused":
        return {**stored, "cause": "objection" if "unagreed" in stored else Cause.ABSENT_SITES.value}
    return _with_code(stored, "cause", _OF_EVENTS.get(event, {}), words)


def _with_code(stored: Mapping[str, Any], key: str, patterns: Mapping[str, str], words: str) -> Mapping[str, Any]:
    reason = None if stored.get(key) else _read(patterns, words)
    return {**stored, key: reason.code} if reason else stored


def _read(patterns: Mapping[str, str], words: str) -> Reason | None:
    """The reason by the first pattern that fits."""
    for code, pattern in patterns.items():
        if match := re.fullmatch(pattern, words, re.DOTALL):
            return Reason.of(code, *match.groups())
    return None
