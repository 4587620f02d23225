"""What the coordinator has told a site about its runs (see `schemas.withdrawals`). No permission rests on it."""

import os
import time
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Self

from quorate.infra.disk.files import read_whole, write_whole
from quorate.infra.state_store.state import StateStore
from quorate.schemas.withdrawals import MARKS, REASONS, STATES_BYTES, final_line, pause_line, state_line, states_id

FILE = ".run-states"
"""The copy of the notice. Its time of modification says when a worker last found it up to date."""

INTERVAL_S = 2.0
"""Seconds between two looks of a site's worker."""

STALE_S = 60.0
"""A copy that no worker has confirmed for so long may be out of date."""


@dataclass(frozen=True)
class RunNotice:
    """The notice of a site or a key holder."""

    text: bytes

    @classmethod
    def read(cls, store: StateStore, site: str) -> Self:
        """Return what the coordinator says now. Raises StoreError."""
        return cls("".join(store.notes(MARKS, [states_id(site)]).values()).encode()[-STATES_BYTES:])

    @classmethod
    def kept(cls, private: Path) -> Self:
        """Return the copy in a site's private folder."""
        with suppress(OSError):
            return cls(read_whole(private / FILE, STATES_BYTES))
        return cls(b"")

    def state(self, run: str) -> str:
        """The last state of a run, such as `running`. Empty if the notice has none."""
        return self._after(state_line(run, ""))

    def ending(self, run: str) -> str:
        """How a run has ended, such as `failed`. Empty if it goes on, or if the notice does not say."""
        state = self.state(run)
        return state if state in REASONS else ""

    def is_paused(self, run: str) -> bool:
        """Whether a run that has not ended has paused."""
        paused, went_on = (self.text.rfind(pause_line(run, is_paused).encode()) for is_paused in (True, False))
        return paused > went_on and not self.ending(run)

    def has_finished_at(self, run: str, version: int) -> bool:
        """Whether a run has finished with this version."""
        return self.state(run) == "finished" and self._after(final_line(run, "")) == str(version)

    def _after(self, start: str) -> str:
        """The rest of the last line that starts so."""
        _, is_found, rest = self.text.decode(errors="replace").rpartition(start)
        return rest.partition("\n")[0] if is_found else ""


def copy_states(store: StateStore, site: str, private: Path) -> None:
    """Keep the site's notice in its private folder, where commands need no connection. Raises StoreError."""
    notice = RunNotice.read(store, site)
    with suppress(OSError):  # the next look tries again
        if notice.text and notice != RunNotice.kept(private):
            write_whole(private / FILE, notice.text)
        else:
            os.utime(private / FILE)


def stop_copying(private: Path) -> None:
    """Note that the copy may be out of date from now on. Another worker of the site confirms it again."""
    with suppress(OSError):
        os.utime(private / FILE, (time.time() - STALE_S,) * 2)


def is_stale(private: Path) -> bool:
    """Whether the site has a copy that no worker keeps up to date."""
    with suppress(OSError):
        return (private / FILE).stat().st_mtime <= time.time() - STALE_S
    return False


def ending_of(private: Path, run: str) -> str:
    """How a run has ended, such as `failed`. Empty if it goes on, or if the site was not told."""
    return RunNotice.kept(private).ending(run)


def is_running(store: StateStore, site: str, run: str) -> bool:
    """Whether the coordinator says now that the run has not ended. Raises StoreError."""
    return RunNotice.read(store, site).state(run) == "running"
