"""How the scores of a last evaluation reach the loop before the owners have fitted their own models.

They travel as an `early` manifest in the stream. A loop in the worker's own process cannot read the stream until the
task has ended, so it listens here.
"""

from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, suppress
from contextvars import ContextVar

from quorate.infra.state_store.stream import StreamWriter
from quorate.schemas.base import set_to
from quorate.schemas.errors import QuorateError
from quorate.schemas.messages import ClientResult, Manifest, Task, to_loop

_listener: ContextVar[Callable[[Manifest], None] | None] = ContextVar("early_scores_listener", default=None)


def early_scores_to(listener: Callable[[Manifest], None]) -> AbstractContextManager[None]:
    """Pass on the early manifests of the tasks that this thread executes in the block."""
    return set_to(_listener, listener)


def early_manifest(task: Task, worker: str, results: Sequence[ClientResult]) -> Manifest:
    """The scores of a task that goes on."""
    return Manifest(
        run=task.run, task_id=task.task_id, attempt=task.attempt, worker=worker, results=tuple(results), seconds=0,
        early=True,
    )  # fmt: skip


def send_early(manifest: Manifest, stream: StreamWriter) -> None:
    """Send an early manifest. A failure must not end the task, whose answer has the same scores."""
    with suppress(QuorateError, OSError):
        if listener := _listener.get():
            listener(Manifest.model_validate_json(to_loop(manifest)))
        else:
            stream.append(manifest.run, "manifest", to_loop(manifest))
