"""Transfers over slow lines and through proxies: however long they take, while bytes flow; and no longer than that."""

import contextlib
import shutil
import socket
import ssl
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from pydantic import SecretStr

from quorate import BlobError
from quorate.infra.object_store import presigned
from quorate.schemas.errors import BlobCorrupt, BlobMissing
from quorate.schemas.messages import Grant
from tests.stack.tls import certificate
from tests.support.product import BlobUnavailable

MB = 1_000_000
STORED = b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n"

Serve = Callable[[socket.socket], None]


@pytest.fixture(autouse=True)
def _retries_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("urllib3.Retry.get_backoff_time", lambda _: 0)


@contextlib.contextmanager
def served(serve: Serve, tls: Path | None = None) -> Iterator[str]:
    """The URL of a server that does this with each connection, one after the other."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    if tls:
        context.load_cert_chain(tls)
    with socket.create_server(("127.0.0.1", 0)) as door:
        door.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 65536)

        def take() -> None:
            while True:
                try:
                    client = door.accept()[0]
                except OSError:
                    return
                with contextlib.suppress(OSError), client:
                    if not tls:
                        serve(client)
                        continue
                    with context.wrap_socket(client, server_side=True) as inside:
                        serve(inside)

        thread = threading.Thread(target=take)
        thread.start()
        yield f"http{'s' if tls else ''}://127.0.0.1:{door.getsockname()[1]}/bucket/key"
        door.shutdown(socket.SHUT_RDWR)
        thread.join()


def grant(url: str, method: str) -> Grant:
    return Grant.model_validate({"url": SecretStr(url), "method": method, "expires": time.time() + 60})


def head(client: socket.socket) -> bytes:
    """What a request says behind its headers, as far as it has come."""
    said = b""
    while b"\r\n\r\n" not in said:
        said += (more := client.recv(65536))
        if not more:
            raise ConnectionError("nobody asks any more")
    return said.partition(b"\r\n\r\n")[2]


@pytest.fixture(params=["plain", "tls"])
def trusted(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path | None:
    """The certificate of a server, or None for one without TLS."""
    if request.param == "plain":
        return None
    if not shutil.which("openssl"):
        pytest.skip("needs openssl")
    made = certificate(tmp_path, "slow")
    monkeypatch.setenv("SSL_CERT_FILE", str(made))
    presigned.pool.cache_clear()
    return made


def test_an_upload_takes_as_long_as_it_needs(trusted: Path | None, monkeypatch: pytest.MonkeyPatch) -> None:
    """40 MB at 25 MB/s: longer than the time for connecting, whatever the kernel takes ahead."""
    monkeypatch.setattr(presigned, "CONNECT_S", 1.0)
    size, rate, taken = 40 * MB, 25 * MB, 0

    def slowly(client: socket.socket) -> None:
        nonlocal taken
        began, taken = time.monotonic(), len(head(client))
        while taken < size:
            taken += len(client.recv(65536))
            time.sleep(max(0.0, taken / rate - (time.monotonic() - began)))
        client.sendall(STORED)

    with served(slowly, trusted) as url:
        moved: list[int] = []
        presigned.put(grant(url, "PUT"), bytes(size), moved.append)
    assert taken == size
    assert moved == sorted(moved) and moved[0] == 0 and moved[-1] == size


def test_a_line_that_stands_still_is_given_up(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(presigned, "STILL_S", 0.1)
    over = threading.Event()

    def still(client: socket.socket) -> None:
        head(client)
        over.wait()

    with served(still) as url, contextlib.ExitStack() as afterwards:
        afterwards.callback(over.set)  # the server is silent until the client has given up
        with pytest.raises(BlobUnavailable, match=r"^PUT failed: nothing moved for 0.1 s$"):
            presigned.put(grant(url, "PUT"), bytes(20 * MB))


def test_a_connection_that_is_refused_or_cut_is_told_without_the_url() -> None:
    with (
        served(lambda client: None) as url,
        pytest.raises(BlobUnavailable, match=r"^GET failed: the connection was cut$"),
    ):
        presigned.get(grant(url, "GET"), 1)
    with pytest.raises(BlobUnavailable, match=r"^GET failed: no connection to 127.0.0.1:\d+$"):
        presigned.get(grant(url, "GET"), 1)


def test_the_rest_of_an_error_is_not_taken_for_the_next_answer() -> None:
    asked = 0

    def answers(client: socket.socket) -> None:
        nonlocal asked
        head(client)
        asked += 1
        if asked == 1:
            client.sendall(b"HTTP/1.1 404 Not Found\r\ncontent-length: 5\r\n\r\n")
            head(client)
            asked += 1
            client.sendall(b"error")  # it comes late: when the next request is there, if that comes this way
        client.sendall(b"HTTP/1.1 200 OK\r\ncontent-length: 5\r\nconnection: close\r\n\r\nhello")

    with served(answers) as url:
        with pytest.raises(BlobMissing):
            presigned.get(grant(url, "GET"), 5)
        assert presigned.get(grant(url, "GET"), 5) == b"hello"
    assert asked == 2


def test_a_redirected_upload_has_its_body() -> None:
    """As by a proxy that sends everybody on to another address."""
    bodies = []

    def sends_on(client: socket.socket) -> None:
        said = head(client)
        while len(said) < 3:
            said += client.recv(3)
        bodies.append(said)
        moved = (
            b"HTTP/1.1 307 Temporary Redirect\r\nlocation: /elsewhere\r\ncontent-length: 0\r\nconnection: close\r\n\r\n"
        )
        client.sendall(STORED if len(bodies) > 1 else moved)

    with served(sends_on) as url:
        presigned.put(grant(url, "PUT"), b"abc")
    assert bodies == [b"abc", b"abc"]


def test_a_proxy_that_takes_no_large_body_is_named() -> None:
    def refuses(client: socket.socket) -> None:
        head(client)
        client.sendall(b"HTTP/1.1 413 Content Too Large\r\ncontent-length: 0\r\nconnection: close\r\n\r\n")
        while client.recv(65536):
            pass

    with served(refuses) as url, pytest.raises(BlobError, match=r"^PUT answered 413 \(a proxy in front of the store"):
        presigned.put(grant(url, "PUT"), bytes(3 * MB))


def test_a_store_that_has_waited_too_long_for_a_slow_line_is_asked_again() -> None:
    """AWS closes idle connections with 400 RequestTimeout, which its own clients repeat."""
    said = b"<Error><Code>RequestTimeout</Code></Error>"

    def timed_out(client: socket.socket) -> None:
        head(client)
        client.sendall(b"HTTP/1.1 400 Bad Request\r\ncontent-length: %d\r\n\r\n%b" % (len(said), said))

    with served(timed_out) as url, pytest.raises(BlobUnavailable, match="waited too long"):
        presigned.put(grant(url, "PUT"), b"x")


@pytest.mark.parametrize(
    "answer",
    [b"transfer-encoding: chunked\r\n\r\n2\r\nab\r\n1\r\nc\r\n0\r\n\r\n", b"connection: close\r\n\r\nabc"],
    ids=["chunked", "until it closes"],
)
def test_an_object_whose_length_a_proxy_does_not_announce_is_read_up_to_the_limit(answer: bytes) -> None:
    def unannounced(client: socket.socket) -> None:
        head(client)
        client.sendall(b"HTTP/1.1 200 OK\r\n" + answer)

    with served(unannounced) as url:
        assert presigned.get(grant(url, "GET"), 3) == b"abc"
        with pytest.raises(BlobCorrupt, match="larger than 2 bytes"):
            presigned.get(grant(url, "GET"), 2)
