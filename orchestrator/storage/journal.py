"""The journal of a run: its events, one per line. Each commit stores those since the commit before it.

`Journal` collects events while a run goes on; the functions read the journal.jsonl of a run that has ended.
"""

import os
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from pydantic import ValidationError

from quorate.infra.disk import files
from quorate.infra.disk.file_status import exists
from quorate.schemas.causes import Reason
from quorate.schemas.errors import ConfigError
from quorate.schemas.from_events.short_names import short_names_in
from quorate.schemas.run_records import Event, read_event

FILE = "journal.jsonl"
LONGEST = 64 * 2**20
"""Bytes of the longest event that is read: the one at the start of a run names every client."""


class Journal:
    """Events since the last commit. They are stored with the next one; a replay records them again, never twice."""

    def __init__(self, watch: Callable[[Event], None]) -> None:
        self.watch = watch
        self.events: list[Event] = []

    def record(self, event: str, at: float, version: int, client: str | None = None, /, **facts: Any) -> None:
        """Record an event. at: the run's clock."""
        recorded = Event(event=event, at=at, wall=time.time(), version=version, client=client, facts=facts)
        self.events.append(recorded)
        self.watch(recorded)

    def record_ignored(self, at: float, version: int, reason: Reason) -> None:
        """Record an entry of the stream that cannot be used."""
        self.record("ignored", at, version, task="", **reason.cut_to(200).facts)

    def announce(self, event: Event | None) -> None:
        """Show an event to those who watch, without recording it."""
        if event is not None:
            self.watch(event)


def lines(folder: Path) -> Iterator[bytes]:
    """The events of a run's folder, not parsed. Raises OSError, also for what cannot be a journal."""
    return files.lines(folder / FILE, LONGEST)


def read_journal(folder: Path) -> list[Event]:
    """The events of a run's folder, none if it has no journal. Raises ConfigError."""
    return list(_events(folder))


def read_beginning(folder: Path) -> list[Event]:
    """The events of a run's folder up to the description of the owners. Raises ConfigError."""
    found = list[Event]()
    for event in _events(folder):
        found.append(event)
        if event.event == "described":
            break
    return found


def read_short_names(folder: Path) -> dict[str, str]:
    """Return the short names of the owners of a run's folder; none if its journal cannot be read."""
    with suppress(ConfigError):
        return short_names_in(read_beginning(folder))
    return {}


def read_ends(folder: Path) -> list[Event]:
    """The first and the last event of a run's folder. Raises ConfigError."""
    path = folder / FILE
    if not exists(path):
        return []
    with _reading(path), files.open_regular(path) as file:
        first = file.readline(LONGEST)
        file.seek(max(file.tell(), os.fstat(file.fileno()).st_size - 65_536))
        return [read_event(line) for line in (first, *file.read().splitlines()[-1:]) if line]


def _events(folder: Path) -> Iterator[Event]:
    if exists(folder / FILE):
        with _reading(folder / FILE):
            yield from map(read_event, lines(folder))


@contextmanager
def _reading(path: Path) -> Iterator[None]:
    try:
        yield
    except OSError as e:
        raise ConfigError(f"{path} is not a journal: {e.strerror}") from None
    except ValidationError as e:
        raise ConfigError(f"{path} is not a journal: {e.errors()[0]['msg']}"[:300]) from None
