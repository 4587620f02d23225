"""Leaves in the state store for whom a run waits, so that other processes can show it."""

from contextlib import suppress

from pydantic import ValidationError

from quorate.infra.state_store.state import WAITING, StateStore
from quorate.schemas.errors import ConfigError, StoreError
from quorate.schemas.events import WaitingEvent, first
from quorate.schemas.run_records import Event

KEPT_S = 60.0
"""A loop that waits repeats its event about once a second. One whose rounds are shorter than that does not."""


def save_waiting(state: StateStore, run: str, event: Event) -> None:
    """Store the event if it is `waiting`. The run does not depend on that."""
    if event.event == "waiting":
        with suppress(StoreError):
            state.beat(run, WAITING, KEPT_S, event.model_dump_json())


def read_waiting(state: StateStore, run: str, version: int) -> WaitingEvent | None:
    """For whom a run waits at this version. Of an earlier version only the troubles remain. Raises StoreError."""
    try:
        event = Event.model_validate_json(state.notes(run, [WAITING]).get(WAITING, ""))
        waiting = first([event], WaitingEvent)
    except (ValidationError, ConfigError):
        return None
    return waiting if event.version >= version else WaitingEvent(troubles=waiting.troubles)
