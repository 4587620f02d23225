"""Tells Celery's monitors how a task ended. They get no more than the answer that has reached the run."""

import json

from quorate.infra.queues.bus import TaskFailed
from quorate.infra.state_store.stream import Author, Entry, StreamWriter
from quorate.schemas.errors import ApprovalPending, BlobMissing, GrantRefused, KeyExpired, StillEncoding

LATE: dict[type[Exception] | None, str] = {
    BlobMissing: "an input is no longer stored: ",
    **dict.fromkeys((GrantRefused, KeyExpired), "a grant is not valid any more: "),
    StillEncoding: "",
    ApprovalPending: "",
}
"""The errors of a task that has waited too long or must wait longer, with the words that precede their message."""


class LastAnswer:
    """A stream that remembers what it took last. At a site it lies behind the gate, so the ledger has that too."""

    def __init__(self, stream: StreamWriter) -> None:
        self._stream = stream
        self._last: tuple[Author, str] | None = None

    def append(self, run: str, author: Author, body: str) -> Entry:
        """As StreamWriter."""
        entry = self._stream.append(run, author, body)
        self._last = author, body
        return entry

    def take_failure(self, error_type: type[Exception] | None) -> TaskFailed | None:
        """Why the task since the last call has failed, or None. error_type: of the error that ended it."""
        last, self._last = self._last, None
        answer = json.loads(last[1]) if last else {}
        if last is None or answer.get("early"):
            return TaskFailed("no answer reached the run: see the worker's log")
        if last[0] == "failure":
            prefix = LATE.get(error_type, "refused: " if answer.get("refused") else "")
            return TaskFailed(prefix + answer["message"], error_type in LATE)
        results = answer.get("results", ())
        if failed := [result for result in results if result.get("failed")]:
            first = f"{failed[0]['client']}: {failed[0]['failed']}"
            return TaskFailed(f"{len(failed)} of {len(results)} owners failed; {first}" if results[1:] else first)
        return None
