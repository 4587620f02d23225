"""Chooses the name of a run: the one asked for, or with a number if that one is taken or has failed.

A failed run stays as it is, because it shows why it failed. The same command tries again under the next name.
Only a run that has failed for lack of sites goes on under its own.
"""

import secrets
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from itertools import takewhile

from quorate.infra.disk.file_status import exists
from quorate.infra.runtime import Runtime
from quorate.infra.terminal.formatting import one_line
from quorate.orchestrator import run as runs
from quorate.orchestrator.storage import _used_names
from quorate.orchestrator.storage.commits import Commits
from quorate.orchestrator.storage.more_versions import is_resumable
from quorate.orchestrator.storage.places import in_project
from quorate.orchestrator.storage.run_folder import FOLDER, REPORT, read_report, stored_report
from quorate.schemas.advice import Flag, advise
from quorate.schemas.base import canonical
from quorate.schemas.errors import ConfigError, NameClash, StoreError
from quorate.schemas.experiment import Experiment

MAX_NUMBER = 10_000

RESERVED_S = 3600.0
"""How long a name stays reserved if its process is killed before the store knows the run."""


@contextmanager
def free_name(runtime: Runtime, name: str) -> Iterator[str]:
    """The name, with a number if it is taken. Nobody else gets it while the block runs. Raises ConfigError."""
    owner = secrets.token_hex(8)
    for candidate in numbered(name):
        reservation = f"@{candidate}"  # no run has an @ in its name
        if _is_free(runtime, candidate) and runtime.state.acquire(reservation, owner, RESERVED_S):
            try:
                if _is_free(runtime, candidate):  # another run may have begun and ended since the first look
                    yield candidate
                    return
            finally:
                with suppress(StoreError):
                    runtime.state.release(reservation, owner)


def next_attempt(runtime: Runtime, experiment: Experiment, name: str) -> tuple[str, str]:
    """The name of the run to start, continue or show, and a message if an earlier attempt has failed.

    Raises ConfigError.
    """
    _used_names.refuse(name)
    failure = ""
    for candidate in numbered(name):
        status, reason = ending(runtime, candidate) or ("", "")
        if can_reopen(runtime, candidate, experiment):
            return candidate, ""
        if status in ("failed", "cancelled"):
            outcome = "failed" if status == "failed" else "was cancelled"
            failure = f"run {candidate} {outcome} before: {reason}"
        elif candidate == name or _is_free(runtime, candidate) or holds(runtime, candidate, experiment):
            return candidate, f"{failure}; trying again as {candidate}" if failure else ""
    raise AssertionError  # `numbered` has raised


def last_attempt(name: str) -> str:
    """The last attempt of a run whose result is in `runs/`, or the name itself."""
    saved = list(takewhile(lambda candidate: exists(FOLDER / candidate / "report.json"), numbered(name)))
    return saved[-1] if saved else name


def ending(runtime: Runtime, name: str) -> tuple[str, str] | None:
    """The final status of a run and its reason, from `runs/` or from the store. None if it has not ended."""
    path = FOLDER / name / "report.json"
    saved = read_report(path) if exists(path) else None
    may_have_gone_on = saved and (saved.status == "finished" or is_resumable(saved.code))
    is_stored = saved is None or (may_have_gone_on and runs.exists(runtime, name))
    ended = Commits(name, runtime.blobs).final() if is_stored else saved
    return (ended.status, one_line(ended.reason, 500)) if ended else None


def can_reopen(runtime: Runtime, name: str, experiment: Experiment) -> bool:
    """Whether the run has failed for lack of sites, and can go on with this experiment. Raises ConfigError."""
    final = Commits(name, runtime.blobs).final() if experiment.sites else None
    if final is None or not is_resumable(final.code):
        return False
    return runs.continues(in_project(runs.stored_experiment(runtime, name), experiment), experiment)


def holds(runtime: Runtime, name: str, experiment: Experiment) -> bool:
    """Whether the store has a run of this name with exactly this experiment. Raises ConfigError."""
    if not runs.exists(runtime, name):
        return False
    stored = in_project(runs.stored_experiment(runtime, name), experiment)
    return canonical(stored) == canonical(experiment.continuing(stored))


def refuse_renamed(runtime: Runtime, name: str) -> None:
    """Raise ConfigError if this is only the new name of a folder in `runs/`, because the store keeps the first one."""
    path = FOLDER / name / REPORT
    if exists(path) and (began_as := stored_report(path).run) != name and not runs.exists(runtime, name):
        message = f"{path.parent} is a renamed or copied result of run {began_as}, so it cannot go on under this name"
        hint = advise("train on from its model with another {} and {}", Flag("name"), Flag("set", {"start_from": name}))
        raise ConfigError(message, hint=hint)


def numbered(name: str) -> Iterator[str]:
    """The name, and then the same with the numbers from 2 on. Raises ConfigError when they are used up."""
    yield name
    for number in range(2, MAX_NUMBER):
        yield f"{name[:58]}-{number}"  # 64 characters at most
    raise ConfigError(f"there are too many runs called {name}", hint="choose a " + Flag("name"))


def _is_free(runtime: Runtime, name: str) -> bool:
    with suppress(NameClash):
        return not (exists(FOLDER / name) or _used_names.has(name) or runs.exists(runtime, name))
    return False
