"""Which process is encoding which images, so that processes with a common feature cache share the work.

A claim is a value in a store of its own, under the key of the image; the first one written stays. A process that holds
claims sends a heartbeat every BEAT_S. After SILENT_S without one it counts as killed, frozen or cut off, and a waiting
process takes its claims over. No clocks are compared. No lock is held, because a frozen process would never release it.
"""

import secrets
import threading
import time
from collections.abc import Iterable
from contextlib import suppress
from typing import Self

from quorate.data.feature_cache.sqlite_store import SqliteStore
from quorate.schemas.errors import StoreError

BEAT_S, SILENT_S, POLL_S = 1.0, 10.0, 0.05
"""Seconds between two heartbeats, from the last heartbeat until claims expire, and between two checks while waiting."""

CLAIMS = ".claims"
"""Suffix of the file of claims, beside the file of features."""

SIZE = 16
"""Bytes of a holder's id, and of a heartbeat."""


class EncodingClaims:
    """The claims of one holder. As a context it sends heartbeats from its first claim on, and leaves none behind.

    Holders cannot block one another as long as none of them holds claims while it waits.
    """

    def __init__(self, store: SqliteStore) -> None:
        self._store, self._holder, self._held = store, secrets.token_bytes(SIZE), set[str]()
        self._last_beat, self._beats = dict[str, bytes](), 0
        self._closed = threading.Event()
        self._heart = threading.Thread(target=self._keep_beating, daemon=True)
        self._entered = False

    def __enter__(self) -> Self:
        self._entered = True
        return self

    def __exit__(self, *_: object) -> None:
        self._closed.set()
        if self._heart.ident is None:
            return  # nothing was ever claimed
        self._heart.join()
        self.drop(self._held)
        self.beat()

    def take(self, keys: Iterable[str]) -> set[str]:
        """Claim keys, and return those that no other process has claimed. Raises StoreError."""
        claims = {f"claim:{key}": key for key in keys}
        if claims and self._entered and self._heart.ident is None:
            self._heart.start()
        holders = self._store.write(dict.fromkeys(claims, self._holder))
        mine = {key for name, key in claims.items() if holders[name] == self._holder}
        self._held.update(mine)
        return mine

    def drop(self, keys: Iterable[str]) -> None:
        """Give claims up, because the work is done or will not be done."""
        dropped = set(keys)
        with suppress(StoreError):  # they become void soon
            self._store.delete({f"claim:{key}": self._holder for key in dropped})
        self._held.difference_update(dropped)

    def wait(self, keys: Iterable[str]) -> None:
        """Wait until none of the keys is claimed. Deletes claims whose process sent no heartbeat for SILENT_S."""
        names, since = [f"claim:{key}" for key in keys], time.monotonic()
        before: object = None
        with suppress(StoreError), self._store.reading() as read:
            while held := read(names, SIZE):
                beats = read({_beat_key(holder) for holder in held.values()}, SIZE)
                if (held, beats) != before:
                    before, since = (held, beats), time.monotonic()
                elif time.monotonic() - since > SILENT_S:
                    self._store.delete(held | beats)
                time.sleep(POLL_S)

    def beat(self) -> None:
        """Replace the last heartbeat with a new one, or with none if no claims are held."""
        self._beats += 1
        beat = {_beat_key(self._holder): self._beats.to_bytes(SIZE, "big")} if self._held else {}
        with suppress(StoreError):
            self._store.delete(self._last_beat)
            self._last_beat = self._store.write(beat)

    def _keep_beating(self) -> None:
        while not self._closed.wait(BEAT_S):
            self.beat()


def _beat_key(holder: bytes) -> str:
    return f"life:{holder.hex()}"
