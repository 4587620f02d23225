"""How a loop survives an outage of its stores: it waits, and then goes on from the last commit as after a restart."""

import functools
import time
from collections import defaultdict
from collections.abc import Callable
from math import inf

import structlog
from tenacity import RetryCallState, Retrying, retry_if_exception_type, stop_after_delay, wait_exponential

from quorate.infra.object_store.blobs import BlobStore
from quorate.infra.queues.hang_watch import pulse
from quorate.infra.terminal.formatting import echo
from quorate.orchestrator.storage import keys
from quorate.orchestrator.storage.journal import Journal
from quorate.orchestrator.storage.lease import UNLEASED_S, Lease
from quorate.schemas.advice import Command, Flag
from quorate.schemas.errors import BlobUnavailable, BusError, KeyHolderUnavailable, QuorateError, StoreUnavailable
from quorate.schemas.messages import TaskFailure
from quorate.schemas.waiting import KEY_HOLDER

TRANSIENT = (BlobUnavailable, StoreUnavailable, BusError)
"""Errors after which a loop may go on, because a server does not answer. Any other error of a store ends the loop."""
FIRST_S, LONGEST_S = 0.5, 3.0
"""The wait before the first retry, and the longest one. Each is twice as long as the one before."""
RECOVERED_S = 30.0
"""A loop that has worked for this long had its stores back: the next error begins a new outage."""
NOTABLE_S = 30.0
"""The result names a key holder that was away for so long."""

log = structlog.get_logger()


@functools.cache
def warn_once(line: str) -> None:
    """Tell the user something about a server: once, however often a connection is tried."""
    echo(f"warning: {line}", err=True)


def rule_out_outage(blobs: BlobStore, run: str, failure: TaskFailure) -> None:
    """Raise BlobUnavailable if a task may have failed because the store takes no writes, as on a full disk.

    The loop writes nothing until a version closes. Without this test the run would use up its retries meanwhile.
    """
    if failure.code == "infra" and not failure.pending:
        blobs.put(keys.probe(run), b"probe")


def with_retries[T](call: Callable[[], T], limit_s: float) -> T:
    """Call until the server answers, for at most `limit_s` seconds. Raises what `call` raises.

    Only for a run that exists: for a new one, a server that is down looks the same as a wrong address.
    """

    def announce(state: RetryCallState) -> None:
        pulse(UNLEASED_S)
        if state.outcome and state.attempt_number == 1:
            echo(f"warning: {state.outcome.exception()}; waiting for it, at most {limit_s:g} s", err=True)

    retrying = Retrying(
        retry=retry_if_exception_type(TRANSIENT),
        wait=wait_exponential(FIRST_S, max=LONGEST_S),
        stop=stop_after_delay(limit_s),
        before_sleep=announce,
        sleep=time.sleep,
        reraise=True,
    )
    return retrying(call)


class OutageLog:
    """Keeps for how long each store was away, until a commit has that in its journal.

    waited: seconds by store since the loop last went on. unsaved: what was recorded at `version`, whose events the loop
    drops if it has to load that version again. began: Unix seconds of the first attempt to run.
    """

    def __init__(self, began: float | None = None) -> None:
        self.waited, self.unsaved = defaultdict[str, float](float), defaultdict[str, float](float)
        self.away, self.since, self.version = "", 0.0, -1
        self.began = began

    def note(self, error: QuorateError | None) -> None:
        """Note which store does not answer from now on, or with None that all do."""
        now = time.monotonic()
        if self.away:
            self.waited[self.away] += now - self.since
        self.away = "" if error is None else "objects" if isinstance(error, BlobUnavailable) else "redis"
        if isinstance(error, KeyHolderUnavailable):
            self.away = KEY_HOLDER
        self.since = now

    def record(self, journal: Journal, at: float, version: int) -> None:
        """Record the outages in the journal of a loop that has just loaded this version, or ends without one."""
        self.note(None)
        if version != self.version:
            self.version = version
            self.unsaved.clear()
        for store in list(self.waited):
            self.unsaved[store] += self.waited.pop(store)
        for store, seconds in self.unsaved.items():
            journal.record("recovered", at, version, store=store, seconds=round(seconds, 1))
            if store == KEY_HOLDER and seconds >= NOTABLE_S:
                reason = f"the run waited {seconds:.0f} s for {store}"
                journal.record("warned", at, version, reason=reason)


class Backoff:
    """Waits between the retries of one run, and measures how long its stores have been away.

    One attempt is the run itself, so the limit and the waits begin anew with each outage. Tenacity counts from the
    first attempt, and would give up at once if a run is older than the limit.
    Measures with the monotonic clock, so that a change of the wall clock does no harm.
    outlasts_key_holder: the limit does not apply while that is away.
    """

    def __init__(self, lease: Lease, limit_s: float, *, outlasts_key_holder: bool = False) -> None:
        self.lease, self.limit_s, self.outlasts_key_holder = lease, limit_s, outlasts_key_holder
        self.resumed = time.monotonic()
        self.since: float | None = None
        self.version, self.wait_s = 0, FIRST_S

    def left_s(self, error: QuorateError) -> float:
        """How much longer the run waits if this error persists."""
        if self.outlasts_key_holder and isinstance(error, KeyHolderUnavailable):
            return inf
        return self.limit_s - self._away_s()

    def wait(self, error: QuorateError) -> None:
        """Wait before the next retry. After `limit_s` seconds without the stores, raise the error and how to go on."""
        away = self._away_s()
        if self.left_s(error) <= 0:
            go_on = f"given up after {away:.0f} s; go on with: " + Command("run", Flag("resume", self.lease.run))
            raise type(error)(error.message, hint=go_on) from None
        log.warning(
            "a store does not answer, waiting for it", run=self.lease.run, error=error.message, s=round(away, 1)
        )
        time.sleep(self.wait_s)
        self.wait_s = min(2 * self.wait_s, LONGEST_S)
        self.version, self.resumed = self.lease.version, time.monotonic()

    def _away_s(self) -> float:
        """How long the present outage has lasted. If the loop had recovered, a new one begins now."""
        now = time.monotonic()
        if self.since is None or self._recovered():
            self.since, self.wait_s = now, FIRST_S
        return now - self.since

    def _recovered(self) -> bool:
        # Time spent hanging in one operation does not count: only until the lease was last extended.
        return self.lease.version > self.version or self.lease.extended - self.resumed > RECOVERED_S
