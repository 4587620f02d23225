"""A site whose only way out is an HTTP proxy that wants a password and allows one port."""

import base64
import socket
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from quorate import SettingsError
from quorate.infra.network import proxy
from quorate.infra.object_store import presigned
from quorate.infra.runtime import connect_blobs
from quorate.infra.settings import read
from quorate.workers import celery_worker
from tests.stack.proxy import Door
from tests.stack.servers import settings
from tests.stack.sites import start_site, wait_until_ready
from tests.stack.tls import TlsDoor, certificate, relay
from tests.support.embedded import ignore
from tests.support.product import S3, BlobUnavailable, Redis, connect, plan
from tests.support.product import run as runs
from tests.support.toys import experiment

Routes = dict[str, Callable[[], socket.socket]]


class HttpProxy(Door):
    """Opens tunnels to the hosts in `routes`, on the port `allowed`. reached: the hosts that were asked for."""

    def __init__(self, routes: Routes, allowed: int) -> None:
        self.routes, self.allowed, self.reached = routes, allowed, set[str]()
        super().__init__()
        self.url = f"http://ann:top%40secret@127.0.0.1:{self.port}"

    def serve(self, client: socket.socket) -> None:
        head = b""
        while not head.endswith(b"\r\n\r\n") and (byte := client.recv(1)):
            head += byte
        method, target, *_ = head.decode().split()
        host, port = target.split(":")
        if b"Proxy-Authorization: Basic " + base64.b64encode(b"ann:top@secret") not in head:
            client.sendall(b"HTTP/1.1 407 Proxy Authentication Required\r\n\r\n")
        elif method != "CONNECT" or host not in self.routes or int(port) != self.allowed:
            client.sendall(b"HTTP/1.1 403 Forbidden\r\n\r\n")
        else:
            self.reached.add(host)
            with self.routes[host]() as far:
                client.sendall(b"HTTP/1.1 200 Connection established\r\n\r\n")
                relay(client, far)


def one_port(routes: Routes, pem: Path) -> TlsDoor:
    """One TLS port for all servers, which tells them apart by the name that the client asks for (SNI)."""
    asked = threading.local()
    door = TlsDoor(lambda: routes[asked.name](), pem)  # noqa: PLW0108  the name is known only later
    door.context.sni_callback = lambda _, name, __: setattr(asked, "name", name)
    return door


@pytest.fixture
def gate(redis_server: Redis, s3_server: S3) -> Iterator[HttpProxy]:
    def to_redis() -> socket.socket:
        made = socket.socket(socket.AF_UNIX)
        made.connect(urlsplit(redis_server.url).path)
        return made

    def to_s3() -> socket.socket:
        return socket.create_connection(("127.0.0.1", urlsplit(s3_server.url).port or 0))

    with socket.socket() as closed:  # it does not listen, so a connection that avoids the proxy is refused
        closed.bind(("127.0.0.1", 0))
        door = HttpProxy({"redis.localhost": to_redis, "s3.localhost": to_s3}, closed.getsockname()[1])
        yield door
        door.shut()
    proxy.use("")


@pytest.mark.parametrize("tls", [False, True], ids=["plain", "one TLS port"])
def test_a_site_trains_through_the_proxy(
    gate: HttpProxy, redis_server: Redis, s3_server: S3, tmp_path: Path, tls: bool
) -> None:
    redis = f"{'rediss' if tls else 'redis'}://redis.localhost:{gate.allowed}/0"
    public = {"s3_public": f"{'https' if tls else 'http'}://s3.localhost:{gate.allowed}"}
    env = {"QUORATE_BUS": redis, "QUORATE_STATE": redis, "QUORATE_PROXY": gate.url}
    with ExitStack() as cleanup:
        if tls:
            env["SSL_CERT_FILE"] = str(pem := certificate(tmp_path, "ours"))
            door = one_port(gate.routes, pem)
            cleanup.callback(door.shut)
            gate.routes = dict.fromkeys(gate.routes, lambda: socket.create_connection(("127.0.0.1", door.port)))
        worker = start_site("walled", tmp_path, env)
        cleanup.callback(worker.stop)
        wait_until_ready(worker)
        runtime = connect(settings(redis_server, s3_server, tmp_path).model_copy(update=public))
        rounds = {"versions": 2, "in_flight": 1, "quorum": 1, "floor": 1}
        asked = experiment(sites=["walled"], rounds=rounds, start_s=60)
        report = runs.execute(plan(asked), runtime, f"proxy-{time.time_ns()}", ignore).report
    assert (report.status, report.ledger["walled"].accepted) == ("finished", 2)
    assert gate.reached == {"redis.localhost", "s3.localhost"}
    assert "secret" not in worker.log.read_text() and '"level": "error"' not in worker.log.read_text()


def test_a_worker_with_a_wrong_password_says_what_the_proxy_answers(
    gate: HttpProxy, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    for name in ("QUORATE_BUS", "QUORATE_STATE"):
        monkeypatch.setenv(name, f"redis://redis.localhost:{gate.allowed}/0")
    monkeypatch.setenv("QUORATE_PROXY", gate.url.replace("top", "wrong"))
    assert celery_worker.run(["--pool"]) == 1
    (line,) = capsys.readouterr().err.splitlines()
    assert f"QUORATE_PROXY opens no tunnel to redis.localhost:{gate.allowed}: it answers 407" in line
    assert "secret" not in line


def test_a_store_that_the_proxy_forbids_is_named(
    gate: HttpProxy, redis_server: Redis, s3_server: S3, tmp_path: Path
) -> None:
    public = {"s3_public": f"http://127.0.0.1:{gate.allowed}"}
    blobs = connect_blobs(settings(redis_server, s3_server, tmp_path).model_copy(update=public))
    grant = blobs.grant("runs/x/models/00000000", "GET", 60.0)
    proxy.use(gate.url)
    with pytest.raises(BlobUnavailable, match=r"opens no tunnel to 127\.0\.0\.1:\d+: it answers 403 Forbidden$"):
        presigned.get(grant, 10)


@pytest.mark.parametrize("url", ["gate:3128", "socks5://gate:1", "http://a:secret/@gate:1", "http://gate:99999"])
def test_an_address_that_is_no_http_proxy_is_refused(url: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("QUORATE_PROXY", url)
    with pytest.raises(SettingsError, match=r"^QUORATE_PROXY: a proxy looks like") as said:
        read()
    assert "secret" not in str(said.value)
