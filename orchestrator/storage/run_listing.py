"""Lists folders of runs. One that cannot be read is named in a warning, and does not hide the others."""

import functools
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import structlog

from quorate.infra.disk.file_status import exists, matching
from quorate.orchestrator.storage.keys import is_run_name

log = structlog.get_logger()


def runs_with(file: str, parent: Path) -> list[str]:
    """Return the sorted names of the runs whose folder in `parent` holds this file."""
    names = []
    with _warning_if_unreadable(parent):
        for folder in matching(parent, "*"):
            with _warning_if_unreadable(folder):
                if is_run_name(folder.name) and exists(folder / file):
                    names.append(folder.name)
    return names


@contextmanager
def _warning_if_unreadable(folder: Path) -> Iterator[None]:
    try:
        yield
    except OSError as e:
        _warn(folder.absolute(), e.strerror)


@functools.cache  # the service lists its runs again and again
def _warn(folder: Path, error: str | None) -> None:
    log.warning("an unreadable folder is left out", folder=str(folder), error=error)
