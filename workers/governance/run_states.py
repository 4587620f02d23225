"""What the coordinator has told a site about its runs (see `schemas.withdrawals`). It is only shown, never trusted."""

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
    notice = "".join(store.notes(MARKS, [states_id(site)]).values()).encode()[-STATES_BYTES:]
    if notice and notice != _kept(private):
        with suppress(OSError):  # the next look tries again
            write_whole(private / FILE, notice)


def ending_of(private: Path, run: str) -> str:
    """How a run has ended, such as `failed`. Empty if it goes on, or if the site was not told."""
    _, is_named, rest = _kept(private).decode(errors="replace").rpartition(state_line(run, ""))
    state = rest.partition("\n")[0]
    return state if is_named and state in REASONS else ""


def _kept(private: Path) -> bytes:
    with suppress(OSError):
        return read_whole(private / FILE, STATES_BYTES)
    return b""
