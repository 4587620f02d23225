"""Carries the notices in a site's queue over a change of its keys."""

import base64
import json
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from quorate.infra.access.keyring import Keyring, LiveKeyring, read_keyring
from quorate.infra.clock import WallClock
from quorate.infra.queues.bus import KEYS, is_notice, queue
from quorate.infra.settings import Settings
from quorate.infra.state_store.redis_state import client, store_errors
from quorate.schemas.messages import Task


@contextmanager
def renewing_notices(settings: Settings, sites: Iterable[str]) -> Iterator[None]:
    """After the block, send the notices again that waited for these sites, signed with their keys of then.

    No run would do it, and a site discards what its key has not signed. Raises StoreError, BusError, SettingsError.
    """
    keyring = read_keyring(Path(settings.keys))
    with client(settings.bus_url) as broker:
        waiting = [(site, *notice) for site in sites for notice in _notices(broker, keyring, site)]
        yield
        if not waiting:
            return
        from quorate.infra.queues.celery_bus import CeleryBus  # noqa: PLC0415 (slow to import)

        bus = CeleryBus(settings.bus_url, WallClock(), LiveKeyring(Path(settings.keys)))
        for site, message, task in waiting:
            bus.send(task, site)
            with store_errors("queue"):
                broker.lrem(KEYS + queue(site), 1, message)


def _notices(broker: Any, keyring: Keyring, site: str) -> Iterator[tuple[str, Task]]:
    """Kombu's messages with a notice that the coordinator has signed, and their tasks, oldest first."""
    with store_errors("queue"):
        messages = broker.lrange(KEYS + queue(site), 0, -1)
    for message in reversed(messages):
        with suppress(ValueError, LookupError, TypeError, AttributeError, RecursionError):  # not a task
            envelope = json.loads(message)
            text = json.loads(base64.b64decode(envelope["body"]))[0][0]
            is_signed = set(envelope["headers"]["signatures"].split()) & set(keyring.sign_task(site, text).split())
            if is_signed and is_notice(task := Task.model_validate_json(text), site):
                yield message, task
