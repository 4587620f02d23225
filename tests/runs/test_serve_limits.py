"""`quorate serve` refuses wrong, huge, truncated and slow uploads with the cause, and its memory stays flat."""

import gc
import json
import select
import socket
import struct
import threading
import tracemalloc
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import replace
from http.client import HTTPConnection, HTTPResponse
from queue import SimpleQueue

import pytest
from PIL import Image

from quorate.use.serving import predictor, server
from tests.stack.servers import eventually
from tests.support.odd_images import chunk, picture, saved
from tests.support.serving import HANGS_S, LIMITS, begin_upload, coloured, metrics, opened, run, served
from tests.support.toys import ToyBackbone

__all__ = ["run"]

PHOTO = saved(Image.fromarray(picture(300, 200)), "JPEG")
FORM = {"Content-Type": "multipart/form-data; boundary=b"}
FIELD = b'--b\r\nContent-Disposition: form-data; name="image"; filename="a.png"\r\n\r\n' + coloured("blue") + b"\r\n"


@pytest.fixture(scope="module")
def client(run):
    with served(opened(run)) as made:
        yield made


def announcing(side):
    """A small PNG whose header announces so many pixels a side."""
    header = chunk(b"IHDR", struct.pack(">IIBBBBB", side, side, 8, 2, 0, 0, 0))
    return coloured("blue")[:8] + header + coloured("blue")[33:]


def answer_on(connection):
    """The status and the JSON of the response."""
    with HTTPResponse(connection) as response:
        response.begin()
        return response.status, json.load(response)


REFUSED = {
    "empty": (b"", {}, 400, "no body"),
    "text": (b"a cat", {}, 400, "cannot read the image: not an image (png, jpeg"),
    "archive": (b"PK\x03\x04" + bytes(100), {}, 400, "a zip archive"),
    "truncated": (PHOTO[: len(PHOTO) // 2], {}, 400, "truncated"),
    "bomb": (announcing(10_000), {}, 400, "10000 x 10000 pixels are too many"),
    "larger bomb": (announcing(100_000), {}, 400, "decompression bomb"),
    "huge": (bytes(10**6 + 1), {}, 413, "larger than 1 MB"),
    "gzip": (PHOTO, {"Content-Encoding": "gzip"}, 415, "without Content-Encoding"),
    "no form": (PHOTO, FORM, 400, "lacks the boundary"),
    "damaged form": (b"--b\r\n" + PHOTO, FORM, 400, "not the multipart form"),
    "no boundary": (FIELD, {"Content-Type": "multipart/form-data"}, 400, "no boundary"),
    "truncated form": (FIELD, FORM, 400, "the form is truncated"),
    "two files": (FIELD + FIELD + b"--b--\r\n", FORM, 400, "exactly one field"),
}


@pytest.mark.parametrize("case", REFUSED)
def test_a_bad_upload_is_refused_with_the_cause_and_the_server_goes_on(client, case):
    body, headers, status, cause = REFUSED[case]
    response = client.post("/predict", content=body, headers=headers)
    assert response.status_code == status and cause in response.json()["error"]
    assert client.post("/predict", content=FIELD + b"--b--\r\n", headers=FORM).json()["top"][0]["class"] == "blue"


def test_wrong_addresses_get_json_too(client):
    calls = [("POST", "/predict?top=0"), ("POST", "/predict?top=x"), ("GET", "/predict"), ("GET", "/absent")]
    responses = [client.request(*call, content=PHOTO) for call in calls]
    assert [response.status_code for response in responses] == [400, 400, 405, 404]
    assert all(response.json()["error"] for response in responses)


def test_a_huge_upload_is_refused_before_its_body_or_as_soon_as_it_shows(client):
    with begin_upload(client, 10**12) as connection:
        assert answer_on(connection)[0] == 413
    assert client.post("/predict", content=(bytes(10**5) for _ in range(11))).status_code == 413  # without a length


def test_a_client_that_reads_only_after_sending_everything_gets_the_cause_and_no_reset(client):
    with closing(HTTPConnection(client.base_url.host, client.base_url.port, timeout=HANGS_S)) as connection:
        connection.request("POST", "/predict", bytes(20 * 10**6), {"Connection": "close"})  # as urllib does
        with connection.getresponse() as response:
            assert response.status == 413 and "larger than 1 MB" in json.load(response)["error"]


def test_an_upload_that_breaks_off_frees_its_place(client):
    with begin_upload(client, 1000, b"start"):
        eventually(lambda: metrics(client)["requests_in_progress"] == 1, "the upload begins")
    eventually(lambda: metrics(client)["requests_in_progress"] == 0, "its place is free")
    assert "requests_total:500" not in metrics(client)


@pytest.mark.parametrize(("limit", "cause"), [("pause_s", "stalled for 0.1 s"), ("upload_s", "took more than 0.1 s")])
def test_a_slow_upload_gets_408_and_is_cut_off(run, limit, cause):
    with served(opened(run), replace(LIMITS, **{limit: 0.1})) as client, begin_upload(client, 1000, b"start") as slow:
        status, body = answer_on(slow)
        assert status == 408 and cause in body["error"]
        assert slow.recv(1) == b"" and metrics(client)["requests_in_progress"] == 0


def test_a_connection_that_never_finishes_its_headers_is_closed_but_an_upload_is_not(run, monkeypatch):
    image, connection_made = coloured("blue"), server._Connection.connection_made

    def at_first_bytes(connection, transport):
        """A pause of this test between connecting and sending does not count as idle time."""
        readable = select.poll()
        readable.register(transport.get_extra_info("socket"), select.POLLIN)
        readable.poll(1000 * HANGS_S)
        connection_made(connection, transport)

    with served(opened(run)) as client, ExitStack() as stack:
        monkeypatch.setattr(server._Connection, "connection_made", at_first_bytes)
        monkeypatch.setattr(server, "IDLE_S", 0.3)
        upload = stack.enter_context(begin_upload(client, len(image)))
        for _ in range(2):  # after the second, the server has looked twice at the upload
            silent = stack.enter_context(socket.create_connection(upload.getpeername(), HANGS_S))
            silent.sendall(b"POST /pre")
            with suppress(ConnectionResetError):
                assert silent.recv(1) == b""
        upload.sendall(image)
        assert answer_on(upload)[0] == 200


@contextmanager
def held_tower(monkeypatch):
    """In this block the image tower does not finish. Yields the sizes of its batches."""
    encode, released, batches = ToyBackbone.encode_images, threading.Event(), []

    def held(backbone, batch):
        batches.append(len(batch))
        released.wait(HANGS_S)
        return encode(backbone, batch)

    monkeypatch.setattr(ToyBackbone, "encode_images", held)
    try:
        yield batches
    finally:
        released.set()


@contextmanager
def traced_without_collection():
    """Memory that only the garbage collector would free counts as kept."""
    gc.disable()
    tracemalloc.start()
    try:
        yield
    finally:
        tracemalloc.stop()
        gc.enable()


def status_of(client, body):
    with begin_upload(client, len(body)) as connection:
        connection.sendall(body)
        return answer_on(connection)[0]


def test_overload_gets_503_with_flat_memory_and_admitted_requests_are_answered(run, monkeypatch):
    large, waiting = PHOTO.ljust(10**6, b"\0"), SimpleQueue()
    monkeypatch.setattr(predictor, "SimpleQueue", lambda: waiting)
    with served(opened(run)) as client, ThreadPoolExecutor(4) as pool:
        with held_tower(monkeypatch) as batches:
            admitted = [pool.submit(status_of, client, large)]
            eventually(lambda: batches == [1], "the tower is busy")
            admitted += [pool.submit(status_of, client, large) for _ in range(2)]
            eventually(lambda: metrics(client)["requests_in_progress"] == 3, "they wait")
            assert status_of(client, b"text") == 400  # without waiting for the tower
            admitted += [pool.submit(status_of, client, large)]
            eventually(lambda: metrics(client)["requests_in_progress"] == 4, "all places are taken")
            eventually(lambda: waiting.qsize() == 3, "their bodies have arrived and are decoded")
            with traced_without_collection():
                assert {status_of(client, large) for _ in range(60)} == {503}
                assert tracemalloc.get_traced_memory()[1] < 6 * len(large)
            assert client.post("/predict", content=PHOTO).headers["Retry-After"] == "1"
            assert client.get("/health").status_code == 200
        assert [future.result() for future in admitted] == [200] * 4
        assert sum(batches) == 4 and max(batches) > 1
        assert metrics(client)["requests_total:503"] == 61 and status_of(client, PHOTO) == 200


@pytest.mark.parametrize(("start", "status"), [(PHOTO, 200), (b"text", 400), (announcing(100), 400)], ids=range(3))
def test_no_upload_stays_in_memory(client, start, status):
    large = start.ljust(10**6, b"\0")
    assert status_of(client, large) == status
    with traced_without_collection():
        assert {status_of(client, large) for _ in range(10)} == {status}
        eventually(lambda: tracemalloc.get_traced_memory()[0] < len(large), "the uploads are freed", 10)


def test_a_failure_of_the_model_is_a_500_and_the_server_goes_on(client, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(ToyBackbone, "encode_images", lambda *_: 1 / 0)
        assert status_of(client, PHOTO) == 500
    assert status_of(client, PHOTO) == 200


def test_a_feature_beyond_half_precision_is_refused_as_by_predict(client, monkeypatch):
    monkeypatch.setattr(ToyBackbone, "encode_images", lambda _, batch: batch.new_full((len(batch), 16), 1e6))
    assert "not finite in half precision" in client.post("/predict", content=PHOTO).json()["error"]


def test_too_many_connections_get_503(run, monkeypatch):
    monkeypatch.setattr(server, "MOST_CONNECTIONS", 4)
    monkeypatch.setattr(server, "IDLE_S", HANGS_S)
    with served(opened(run)) as client:
        with ExitStack() as idle:
            for _ in range(4):
                idle.enter_context(socket.create_connection((client.base_url.host, client.base_url.port)))
            eventually(lambda: client.get("/health").status_code == 503, "the connections are counted")
        eventually(lambda: client.get("/health").status_code == 200, "they are gone")
