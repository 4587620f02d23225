"""A task that is too large for the bus: its document lies in the store, and a reference to it goes in its place."""

import contextlib
import json
import time
from pathlib import Path

import pytest
from pydantic import ValidationError

from quorate import ConfigError
from quorate.infra.object_store.blobs import readable
from quorate.infra.queues.bus import LARGEST, LocalBus
from quorate.orchestrator.engine.effects.publisher import Publisher
from quorate.schemas.errors import BlobCorrupt, BlobMissing, GrantRefused
from quorate.schemas.messages import Ref, TaskReference, read_message
from quorate.workers.execution.blob_client import BlobClient
from quorate.workers.execution.task_inputs import fetch_task
from tests.support.product import BlobRef, FileBlobs, OpenTask, Task, keys
from tests.support.toys import experiment

REF = BlobRef(key="k", sha256="0" * 64, size=0)


class Sent(Publisher):
    """A way out, and the messages that came of it."""

    def __init__(self, root: Path) -> None:
        self.messages: list[str] = []
        super().__init__("r", experiment(), FileBlobs(root), LocalBus(self.messages.append))


def _asked(count: int, attempt: int = 1) -> OpenTask:
    clients = tuple(f"client-{n}" for n in range(count))
    return OpenTask(task_id="v0-many", kind="train", base=0, clients=clients, attempt=attempt, asked_at=0.0)


@pytest.fixture
def way(tmp_path: Path) -> Sent:
    return Sent(tmp_path)


def test_what_fits_on_the_bus_goes_as_it_is(way: Sent) -> None:
    way.send(_asked(3), REF, REF)
    assert isinstance(read_message(way.messages[0]), Task)
    assert list(way.blobs.keys(keys.root("r"))) == []


def test_what_does_not_fit_goes_as_a_letter_and_is_the_same_task(way: Sent) -> None:
    way.send(_asked(1000), REF, REF)
    reference = read_message(way.messages[0])
    assert isinstance(reference, TaskReference) and len(way.messages[0]) < 2000
    task = fetch_task(reference, BlobClient())
    assert len(task.model_dump_json()) > LARGEST
    assert (task.attempt_id, task.label, task.deadline_s) == (
        reference.attempt_id,
        reference.label,
        reference.deadline_s,
    )
    assert [slot.client for slot in task.clients] == list(_asked(1000).clients)


def test_a_document_is_deleted_when_nobody_may_do_its_task_any_more(way: Sent) -> None:
    for attempt in (1, 2):
        way.send(_asked(1000, attempt), REF, REF)
    later = Sent(Path(way.blobs.root))  # type: ignore[attr-defined]
    later.find_documents()  # another life of the loop
    later.delete_documents(lambda task_id: task_id != "v0-many")
    assert len(list(way.blobs.keys(keys.task_documents("r")))) == 2
    later.delete_documents(lambda task_id: True)
    assert list(way.blobs.keys(keys.task_documents("r"))) == [] and not later.documents


def test_a_worker_opens_only_what_the_reference_promises(way: Sent) -> None:
    way.send(_asked(1000), REF, REF)
    reference = read_message(way.messages[0])
    assert isinstance(reference, TaskReference)
    ref = reference.document.blob
    second = fetch_task(reference, BlobClient()).model_copy(update={"attempt": 2})
    other = way.blobs.put("other", second.model_dump_json().encode())
    vast = reference.document.model_copy(update={"blob": ref.model_copy(update={"size": 2**40})})
    changed = reference.document.model_copy(update={"blob": ref.model_copy(update={"sha256": "0" * 64})})
    garbage = way.blobs.put("garbage", b"{}")
    for document, error, said in (
        (readable(way.blobs, other, 60), ConfigError, "another task"),
        (readable(way.blobs, garbage, 60), ConfigError, "not understood"),
        (vast, ConfigError, "at most"),
        (changed, BlobCorrupt, "hash"),
    ):
        with pytest.raises(error, match=said):
            fetch_task(reference.model_copy(update={"document": document}), BlobClient())
    way.blobs.delete(ref.key)
    with pytest.raises(BlobMissing):
        fetch_task(reference, BlobClient())


def test_what_is_neither_task_nor_letter_is_complained_of_as_the_nearer_one(way: Sent) -> None:
    way.send(_asked(1000), REF, REF)
    reference = json.loads(way.messages[0])
    with pytest.raises(ValidationError, match="for TaskReference"):
        read_message(json.dumps(reference | {"attempt": 0}))
    with pytest.raises(ValidationError, match="for Task"):
        read_message("{}")


class Store(BlobClient):
    """Of a worker in front of a store that knows the time."""

    def __init__(self, says: Exception | None) -> None:
        super().__init__()
        self.says, self.asked = says, 0

    def get(self, ref: Ref) -> bytes:
        self.asked += 1
        if self.says:
            raise self.says
        return b""


@pytest.mark.parametrize(("life_s", "asked"), [(60.0, 0), (-60.0, 1)])
def test_whether_grants_have_run_out_is_asked_of_the_store_if_the_own_clock_says_so(
    way: Sent, life_s: float, asked: int
) -> None:
    way.send(_asked(1), REF, REF)
    task = read_message(way.messages[0])
    assert isinstance(task, Task) and task.setting.grant is not None
    grant = task.setting.grant.model_copy(update={"expires": time.time() + life_s})
    task = task.model_copy(update={"setting": task.setting.model_copy(update={"grant": grant})})
    right = Store(None)
    assert (fetch_task(task, right), right.asked) == (task, asked)  # the store says that they hold: the clock is wrong
    refusing = Store(GrantRefused("GET answered 403"))
    with pytest.raises(GrantRefused) if asked else contextlib.nullcontext():
        fetch_task(task, refusing)
