"""Formats 1 to 11 store causes as sentences only. These functions give such records their codes.

They return anything else as it is: today's records, and damaged ones, which the reader then refuses.
"""

import re
from collections.abc import Mapping
from typing import Any

from quorate.schemas.causes import Reason, Stop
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

_FAILED_RUNS = {QuorumError.code: r"version \d+ of run \S+ got .*", RunFailed.code: r"run \S+: .*"}
"""Up to release 0.8, a failed run has no code. These are the ones that can be resumed."""


def decision(stored: Any) -> Any:
    """Return a decision of a run's stream."""
    match stored:
        case {"kind": "stopped", "reason": str(words)}:
            return {**stored, "reason": _read(_STOPS, words) if words else None}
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
        case {"status": "failed", "reason": str(words)}:
            return _with_code(stored, "code", _FAILED_RUNS, words)
    return stored


def facts(event: str, stored: dict[str, Any]) -> Any:
    """Return the facts of an event of the journal."""
    match event, stored.get("reason"):
        case "finished", _:
            return ending(stored)
        case "stopped", str(words):
            return _with_code(stored, "cause", _STOPS, words)
    return stored


def _with_code(stored: Mapping[str, Any], key: str, patterns: Mapping[str, str], words: str) -> Mapping[str, Any]:
    reason = None if stored.get(key) else _read(patterns, words)
    return {**stored, key: reason.code} if reason else stored


def _read(patterns: Mapping[str, str], words: str) -> Reason | None:
    """The reason by the first pattern that fits."""
    for code, pattern in patterns.items():
        if match := re.fullmatch(pattern, words, re.DOTALL):
            return Reason.of(code, *match.groups())
    return None
