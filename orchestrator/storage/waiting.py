"""Leaves in the state store for whom a run waits, so that other processes can show it."""

import time
from contextlib import suppress

from pydantic import ValidationError

from quorate.infra.state_store.state import WAITING, StateStore
from quorate.schemas.errors import ConfigError, StoreError
from quorate.schemas.events import still_waiting
from quorate.schemas.run_records import Event
from quorate.schemas.waiting import WaitingEvent

KEPT_S, BLOCKED_S = 60.0, 3600.0
"""How long the store keeps an event, and one that the loop cannot repeat."""


def save_waiting(state: StateStore, run: str, event: Event) -> None:
    """Store the event if it is `waiting`. The run does not depend on that.

    A blocked loop that has lost its state keeps what was last known of the sites' models.
    """
    if event.event == "waiting":
        with suppress(StoreError):
            if event.facts.get("blocked") and (before := read_waiting(state, run, event.version)):
                event = event.model_copy(update={"facts": {"models": before.models} | event.facts})
            state.beat(run, WAITING, BLOCKED_S if event.facts.get("blocked") else KEPT_S, event.model_dump_json())


def read_waiting(state: StateStore, run: str, version: int) -> WaitingEvent | None:
    """For whom a run waits at this version. Raises StoreError."""
    try:
        event = Event.model_validate_json(state.notes(run, [WAITING]).get(WAITING, ""))
        return still_waiting(event, version, time.time())
    except ValidationError, ConfigError:
        return None
