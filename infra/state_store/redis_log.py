"""The append-only file of a Redis, which holds every command until it is rewritten."""

import time
from typing import Any

from quorate.infra.state_store.redis_state import client, store_errors
from quorate.schemas.errors import StoreError

REWRITES_WITHIN_S = 300.0


def rewrite_log(url: str) -> None:
    """Replace the log by the present keys, and wait for that. Raises StoreError."""
    with store_errors("log"), client(url) as connection:
        _wait(connection)  # a rewrite that is under way has the keys of an earlier moment
        connection.bgrewriteaof()
        if _wait(connection) != "ok":
            raise StoreError("Valkey could not rewrite its log")


def _wait(connection: Any) -> str:
    """Wait until no rewrite is under way, and return how the last one has ended."""
    until = time.monotonic() + REWRITES_WITHIN_S
    while time.monotonic() < until:
        state = connection.info("persistence")
        if not (state["aof_rewrite_in_progress"] or state["aof_rewrite_scheduled"]):
            return str(state["aof_last_bgrewrite_status"])
        time.sleep(0.05)
    raise StoreError(f"Valkey has not rewritten its log in {REWRITES_WITHIN_S:g} s")
