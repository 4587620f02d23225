"""Without its keys, no port or socket of a server that `quorate up` starts gives or takes anything."""

import os
import socket
import ssl
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest

from quorate.infra.local.local_servers import minio, start_redis, start_s3, valkey, weed
from quorate.infra.local.weed_security import CERTIFICATE
from quorate.infra.object_store.s3_blobs import S3Blobs
from quorate.infra.sites.certificates import shared_certificate
from tests.stack.listeners import Address, listeners
from tests.stack.servers import HANGS_S, eventually, needed
from tests.support.product import S3, free_port

KEY, SUMS = "runs/jan/sums", b"the sums of north"
GRPC = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + b"\0\0\0\4\0\0\0\0\0"
"""The greeting of HTTP/2, which a gRPC server answers with a frame of settings."""
LOOPBACK = {"127.0.0.1": socket.AF_INET, "::1": socket.AF_INET6}
"""A server that listens anywhere else fails the test."""
PATHS = ("/", "/quorate", f"/quorate/{KEY}", f"/buckets/quorate/{KEY}", "/buckets", "/dir/status", "/ui/index.html")


def asked(address: Address, request: bytes, context: ssl.SSLContext | None = None) -> bytes:
    """The beginning of the answer; empty if the server ends the connection."""
    family = socket.AF_UNIX if isinstance(address, str) else LOOPBACK[address[0]]
    with suppress(ConnectionResetError, BrokenPipeError, ssl.SSLError), ExitStack() as stack:
        line = stack.enter_context(socket.socket(family))
        line.settimeout(HANGS_S)
        line.connect(address)
        line = stack.enter_context(context.wrap_socket(line)) if context else line
        line.sendall(request)
        return line.recv(4096)
    return b""


def showing(certificate: Path | None) -> ssl.SSLContext:
    """A client that accepts any server."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    if certificate:
        context.load_cert_chain(certificate)
    return context


def is_served(address: Address, context: ssl.SSLContext | None) -> bool:
    """Whether the server begins a session of gRPC, or grants any request to read, list, write or delete."""
    if context:
        context.set_alpn_protocols(["h2"])
    if asked(address, GRPC, context)[3:4] == b"\4":
        return True
    if context:
        context.set_alpn_protocols(["http/1.1"])
    lines = [f"{method} {path}" for method in ("GET", "PUT", "DELETE") for path in PATHS]
    requests = [f"{line} HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: 0\r\n\r\n".encode() for line in lines]
    return any(asked(address, request, context).startswith(b"HTTP/1.1 2") for request in requests)


@pytest.fixture
def store(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[S3]:
    """A store whose sockets anybody may open."""
    needed(minio(), "MinIO"), needed(weed(), "SeaweedFS")
    before = os.umask(0)
    try:
        s3 = start_s3(tmp_path, public=request.param == "weed")
    finally:
        os.umask(before)
    yield s3
    s3.child.stop(0)


@pytest.mark.parametrize(("store", "count"), [("weed", 14), ("minio", 1)], indirect=["store"])
def test_a_store_serves_nobody_without_its_keys(store: S3, count: int, tmp_path: Path) -> None:
    blobs = S3Blobs(store.url, access_key=store.access_key, secret_key=store.secret_key, region="us-east-1")
    blobs.put(KEY, SUMS)
    pid = store.child.process.pid
    eventually(lambda: len(listeners(pid)) >= count, "all its parts listen")
    (forged := tmp_path / "forged.pem").write_bytes(shared_certificate("127.0.0.1"))
    strangers = (None, showing(None), showing(forged))
    assert [address for address in listeners(pid) if any(is_served(address, one) for one in strangers)] == []
    assert list(blobs.keys("")) == [KEY] and blobs.read(KEY, limit=99) == SUMS
    assert store.secret_key.encode() not in Path(f"/proc/{pid}/cmdline").read_bytes()
    if (own := tmp_path / CERTIFICATE).exists():  # the same questions are answered for the owner
        assert own.stat().st_mode & 0o077 == 0
        of_grpc = [address for address in listeners(pid) if "grpc" in str(address)]
        assert len(of_grpc) == 4 and all(is_served(address, showing(own)) for address in of_grpc)


def test_valkey_has_a_private_socket_and_a_port_only_with_a_password(tmp_path: Path) -> None:
    needed(valkey(), "Valkey")
    with ExitStack() as stack:
        stack.callback((plain := start_redis(tmp_path / "plain")).child.stop)
        (path,) = listeners(plain.child.process.pid)
        assert Path(str(path)).parent.stat().st_mode & 0o077 == 0
        stack.callback((keyed := start_redis(tmp_path / "keyed", port=free_port(), password="secret")).child.stop)
        answers = [asked(address, b"KEYS *\r\n")[:7] for address in listeners(keyed.child.process.pid)]
        assert answers == [b"-NOAUTH"] * 2
