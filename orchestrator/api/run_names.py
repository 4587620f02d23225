"""Chooses the name of a run: the one asked for, or with a number if that one is taken or has failed.

A failed run stays as it is, because it shows why it failed. The same command tries again under the next name.
"""

import threading
from collections.abc import Iterator
from contextlib import contextmanager

from quorate.infra.runtime import Runtime
from quorate.orchestrator import run as runs
from quorate.orchestrator.formatting import one_line
from quorate.orchestrator.storage.commits import Commits
from quorate.orchestrator.storage.run_folder import FOLDER, read_report
from quorate.schemas.base import canonical
from quorate.schemas.errors import ConfigError
from quorate.schemas.experiment import Experiment

MAX_NUMBER = 10_000


_RESERVED: set[str] = set()
_RESERVING = threading.Lock()
"""Names of runs that other threads of this process are about to start. The store does not know them yet."""


@contextmanager
def free_name(runtime: Runtime, name: str) -> Iterator[str]:
    """The name, with a number if it is taken. No other thread gets it while the block runs. Raises ConfigError."""
    with _RESERVING:
        free = (candidate for candidate in _numbered(name) if _is_free(runtime, candidate))
        chosen = next(candidate for candidate in free if candidate not in _RESERVED)
        _RESERVED.add(chosen)
    try:
        yield chosen
    finally:
        _RESERVED.discard(chosen)


def next_attempt(runtime: Runtime, experiment: Experiment, name: str) -> tuple[str, str]:
    """The name of the run to start, continue or show, and a message if an earlier attempt has failed.

    Raises ConfigError.
    """
    failure = ""
    for candidate in _numbered(name):
        status, reason = ending(runtime, candidate) or ("", "")
        if status in ("failed", "cancelled"):
            outcome = "failed" if status == "failed" else "was cancelled"
            failure = f"run {candidate} {outcome} before: {reason.removeprefix(f'run {candidate}: ')}"
        elif candidate == name or _is_free(runtime, candidate) or holds(runtime, candidate, experiment):
            return candidate, f"{failure}; trying again as {candidate}" if failure else ""
    raise AssertionError  # `_numbered` has raised


def last_attempt(name: str) -> str:
    """The last attempt of a run whose result is in `runs/`, or the name itself."""
    last = name
    for candidate in _numbered(name):
        if not (FOLDER / candidate / "report.json").exists():
            return last
        last = candidate
    return last


def ending(runtime: Runtime, name: str) -> tuple[str, str] | None:
    """The final status of a run and its reason, from `runs/` or from the store. None if it has not ended."""
    path = FOLDER / name / "report.json"
    ended = read_report(path) if path.exists() else Commits(name, runtime.blobs).final()
    return (ended.status, one_line(ended.reason, 500)) if ended else None


def holds(runtime: Runtime, name: str, experiment: Experiment) -> bool:
    """Whether the store has a run of this name with exactly this experiment. Raises ConfigError."""
    if not runs.exists(runtime, name):
        return False
    stored = runs.stored_experiment(runtime, name)
    return canonical(stored) == canonical(experiment.continuing(stored))


def _numbered(name: str) -> Iterator[str]:
    yield name
    for number in range(2, MAX_NUMBER):
        yield f"{name[:58]}-{number}"  # 64 characters at most
    raise ConfigError(f"there are too many runs called {name}", hint="choose a --name")


def _is_free(runtime: Runtime, name: str) -> bool:
    return not (FOLDER / name).exists() and not runs.exists(runtime, name)
