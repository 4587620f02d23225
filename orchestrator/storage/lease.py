"""The lease on a run: it makes sure that only one loop works on the run.

The loop renews the lease regularly, and extends it before each access to a store. So a loop that hung while another
one took over learns of that before it writes. A large object can take minutes on a slow connection, and so can an
answer of the key holder or a large merge: meanwhile a thread extends the lease.

Each attempt of the loop itself is a pulse for the service (`service.loop_watch`), even if Redis does not answer.
"""

import os
import socket
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from time import process_time

from quorate.infra.clock import poll
from quorate.infra.object_store.blobs import BlobStore
from quorate.infra.queues.hang_watch import pulse
from quorate.infra.runtime import CheckedStore
from quorate.infra.state_store.state import StateStore
from quorate.schemas.advice import Command, Flag, Wording
from quorate.schemas.errors import Cancelled, LeaseLost, StoreUnavailable
from quorate.schemas.experiment import WEEK_S
from quorate.schemas.messages import BlobRef

LEASE_S = 5.0
"""Seconds after which another loop may replace one that has gone silent. A resume waits for that long."""
RENEW_EVERY_S = 1.0
"""Seconds between two renewals."""
DELETE_BATCH = 100
"""Objects that are deleted before the lease is extended again."""
LARGE_BYTES = 256 * 1024
"""From this size on, a slow connection may need longer than a lease lasts. Below it, a thread is not worth its cost."""
IDLE_S, UNLEASED_S, CALL_S = 45.0, 600.0, 3600.0
"""How long a loop may do nothing: with its lease, before and after that, and in a call that has its own time limits."""
WORKING_SHARE = 0.05
"""A process that uses less of a core does nothing. The threads that watch a loop need about a tenth of that."""
HOLDER = "@holder"
"""The id of the heartbeat that names the last loop until that gives the lease up."""


def loop_name() -> str:
    """Return a new name for a loop in this process."""
    return f"{socket.gethostname()}-{os.getpid()}-{os.urandom(4).hex()}"


def local_process(loop: str) -> int | None:
    """Return the process of the loop with this name, if it is on this machine."""
    host, _, pid = loop.rpartition("-")[0].rpartition("-")
    return int(pid) if host == socket.gethostname() and pid.isdecimal() else None


def last_holder(state: StateStore, run: str) -> str:
    """Return the loop that took the lease last; empty if that has given it up. Raises StoreError."""
    return state.notes(run, [HOLDER]).get(HOLDER, "")


class Lease:
    """The lease of one owner on one run. extended: when (monotonic) the loop itself last extended it."""

    def __init__(self, run: str, owner: str, state: StateStore) -> None:
        self.run, self.owner, self.state = run, owner, state
        self.version = 0
        self._last_renewal = self.extended = float("-inf")
        self._store_is_whole = True

    def acquire(self, *, wait_s: float = 0.0) -> None:
        """Take the lease, waiting at most `wait_s` seconds for it. Raises LeaseLost."""
        if not poll(self._take, wait_s, every_s=0.2):
            in_python = "wait until it has ended, or choose another name"
            hint = Wording(Command("run", Flag("resume")) + " waits for it", in_python)
            raise LeaseLost(f"run {self.run} is owned by another loop", hint=hint)
        self.extended, self._store_is_whole = time.monotonic(), True

    def renewal_due(self) -> bool:
        """Whether it is time to renew the lease: true at most once per `RENEW_EVERY_S` seconds."""
        now = time.monotonic()
        if now - self._last_renewal < RENEW_EVERY_S:
            return False
        self._last_renewal = now
        return True

    def renew(self, version: int) -> bool:
        """Extend the lease, or take it again if it has expired. False if the state store was emptied meanwhile.

        Raises LeaseLost, and Cancelled if an operator has cancelled the run.
        """
        self.version = version
        self._extend()
        if self.state.flagged(self.run, "cancel"):
            raise Cancelled(f"run {self.run} was cancelled")
        whole, self._store_is_whole = self._store_is_whole, True
        return whole

    def release(self) -> None:
        """Give up the run."""
        pulse(UNLEASED_S)
        self.state.release(self.run, self.owner)
        if last_holder(self.state, self.run) == self.owner:
            self.state.beat(self.run, HOLDER, RENEW_EVERY_S / 1000)

    def touch(self) -> None:
        """Extend the lease if the last time was more than a second ago. Raises LeaseLost."""
        if time.monotonic() - self.extended >= RENEW_EVERY_S:
            self._extend()

    @contextmanager
    def calling(self, size: int = LARGE_BYTES) -> Iterator[None]:
        """As `keep_alive`, for a block that waits for a server, and ends by itself if that does not answer."""
        with self.keep_alive(size, CALL_S):
            pulse(CALL_S)
            try:
                yield
            finally:
                pulse(IDLE_S)

    @contextmanager
    def keep_alive(self, size: int = LARGE_BYTES, idle_s: float = IDLE_S) -> Iterator[None]:
        """Keep the lease in this block, unless the process does nothing for `idle_s`. Raises LeaseLost, StoreError.

        size: the bytes that it handles, if its time depends on them.
        """
        self.touch()
        if size < LARGE_BYTES:
            yield
            return
        done, failed = threading.Event(), list[Exception]()
        thread = threading.Thread(target=self._extend_until, args=(done, failed, idle_s), name="lease", daemon=True)
        thread.start()
        try:
            yield
        finally:
            done.set()
            thread.join()
        if failed:
            raise failed[0]

    def _extend_until(self, done: threading.Event, failed: list[Exception], idle_s: float) -> None:
        left_s, used_s = idle_s, process_time()
        while not failed and not done.wait(RENEW_EVERY_S):
            before_s, used_s = used_s, process_time()
            left_s = idle_s if used_s - before_s > WORKING_SHARE * RENEW_EVERY_S else left_s - RENEW_EVERY_S
            try:
                if left_s > 0:
                    self._save()
            except StoreUnavailable:
                continue  # the next attempt may succeed; if none does, the loop itself meets the same error
            except Exception as e:  # the loop has to raise it, not this thread
                failed.append(e)

    def _take(self) -> bool:
        pulse(IDLE_S)
        return self._claim()

    def _claim(self) -> bool:
        if is_taken := self.state.acquire(self.run, self.owner, LEASE_S):
            self.state.beat(self.run, HOLDER, WEEK_S, self.owner)
        return is_taken

    def _extend(self) -> None:
        pulse(IDLE_S)
        self._save()
        self.extended = time.monotonic()  # not in the thread: a loop that hangs in a transfer shows no sign of life

    def _save(self) -> None:
        answer = self.state.save(self.run, self.owner, LEASE_S, str(self.version))
        if answer == "taken" or (answer == "missing" and not self._claim()):
            raise LeaseLost(f"run {self.run} is owned by another loop now")
        if answer == "missing":
            self._store_is_whole = self._store_is_whole and self.state.load(self.run) is not None
            self.state.save(self.run, self.owner, LEASE_S, str(self.version))


class LeasedBlobs(CheckedStore):
    """The object store as the owner of a run uses it: every call extends the lease first, and raises LeaseLost."""

    def __init__(self, blobs: BlobStore, lease: Lease) -> None:
        super().__init__(blobs, lease.touch, "grant")
        self.blobs, self.lease = blobs, lease

    def keys(self, prefix: str) -> Iterator[str]:
        """As BlobStore."""
        self.lease.touch()
        pulse(CALL_S)  # the caller may stop at any key, so the next pulse ends this
        return iter(self.blobs.keys(prefix))

    def put(self, key: str, data: bytes, *, if_absent: bool = False) -> BlobRef:
        """As BlobStore."""
        with self.lease.calling(len(data)):
            return self.blobs.put(key, data, if_absent=if_absent)

    def get(self, ref: BlobRef) -> bytes:
        """As BlobStore."""
        with self.lease.calling(ref.size):
            return self.blobs.get(ref)

    def read(self, key: str, *, limit: int) -> bytes:
        """As BlobStore."""
        with self.lease.calling(limit):
            return self.blobs.read(key, limit=limit)

    def delete(self, *keys: str) -> None:
        """As BlobStore."""
        for start in range(0, len(keys), DELETE_BATCH):
            with self.lease.calling(0):
                self.blobs.delete(*keys[start : start + DELETE_BATCH])
