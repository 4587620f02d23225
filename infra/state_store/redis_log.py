"""The append-only file of a Redis, which holds every command until it is rewritten."""

from operator import itemgetter
from typing import Any

from quorate.infra.clock import poll
from quorate.infra.state_store.redis_state import client, store_errors
from quorate.schemas.errors import StoreError

REWRITES_WITHIN_S = 300.0


def rewrite_log(url: str) -> None:
    """Replace the log by the present keys, and wait for that. Raises StoreError."""
    with store_errors("log"), client(url) as connection:
        _wait(connection)  # a rewrite that is under way has the keys of an earlier moment
        connection.bgrewriteaof()
        _wait(connection)
        if connection.info("persistence")["aof_last_bgrewrite_status"] != "ok":
            raise StoreError("Valkey could not rewrite its log")


def _wait(connection: Any) -> None:
    """Wait until no rewrite is under way."""
    signs = itemgetter("aof_rewrite_in_progress", "aof_rewrite_scheduled")
    if not poll(lambda: not any(signs(connection.info("persistence"))), REWRITES_WITHIN_S):
        raise StoreError(f"Valkey has not rewritten its log in {REWRITES_WITHIN_S:g} s")
