"""Blobs over a bad connection: cut transfers and a store that does not answer, until the task's deadline."""

import contextlib
import socket
import threading
import time
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from types import SimpleNamespace
from unittest.mock import Mock

import pytest
from pydantic import SecretStr

from quorate.infra.object_store import presigned
from quorate.schemas.errors import BlobCorrupt, BlobMissing, ConnectionTooSlow, GrantRefused
from quorate.schemas.messages import Grant, Ref, UploadTarget
from quorate.workers.execution import bandwidth, blob_client
from quorate.workers.execution.blob_client import BlobClient, FutureUpload
from tests.support.product import BlobRef, BlobUnavailable, digest

DATA = bytes(range(256)) * 1000
REF = BlobRef(key="k", sha256=digest(DATA), size=len(DATA))
MODEL = bytes(20_000_000)


class ObjectStore(ThreadingHTTPServer):
    """An object store with one key. faults: what it does with the next requests instead of answering them."""

    daemon_threads = True

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 65536)
        self.stored: bytes | None = None
        self.faults: list[str] = []
        self.requests = 0

    def ref(self) -> Ref:
        return Ref(blob=REF, grant=self.grant("GET"))

    def upload_target(self) -> UploadTarget:
        return UploadTarget(key="k", put=self.grant("PUT"), get=self.grant("GET"))

    def grant(self, method: str) -> Grant:
        url = SecretStr(f"http://127.0.0.1:{self.server_port}/k")
        return Grant.model_validate({"url": url, "method": method, "expires": time.time() + 60})


class Handler(BaseHTTPRequestHandler):
    """Serves one request."""

    server: ObjectStore

    def do_GET(self) -> None:
        self.server.requests += 1
        fault = self.server.faults.pop(0) if self.server.faults else ""
        if fault.isdigit() or self.server.stored is None:
            return self.respond(int(fault or 404))
        self.respond(200, self.server.stored, cut=fault == "cut")

    def do_PUT(self) -> None:
        self.server.requests += 1
        fault = self.server.faults.pop(0) if self.server.faults else ""
        length = int(self.headers["content-length"])
        if fault == "cut":
            self.rfile.read(length // 2)
            self.close_connection = True
            return
        data = self.rfile.read(length)
        if len(data) < length:
            self.close_connection = True
            return
        if fault.isdigit() or self.server.stored is not None:
            return self.respond(int(fault or 412))
        self.server.stored = data
        if fault == "unanswered":
            self.close_connection = True
            return
        self.respond(200)

    def respond(self, status: int, body: bytes = b"", *, cut: bool = False) -> None:
        self.send_response(status)
        self.send_header("content-length", str(len(body)))
        if status in (429, 503):
            self.send_header("retry-after", "60")  # MinIO says so each time
        self.end_headers()
        with contextlib.suppress(ConnectionError):  # the client may give up
            self.wfile.write(body[: len(body) // 2] if cut else body)
        self.close_connection = True

    def log_message(self, *_: object) -> None:
        """Say nothing."""


@pytest.fixture
def store() -> Iterator[ObjectStore]:
    with ObjectStore() as made:
        thread = threading.Thread(target=made.serve_forever, kwargs={"poll_interval": 0.01})
        thread.start()
        yield made
        made.shutdown()
        thread.join()


@pytest.fixture
def client(monkeypatch: pytest.MonkeyPatch) -> BlobClient:
    monkeypatch.setattr(blob_client, "FIRST_WAIT_S", 0.01)
    made = BlobClient()
    made.start_task(60.0)
    return made


def test_a_download_that_is_cut_is_done_again_and_never_taken_for_the_whole(
    store: ObjectStore, client: BlobClient
) -> None:
    store.stored, store.faults = DATA, ["cut", "cut"]
    assert client.get(store.ref()) == DATA
    assert store.requests == 3


def test_an_upload_that_is_cut_is_done_again(store: ObjectStore, client: BlobClient) -> None:
    store.faults = ["cut"]
    assert client.upload(store.upload_target(), DATA) == (REF, DATA)
    assert store.stored == DATA


def test_an_upload_whose_answer_is_lost_finds_its_own_bytes(store: ObjectStore, client: BlobClient) -> None:
    store.faults = ["unanswered"]
    assert client.upload(store.upload_target(), DATA) == (REF, DATA)
    assert store.stored == DATA


@pytest.mark.parametrize("answer", ["503", "429"])
def test_a_store_that_says_later_is_asked_within_seconds_whatever_it_proposes(
    store: ObjectStore, client: BlobClient, answer: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    store.stored, store.faults = DATA, [answer] * 4  # the connection pool gives up after four
    waits: list[float] = []
    monkeypatch.setattr(time, "sleep", waits.append)
    assert client.get(store.ref()) == DATA
    assert store.requests == 5
    assert 0 < sum(waits) < 30


def test_a_write_that_meets_another_one_is_done_again(store: ObjectStore, client: BlobClient) -> None:
    """S3 answers 409 during another conditional write to the key: the next attempt is stored, or gets 412."""
    store.faults = ["409"]
    assert client.upload(store.upload_target(), DATA) == (REF, DATA)
    assert (store.stored, store.requests) == (DATA, 2)
    store.faults = ["409"]
    other = DATA[::-1]
    assert client.upload(store.upload_target(), other) == (REF, DATA)
    assert store.stored == DATA


@pytest.mark.parametrize(("answer", "error"), [("404", BlobMissing), ("403", GrantRefused)])
def test_what_a_store_says_for_good_is_not_asked_again(
    store: ObjectStore, client: BlobClient, answer: str, error: type[Exception]
) -> None:
    store.faults = [answer]
    with pytest.raises(error):
        client.get(store.ref())
    assert store.requests == 1


@pytest.mark.parametrize(("size", "deadline_s", "answer_s"), [(1000, 600, 30), (3e6, 600, 150), (3e6, 60, 30)])
def test_the_answer_to_an_upload_may_take_as_long_as_a_slow_proxy_needs_to_pass_it_on(
    store: ObjectStore, client: BlobClient, monkeypatch: pytest.MonkeyPatch, *, size, deadline_s, answer_s
) -> None:
    request = Mock(return_value=SimpleNamespace(status=200))
    monkeypatch.setattr(presigned, "pool", lambda: SimpleNamespace(request=request))
    client.start_task(deadline_s)
    client.upload(store.upload_target(), bytes(int(size)))
    assert request.call_args.kwargs["timeout"].read_timeout == pytest.approx(answer_s)


def test_wrong_bytes_are_not_asked_for_again(store: ObjectStore, client: BlobClient) -> None:
    store.stored = DATA[::-1]
    with pytest.raises(BlobCorrupt):
        client.get(store.ref())
    assert store.requests == 1


def test_at_the_deadline_of_the_task_it_gives_up(
    store: ObjectStore, client: BlobClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    waits: list[float] = []  # time passes while it waits, and at no other time
    monkeypatch.setattr(blob_client, "time", SimpleNamespace(monotonic=lambda: sum(waits), sleep=waits.append))
    store.stored, store.faults = DATA, ["cut"] * 1000
    client.start_task(0.65)
    with pytest.raises(BlobUnavailable):
        client.get(store.ref())
    assert waits == [0.01, 0.02, 0.04, 0.08, 0.16]  # 0.31 s; 0.32 more are within 0.65, not within 0.9 of it
    assert store.requests == 6


@pytest.fixture
def slow(client: BlobClient, monkeypatch: pytest.MonkeyPatch) -> BlobClient:
    """A client with 2 MB per second, whose bandwidth counts after a tenth of the deadline, however short that is.

    Its time passes only while bytes move.
    """
    now, moved, update = 0.0, 0, bandwidth.BandwidthMeter.update

    def move(meter: bandwidth.BandwidthMeter, transferred: int) -> None:
        nonlocal now, moved
        now, moved = now + max(0, transferred - moved) / 2e6, transferred
        update(meter, transferred)

    monkeypatch.setattr(bandwidth.BandwidthMeter, "update", move)
    monkeypatch.setattr(bandwidth, "MIN_MEASURED_S", 0.0)
    for module in (bandwidth, blob_client):
        monkeypatch.setattr(module, "time", SimpleNamespace(monotonic=lambda: now, sleep=time.sleep))
    return client


def test_a_model_that_cannot_come_in_time_is_refused_at_once_with_the_reason_and_the_cure(
    store: ObjectStore, slow: BlobClient
) -> None:
    store.stored = MODEL
    slow.start_task(5.0)
    ref = Ref(blob=BlobRef(key="k", sha256=digest(MODEL), size=len(MODEL)), grant=store.grant("GET"))
    with pytest.raises(
        ConnectionTooSlow, match=r"^transferring 20 MB takes about \d+ s at 1\d Mbit per second"
    ) as said:
        slow.get(ref)
    assert "but the deadline is 5 s" in said.value.message
    advised = int(said.value.hint.removeprefix("raise rounds.deadline_s to at least "))
    assert 20 <= advised <= 30  # 10 s for the model, and as long for an update
    assert blob_client.time.monotonic() < 1 and store.requests == 1


def test_a_model_that_comes_in_time_is_not_refused_and_what_goes_back_is_seen_beforehand(
    store: ObjectStore, slow: BlobClient
) -> None:
    store.stored = MODEL[:3_000_000]
    slow.start_task(4.0)
    ref = Ref(blob=BlobRef(key="k", sha256=digest(store.stored), size=len(store.stored)), grant=store.grant("GET"))
    assert slow.get(ref) == store.stored  # 1.5 s
    slow.check_upload(3_000_000)
    with pytest.raises(ConnectionTooSlow, match=r"^transferring 20 MB takes about"):
        slow.check_upload(20_000_000)


def test_an_upload_that_cannot_end_in_time_is_refused(store: ObjectStore, slow: BlobClient) -> None:
    slow.start_task(5.0, "start_s")
    with pytest.raises(ConnectionTooSlow, match=r"raise start_s to at least 1\d\)$") as said:
        slow.upload(store.upload_target(), MODEL)
    assert "the deadline is 5 s" in said.value.message and store.stored is None


def test_version_0_tells_whether_updates_can_come_in_time(store: ObjectStore, slow: BlobClient) -> None:
    slow.start_task(600.0, "start_s")
    with pytest.raises(ConnectionTooSlow, match=r"the deadline is 3 s \(raise rounds.task_s to at least [12]\d\)$"):
        slow.upload(store.upload_target(), MODEL, FutureUpload(len(MODEL), deadline_s=3.0))
    slow.start_task(600.0, "start_s")
    stored, _ = slow.upload(store.upload_target(), MODEL[:2_000_000], FutureUpload(2_000_000, deadline_s=3.0))
    assert stored.size == 2_000_000
