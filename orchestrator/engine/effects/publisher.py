"""Turns an open task into a message with new grants, and sends it.

A task that is too large for the bus is stored as a document, and the bus gets a `TaskReference` to it.

A run that ends early sends its last evaluation with a lower `rounds.versions`, so that workers know that it is the
last one.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field

from quorate.infra.object_store.blobs import BlobStore, as_seen_by_pool, key_warning, readable, upload_target
from quorate.infra.object_store.presigned import has_token
from quorate.infra.queues.bus import LARGEST, Bus
from quorate.orchestrator.engine.core.state import images_in
from quorate.orchestrator.storage import keys
from quorate.orchestrator.storage.cleanup import discard
from quorate.orchestrator.storage.commits import put_once
from quorate.orchestrator.storage.journal import Journal
from quorate.schemas.base import digest
from quorate.schemas.causes import Cause
from quorate.schemas.errors import BusError
from quorate.schemas.experiment import WEEK_S, Experiment
from quorate.schemas.messages import (
    _OWN_MODEL,
    OWN,
    STARTING,
    BlobRef,
    ClientSlot,
    Description,
    Header,
    Kind,
    Ref,
    Task,
    TaskFailure,
    TaskReference,
    UploadTarget,
)
from quorate.schemas.privacy import Instructions
from quorate.schemas.rounds import stretched
from quorate.schemas.run_records import OpenTask

OUTPUTS = {"describe": "description", "init": "state", "merge": "model"}
"""The name of the output, by the kind of the task."""

MOST_RENEWALS = 10
"""From this attempt on, expired keys count like any other failure, because the task may be longer than all keys."""


def has_outlived_keys(blobs: BlobStore, failure: TaskFailure) -> bool:
    """Whether a task has failed only because the temporary keys of its grants have expired.

    Raises BlobUnavailable until there are new keys, so that the run waits for them as in an outage.
    """
    if failure.code == "client" or failure.cause != Cause.KEY_EXPIRED:
        return False
    if not has_token(blobs.grant(keys.probe(failure.run), "GET", 1)):
        return False
    blobs.put(keys.probe(failure.run), b"probe")
    return failure.attempt < MOST_RENEWALS


@dataclass
class Publisher:
    """Publishes the tasks of one run. documents: keys of the tasks that lie in the store.

    images_of: as in `RunState`.
    """

    run: str
    experiment: Experiment
    blobs: BlobStore
    bus: Bus
    documents: set[str] = field(default_factory=set)
    images_of: Callable[[OpenTask], int] = field(default=lambda _: 0, kw_only=True)

    def warn_of_keys(self, journal: Journal, version: int, sites: Iterable[Description] = ()) -> None:
        """Record a warning if the keys of the store may end before the run, or before the longest task."""
        images = max(map(images_in, sites), default=None)
        task_s = 0.0 if images is None else self.experiment.rounds.working_s(images)
        if reason := key_warning(self.blobs, task_s):
            journal.record("warned", self.bus.clock.now(), version, reason=reason)

    def send(
        self,
        task: OpenTask,
        setting: BlobRef,
        model: BlobRef | None,
        protection: Instructions | None = None,
        *,
        is_last: bool = False,
    ) -> bool:
        """Publish a task. Returns False if it may not have arrived: then send it again. Raises BlobError.

        is_last: the run has its last version.
        """
        told = {"protection": protection if task.kind in ("train", "describe") else None}
        message = self.message(task, setting, model, is_last=is_last).model_copy(update=told)
        text = message.model_dump_json().encode()
        is_small = len(text) <= LARGEST
        try:
            self.bus.send(message if is_small else self.reference(task, message, text), task.site)
        except BusError:
            return False
        return True

    def reference(self, task: OpenTask, message: Task, text: bytes) -> TaskReference:
        """Store the document of a task, and return a reference to it. Raises BlobError."""
        key = keys.task_document(self.run, task.task_id, task.attempt, digest(text))
        blob = put_once(self.blobs, key, text)
        self.documents.add(key)
        document = readable(self._as_seen_by(task), blob, self._ttl(task.kind, self.images_of(task)))
        facts = message.model_dump(include=set(Header.model_fields))
        return TaskReference(**facts, label=message.label, document=document)

    def find_documents(self) -> None:
        """Find the documents that a loop before this one has stored."""
        self.documents = set(self.blobs.keys(keys.task_documents(self.run)))

    def delete_documents(self, is_unneeded: Callable[[str], bool]) -> None:
        """Delete the documents of tasks that are no longer needed. is_unneeded: whether that is true of a task id."""
        gone = [key for key in sorted(self.documents) if is_unneeded(keys.task_of(key, self.run))]
        discard(self.blobs, gone)
        self.documents.difference_update(gone)

    def message(self, task: OpenTask, setting: BlobRef, model: BlobRef | None, *, is_last: bool = False) -> Task:
        """The task with grants that are valid until it must be done, even if it is begun as late as possible.

        The grant of the setting ends earlier: when the loop stops waiting for a task that no worker has begun. The last
        evaluation brings a site its model, so it can be done for a week, which is the longest that S3 grants.
        """
        images = self.images_of(task)
        begun = WEEK_S if is_last and task.site and task.kind == "evaluate" else self._ttl(task.kind, images)
        deadline_s = self.experiment.rounds.working_s(images)
        ttl = begun + deadline_s
        store = self._as_seen_by(task)
        if task.kind in STARTING:
            deadline_s = self.experiment.start_s
            ttl = begun + stretched(deadline_s)
        inputs = {"model": model} | task.inputs
        return Task(
            run=self.run, task_id=task.task_id, attempt=task.attempt, kind=task.kind, base=task.base, group=task.group,
            clients=tuple(self._slot(store, task, client, ttl) for client in task.clients),
            setting=readable(store, setting, begun),
            inputs={name: readable(store, blob, ttl) for name, blob in inputs.items() if blob},
            outputs=self._outputs(store, task, ttl), seed=self.experiment.seed, stacked=task.stacked,
            deadline_s=deadline_s, portion=task.portion,
        )  # fmt: skip

    def _slot(self, store: BlobStore, task: OpenTask, client: str, ttl: float) -> ClientSlot:
        state = None
        private = task.private.get(client)
        if private is not None:
            state = Ref(blob=private) if private.key.startswith(OWN) else readable(store, private, ttl)
        return ClientSlot(client=client, private=state, outputs=self._uploads(store, task, client, ttl))

    def _uploads(self, store: BlobStore, task: OpenTask, client: str, ttl: float) -> dict[str, UploadTarget]:
        kinds = {}
        if task.kind == "train" and not task.stacked:
            kinds = {"update": "updates"} if task.site else {"update": "updates", "private": "private"}
        elif task.kind == "evaluate" and self.experiment.evaluate.personal and not task.site:
            kinds = {"private": "personal"}
        elif client in task.lenders:
            kinds = {_OWN_MODEL: _OWN_MODEL}
        return {
            name: upload_target(store, keys.upload(self.run, kind, task.task_id, task.attempt, client), ttl)
            for name, kind in kinds.items()
        }

    def _outputs(self, store: BlobStore, task: OpenTask, ttl: float) -> dict[str, UploadTarget]:
        if task.stacked:
            key = keys.upload(self.run, "updates", task.task_id, task.attempt, keys.STACK)
            return {"updates": upload_target(store, key, ttl)}
        name = OUTPUTS.get(task.kind)
        return {name: upload_target(store, keys.start(self.run, task.task_id, task.attempt), ttl)} if name else {}

    def _as_seen_by(self, task: OpenTask) -> BlobStore:
        return self.blobs if task.site else as_seen_by_pool(self.blobs)

    def _ttl(self, kind: Kind, images: int) -> float:
        return self.experiment.start_s if kind in STARTING else self.experiment.rounds.queued_s(images)
