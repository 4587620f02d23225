"""How a worker with a key answers and sends heartbeats, with only the commands that `permissions` allows a site."""

import time
from collections.abc import Callable, Iterable
from typing import Any

from quorate.infra.access.permissions import inbox
from quorate.infra.access.signatures import WorkerKey
from quorate.infra.state_store.redis_state import RedisState, connect, key, store_errors
from quorate.infra.state_store.redis_stream import STRAY_S
from quorate.infra.state_store.state import site_beat
from quorate.infra.state_store.stream import Author, Entry

ATTACHMENT = "attachment"


class Inbox:
    """Where a worker puts its answers. current_key: returns its key, which may change during a task."""

    def __init__(self, url: str, current_key: Callable[[], WorkerKey]) -> None:
        """Raises StoreError, SettingsError."""
        self._redis, self._current_key = connect(url), current_key

    def append(self, run: str, author: Author, body: str, *, attachment: bytes = b"") -> Entry:
        """As StreamWriter, with a signature. That does not cover the attachment, so the body must name its digest."""
        own = self._current_key()
        name = inbox(own.member, run)
        fields: dict[Any, Any] = {"author": author, "body": body, "signature": own.sign(run, author, body)}
        with store_errors("append"), self._redis.pipeline(transaction=False) as pipeline:
            pipeline.xadd(name, fields | ({ATTACHMENT: attachment} if attachment else {}))
            pipeline.expire(name, STRAY_S)
            id, _ = pipeline.execute()
        return Entry(str(id), time.time(), author, body)


class SiteState(RedisState):
    """The heartbeats and the claim of a site. Renewal is not atomic, which suffices to notice a second worker."""

    def __init__(self, url: str, site: str) -> None:
        """Raises StoreError, SettingsError."""
        super().__init__(url)
        self.site = site

    def beat(self, run: str, attempt_id: str, ttl_s: float, note: str = "") -> None:
        """As StateStore. It counts only for a task of this site."""
        super().beat(run, site_beat(self.site, attempt_id), ttl_s, note)

    def notes(self, run: str, attempt_ids: Iterable[str]) -> dict[str, str]:
        """As StateStore, for ids that begin with the site's name.

        Its Redis user has only SET on these keys. With NX and GET that reads a key without changing it.
        """
        with store_errors("beat"):
            found = {id: self._redis.set(key(run, "beat", id), "", nx=True, get=True, px=1) for id in attempt_ids}
        return {id: str(note) for id, note in found.items() if note is not None}

    def acquire(self, run: str, owner: str, ttl_s: float) -> bool:
        """As StateStore."""
        with store_errors("lease"):
            is_own = self._redis.get(key(run, "lease")) == owner
            return bool(self._redis.set(key(run, "lease"), owner, px=round(ttl_s * 1000), nx=not is_own))

    def release(self, run: str, owner: str) -> None:
        """As StateStore."""
        with store_errors("release"):
            if self._redis.get(key(run, "lease")) == owner:
                self._redis.delete(key(run, "lease"))
