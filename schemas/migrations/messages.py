"""Messages of protocol 1, as commits, stores and streams hold them.

These functions return anything else as it is: today's messages, and damaged ones, which the reader then refuses.
"""

import re
from typing import Any

from quorate.schemas.protocol import UNNAMED, mismatch

_OTHER_RELEASE = re.compile(r"the run uses .{1,80}, but this worker uses .*")
"""How a worker of protocol 1 answers a task that it cannot read."""


def task(stored: Any) -> Any:
    """Return a `Task` without what it told its site about the sums. It may have waited in a queue with a model."""
    return without(stored, "notice")


def manifest(stored: Any) -> Any:
    """Return a `Manifest` without the number of its protocol."""
    return without(stored, "wire")


def description(stored: Any) -> Any:
    """Return a `Description` without what told the features of its workers, or served to compare sums."""
    of_sums = ("digests", "changes", "filled_folds", "shares_lone_labels")
    return without(stored, "stacks", "flags", "can_halve", "release", *of_sums)


def split(stored: Any) -> Any:
    """Return a `Split` without the number that only masked folds needed."""
    return without(stored, "empty_folds")


def failure(stored: Any) -> Any:
    """Return a `TaskFailure`. If its worker could not read the task, it is the refusal of another protocol."""
    match stored:
        case {"message": str(words)} if _OTHER_RELEASE.fullmatch(words):
            return {**stored, "refused": True, "message": str(mismatch("the coordinator", "the worker", UNNAMED))}
    return stored


def without(stored: Any, *keys: str) -> Any:
    """Return a record without these keys."""
    return {key: value for key, value in stored.items() if key not in keys} if isinstance(stored, dict) else stored
