"""Reads and writes blobs by grant, and retries until the task's deadline while the object store does not answer.

Final answers (missing, corrupt, refused, already written) are not retried. A transfer that cannot finish before the
deadline is not started, or is aborted.
"""

import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import TypeVar

import structlog
from tenacity import RetryCallState, Retrying, retry_if_exception_type, wait_exponential

from quorate.infra import activity
from quorate.infra.object_store import blobs
from quorate.infra.object_store.presigned import Progress, has_token
from quorate.schemas.base import digest
from quorate.schemas.errors import BlobCorrupt, BlobExists, BlobMissing, BlobUnavailable, ConfigError, ConnectionTooSlow
from quorate.schemas.messages import BlobRef, Grant, Ref, UploadTarget
from quorate.workers.execution.bandwidth import BandwidthMeter, too_slow

FIRST_WAIT_S, MAX_WAIT_S = 0.5, 5.0
"""The wait before the first retry, and the longest one; the wait doubles in between."""
REPORTING_SHARE = 0.1
"""The share of a task's deadline that is left for reporting a failure."""
ROUND_DEADLINE = "rounds.deadline_s"
"""The experiment's key for the deadline of tasks in the rounds."""

T = TypeVar("T")
log = structlog.get_logger()


@dataclass(frozen=True)
class FutureUpload:
    """What a later task will have to upload, in bytes, and the deadline that it will have."""

    size: int
    deadline_s: float


class BlobClient:
    """The blobs of one task at a time. Call `start_task` with each.

    files: whether grants may name files. At a site they may not, or someone else could choose which of its files are
    read and written. retry_until, deadline: by `time.monotonic`; no retry starts after the first, and the loop does not
    wait for a result after the second. bandwidth: as measured by the task's last transfer.
    before_upload: gets the key and the bytes of every upload, and may raise to prevent it.
    """

    def __init__(self, *, files: bool = True, before_upload: Callable[[str, bytes], None] | None = None) -> None:
        self.files, self._before_upload = files, before_upload
        self.started = self.retry_until = self.deadline = float("-inf")
        self.deadline_key, self.bandwidth = ROUND_DEADLINE, BandwidthMeter(0.0)
        self.is_transferring = False

    def start_task(self, deadline_s: float, deadline_key: str = ROUND_DEADLINE) -> None:
        """Begin a task that has `deadline_s` seconds. deadline_key: the experiment's key for them."""
        self.started, self.deadline_key, self.bandwidth = time.monotonic(), deadline_key, BandwidthMeter(deadline_s)
        self.retry_until = self.started + (1 - REPORTING_SHARE) * deadline_s
        self.deadline = self.started + deadline_s

    def get(self, ref: Ref) -> bytes:
        """The bytes of a blob. Raises BlobError (GrantRefused, BlobMissing, ...), ConnectionTooSlow, ConfigError."""
        self._check_grants(ref.grant)
        size = ref.blob.size
        return self._retry(lambda: blobs.get(ref, self._monitor(size, afterwards=size)))  # an update of that size

    def upload(self, target: UploadTarget, data: bytes, later: FutureUpload | None = None) -> tuple[BlobRef, bytes]:
        """Write a blob; the reference and the bytes now under the key, which an earlier attempt may have written.

        Raises BlobError, ConfigError, and ConnectionTooSlow, also if `later` could not be uploaded in time.
        """
        self._check_grants(target.put, target.get)
        activity.check()
        if self._before_upload:
            self._before_upload(target.key, data)
        try:
            with activity.meanwhile("uploading"):
                return self._retry(lambda: self._put(target, data, later)), data
        except BlobExists:
            stored = self._retry(lambda: blobs.fetch(target.get, limit=2 * len(data) + 2**20))
            return BlobRef(key=target.key, sha256=digest(stored), size=len(stored)), stored

    def check_upload(self, size: int) -> None:
        """Raise ConnectionTooSlow if `size` bytes cannot be uploaded in time at the bandwidth of the last transfer."""
        now = time.monotonic()
        if self.bandwidth.rate and not self.bandwidth.can_transfer(size, self.deadline - now):
            raise self._too_slow(size, self.bandwidth.rate, now - self.started)

    def _put(self, target: UploadTarget, data: bytes, later: FutureUpload | None) -> BlobRef:
        monitor = self._monitor(len(data), later=later)

        def progress(transferred: int) -> None:
            activity.report("uploading", transferred, len(data))
            monitor(transferred)

        try:
            return blobs.put(target, data, progress, (self.deadline - self.started) / 2)
        except BlobUnavailable:
            if has_token(target.get):  # a store may cut an upload whose keys have expired, but it answers a GET
                with suppress(BlobMissing, BlobCorrupt, BlobUnavailable):
                    blobs.fetch(target.get, limit=0)
            raise

    def _monitor(self, size: int, *, afterwards: int = 0, later: FutureUpload | None = None) -> Progress:
        """A progress callback that raises ConnectionTooSlow as soon as the transfer cannot succeed.

        afterwards: how many bytes the task will have to transfer after this.
        """
        now = time.monotonic()
        before_s, within_s = now - self.started, self.deadline - now
        self.bandwidth = meter = BandwidthMeter(min(within_s, later.deadline_s) if later else within_s)

        def progress(transferred: int) -> None:
            activity.check()
            meter.update(transferred)
            if not meter.rate:
                return
            if not meter.can_transfer(size - transferred, self.deadline - time.monotonic()):
                raise self._too_slow(size, meter.rate, before_s + afterwards / meter.rate)
            if later and not meter.can_transfer(later.size, later.deadline_s):
                raise too_slow(later.size, meter.rate, later.deadline_s, "rounds.task_s", other_s=size / meter.rate)

        return progress

    def _too_slow(self, size: int, rate: float, other_s: float) -> ConnectionTooSlow:
        return too_slow(size, rate, self.deadline - self.started, self.deadline_key, other_s)

    def _check_grants(self, *grants: Grant | None) -> None:
        urls = [grant.url.get_secret_value().lower() for grant in grants if grant]
        if not self.files and not all(url.startswith(("http://", "https://")) for url in urls):
            raise ConfigError("a site accepts only grants for an S3 store, not for files")

    def _retry(self, call: Callable[[], T]) -> T:
        retrying = Retrying(
            retry=retry_if_exception_type(BlobUnavailable),
            wait=wait_exponential(FIRST_WAIT_S, max=MAX_WAIT_S),
            stop=lambda state: time.monotonic() + state.upcoming_sleep > self.retry_until,
            before_sleep=_log_retry,
            sleep=time.sleep,
            reraise=True,
        )
        return retrying(lambda: self._transfer(call))

    def _transfer(self, call: Callable[[], T]) -> T:
        activity.check()
        self.is_transferring = not self.files  # a hung disk does not fail by itself
        try:
            return call()
        finally:
            self.is_transferring = False


def _log_retry(state: RetryCallState) -> None:
    log.warning("the object store does not answer, retrying", error=str(state.outcome and state.outcome.exception()))
