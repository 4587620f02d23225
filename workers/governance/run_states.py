"""What the coordinator has told a site about its runs (see `schemas.withdrawals`). No permission rests on it."""

from contextlib import suppress
from pathlib import Path

from quorate.infra.disk.files import read_whole, write_whole
from quorate.infra.state_store.state import StateStore
from quorate.schemas.withdrawals import MARKS, REASONS, STATES_BYTES, state_line, states_id

FILE = ".run-states"
INTERVAL_S = 5.0
"""Seconds between two looks of a site's worker."""


def copy_states(store: StateStore, site: str, private: Path) -> None:
    """Keep the site's notice in its private folder, where commands need no connection. Raises StoreError."""
    notice = _notice(store, site)
    if notice and notice != _kept(private):
        with suppress(OSError):  # the next look tries again
            write_whole(private / FILE, notice)


def ending_of(private: Path, run: str) -> str:
    """How a run has ended, such as `failed`. Empty if it goes on, or if the site was not told."""
    state = _state_in(_kept(private), run)
    return state if state in REASONS else ""


def is_running(store: StateStore, site: str, run: str) -> bool:
    """Whether the coordinator says now that the run goes on. One of an older release never does. Raises StoreError."""
    return _state_in(_notice(store, site), run) == "running"


def _notice(store: StateStore, site: str) -> bytes:
    return "".join(store.notes(MARKS, [states_id(site)]).values()).encode()[-STATES_BYTES:]


def _state_in(notice: bytes, run: str) -> str:
    _, is_named, rest = notice.decode(errors="replace").rpartition(state_line(run, ""))
    return rest.partition("\n")[0] if is_named else ""


def _kept(private: Path) -> bytes:
    with suppress(OSError):
        return read_whole(private / FILE, STATES_BYTES)
    return b""
