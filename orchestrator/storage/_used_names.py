"""The names of deleted runs that had sites. No new run gets one of them.

A site knows a run only by its name, and is not told of a deletion. It would take the old models for results of the new
run, and charge the new run to the old budget.
"""

from pathlib import Path

from quorate.infra.disk.file_status import is_file
from quorate.schemas.advice import Flag
from quorate.schemas.errors import ConfigError

FOLDER = Path(".quorate/deleted")


def add(run: str) -> None:
    """Keep a name from being used again. Raises OSError."""
    FOLDER.mkdir(parents=True, exist_ok=True)
    (FOLDER / run).touch()


def has(run: str) -> bool:
    """Whether a deleted run with sites had this name."""
    return is_file(FOLDER / run)


def refuse(run: str) -> None:
    """Raise ConfigError if a deleted run with sites had this name."""
    if has(run):
        hint = "choose another " + Flag("name")
        raise ConfigError(f"run {run} was deleted, but its sites still know that name", hint=hint)
