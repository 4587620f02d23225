"""What passes the gateway: first to a store that only notes requests, then to the real stores."""

import http.client
import http.server
import socket
import ssl
import threading
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from urllib.parse import urlsplit
from uuid import uuid4

import pytest

from quorate.infra.local import local_servers
from quorate.infra.local.child_process import start
from quorate.infra.network import tls
from quorate.infra.object_store import blobs as worker
from quorate.infra.object_store import presigned
from quorate.infra.object_store.blobs import readable, upload_target
from quorate.infra.object_store.s3_blobs import S3Blobs
from quorate.infra.object_store.s3_signing import Signer
from quorate.infra.sites.address import HostPort
from quorate.infra.sites.gateway import HEALTH, Gateway
from quorate.orchestrator.storage.commits import put_once
from quorate.schemas.errors import BlobCorrupt, BlobExists
from quorate.schemas.messages import Grant
from tests.stack.servers import needed, needs_haproxy
from tests.support.product import free_port, keys, wait_for

UPDATE = keys.upload("joint", "updates", "v0-north-0", 1, "north")
ONCE = {"if-none-match": "*"}
SHA = "0" * 64


@dataclass(frozen=True)
class Port:
    """The public port of a running gateway."""

    address: HostPort
    ca: str

    @property
    def url(self) -> str:
        return f"https://{self.address}"

    def send(self, method: str, url: str, headers: Mapping[str, str] | None = None, body: bytes = b"") -> int:
        """The status of a request. Unlike urllib3, http.client sends the path as it is."""
        context = ssl.create_default_context(cadata=self.ca)
        with closing(http.client.HTTPSConnection(*self.address, context=context)) as connection:
            connection.request(method, url.removeprefix(self.url), body or None, dict(headers or {}))
            return connection.getresponse().status

    def signed(self, method: str, key: str, secret: str = "secret", access_key: str = "user") -> str:
        signer = Signer(self.url, "us-east-1", access_key, secret)
        headers = ONCE if method == "PUT" else {}
        return signer.presign(method, f"/quorate/{key}", at=datetime.now(UTC), ttl_s=600, headers=headers)


@contextmanager
def gateway_to(s3_url: str, folder: Path) -> Iterator[Port]:
    needs_haproxy()
    address = HostPort("127.0.0.1", free_port())
    gateway = Gateway(folder, address, address)
    port = Port(address, gateway.prepare().ca)
    child = start("gateway", gateway.command(f"redis://127.0.0.1:{free_port()}", s3_url), folder)
    try:
        wait_for(lambda: local_servers.listens(*address) and port.send("GET", HEALTH) == 200, child)
        yield port
    finally:
        child.stop()


class Noting(http.server.BaseHTTPRequestHandler):
    """Allows everything, as the worst store would."""

    server: "Notes"

    def note(self) -> None:
        self.rfile.read(int(self.headers.get("content-length", 0)))
        self.server.requests.append((self.command, self.path, {k.lower(): v for k, v in self.headers.items()}))
        self.send_response(200)
        self.send_header("content-length", "0")
        self.end_headers()

    do_GET = do_PUT = do_HEAD = do_POST = do_DELETE = do_OPTIONS = note

    def log_message(self, *_: object) -> None:
        pass


class Notes(http.server.ThreadingHTTPServer):
    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Noting)
        self.requests: list[tuple[str, str, dict[str, str]]] = []

    def handle_error(self, *_: object) -> None:
        """The gateway's health check resets its connections."""


@pytest.fixture(scope="module")
def notes() -> Iterator[Notes]:
    with Notes() as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


@pytest.fixture(scope="module")
def port(notes: Notes, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Port]:
    with gateway_to(f"http://127.0.0.1:{notes.server_port}/quorate", tmp_path_factory.mktemp("gateway")) as found:
        yield found


@pytest.fixture
def arrived(notes: Notes) -> list[tuple[str, str, dict[str, str]]]:
    notes.requests.clear()
    return notes.requests


class TestRules:
    def test_a_long_token_passes(self, port: Port, arrived: list) -> None:
        signer = Signer(port.url, "us-east-1", "user", "secret", "abcdefghijklmn+/" * 512)
        assert port.send("GET", signer.presign("GET", f"/quorate/{UPDATE}", at=datetime.now(UTC), ttl_s=60)) == 200

    @pytest.mark.parametrize(
        "key",
        [
            *(
                keys.upload("a.B-1_", kind, "v0-x.y-0", 2, "x.json")
                for kind in (*keys.UPLOADS, "personal", "own_model")
            ),
            keys.upload("joint", "updates", "v0-north-0", 1, keys.STACK),
            keys.start("joint", "v0-describe-north", 1),
        ],
    )
    def test_an_upload_arrives_with_three_headers(self, port: Port, arrived: list, key: str) -> None:
        url = port.signed("PUT", key, access_key="a+b@c")
        usual = {"User-Agent": "curl", "Accept": "*/*", "Accept-Encoding": "gzip", "Connection": "keep-alive"}
        assert port.send("PUT", url, ONCE | usual, b"data") == 200
        headers = {"host": str(port.address), "content-length": "4", **ONCE}
        assert arrived == [("PUT", url.removeprefix(port.url), headers)]

    @pytest.mark.parametrize(
        "key",
        [
            keys.experiment("joint"),
            keys.setting("joint", SHA),
            keys.version("joint", 3),
            keys.model("joint", 3, SHA),
            keys.journal("joint", 3, SHA),
            keys.task_document("joint", "v0-north-0", 1, SHA),
            keys.sum_members("joint", 3),
            keys.final("joint"),
        ],
    )
    def test_the_records_of_the_loop_can_be_read_and_never_written(self, port: Port, arrived: list, key: str) -> None:
        assert port.send("PUT", port.signed("PUT", key), ONCE) == 403 and not arrived
        assert port.send("GET", port.signed("GET", key)) == 200

    @pytest.mark.parametrize("headers", [{}, {"if-none-match": "other"}])
    def test_every_write_arrives_as_write_once(self, port: Port, arrived: list, headers: dict[str, str]) -> None:
        port.send("PUT", port.signed("PUT", UPDATE), headers)
        assert [sent["if-none-match"] for _, _, sent in arrived] == ["*"]

    @pytest.mark.parametrize("method", ["GET", "PUT"])
    @pytest.mark.parametrize(
        "name",
        [
            *("X-Amz-Copy-Source", "x-amz-content-sha256", "x-amz-trailer", "x-amz-meta-note", "x-amz-acl"),
            *("Authorization", "x-minio-note", "seaweed-note", "x-forwarded-host", "content-type", "content-encoding"),
            *("range", "cookie", "upgrade", "hosts", "x-host", "unheard-of"),
        ],
    )
    def test_any_other_header_is_refused(self, port: Port, arrived: list, method: str, name: str) -> None:
        assert port.send(method, port.signed(method, UPDATE), ONCE | {name: "example"}) == 403 and not arrived

    def test_a_body_of_unknown_length_is_refused(self, port: Port, arrived: list) -> None:
        chunked = ONCE | {"transfer-encoding": "chunked"}
        assert port.send("PUT", port.signed("PUT", UPDATE), chunked, b"0\r\n\r\n") == 403 and not arrived

    @pytest.mark.parametrize(
        "extra", ["acl", "tagging=", "uploadId=1", "versionId=1", "x-amz-acl=a", "X-Amz-Expires=1", "X-Amz-Signature=0"]
    )
    def test_any_other_parameter_is_refused(self, port: Port, arrived: list, extra: str) -> None:
        url = port.signed("GET", UPDATE)
        inside = url.replace("&X-Amz-Date", f"&{extra}&X-Amz-Date")
        for changed in (url.replace("?", f"?{extra}&"), inside, f"{url}&{extra}", f"{url};{extra}"):
            assert port.send("GET", changed) == 403
        assert not arrived

    @pytest.mark.parametrize(
        ("old", "new"),
        [
            *(("/quorate/", new) for new in ("/other/", "/quorate2/", "//quorate/", "/quorate/../quorate/")),
            *(("/joint/", new) for new in ("/./", "/../", "/%2e%2e/", "/a%2Fb/", "//", "/a\\b/", "/.hidden/")),
            (UPDATE, ""),
            (UPDATE, "runs/"),
            ("%2Fs3%2F", "%2Fiam%2F"),
            ("SignedHeaders=host", "SignedHeaders=range"),
            ("&X-Amz-Signature=", "&Signature="),
        ],
    )
    def test_anything_but_one_signed_object_is_refused(self, port: Port, arrived: list, old: str, new: str) -> None:
        assert port.send("GET", port.signed("GET", UPDATE).replace(old, new)) == 403 and not arrived

    @pytest.mark.parametrize("method", ["HEAD", "POST", "DELETE", "OPTIONS"])
    def test_any_other_method_is_refused(self, port: Port, arrived: list, method: str) -> None:
        assert port.send(method, port.signed(method, UPDATE)) == 403 and not arrived


@dataclass(frozen=True)
class Store:
    """A real store behind a gateway. blobs: as the loop sees it."""

    port: Port
    blobs: S3Blobs
    access_key: str


@pytest.fixture(scope="module", params=["minio", "weed"])
def store(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Store]:
    needed(local_servers.installed(request.param), request.param)
    folder = tmp_path_factory.mktemp(request.param)
    (folder / {"minio": "minio", "weed": "s3"}[request.param]).mkdir()  # a stack keeps the store that has its data
    s3 = local_servers.start_s3(folder)
    try:
        with gateway_to(s3.url, folder) as port, pytest.MonkeyPatch.context() as patch:
            patch.setattr(tls, "_ca", port.ca)
            blobs = S3Blobs(
                s3.url, access_key=s3.access_key, secret_key=s3.secret_key, region="us-east-1", public=port.url
            )
            yield Store(port, blobs, s3.access_key)
    finally:
        s3.child.stop()


@pytest.fixture
def run() -> str:
    return uuid4().hex


def update_of(site: str, run: str) -> str:
    return keys.upload(run, "updates", f"v0-{site}-0", 1, site)


def url_of(grant: Grant) -> str:
    return grant.url.get_secret_value()


def content(store: Store, run: str) -> dict[str, bytes]:
    return {key: store.blobs.read(key, limit=100) for key in store.blobs.keys(keys.root(run))}


class TestRealStores:
    @pytest.mark.parametrize("size", [1, 20 * 2**20])
    def test_a_worker_writes_once_and_reads_back(self, store: Store, run: str, size: int) -> None:
        target, data = upload_target(store.blobs, update_of("north", run), 600), b"x" * size
        blob = worker.put(target, data)
        with pytest.raises(BlobExists):
            worker.put(target, b"second")
        assert worker.fetch(target.get, limit=size) == store.blobs.get(blob) == data

    def test_a_loop_that_dies_before_the_body_of_a_commit_leaves_no_object(
        self, store: Store, run: str, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        def only_headers(grant: Grant, data: bytes) -> None:
            url = urlsplit(url_of(grant))
            headers = {"host": url.netloc, **grant.headers, "content-length": len(data)}
            lines = [f"PUT {url.path}?{url.query} HTTP/1.1", *(f"{name}: {value}" for name, value in headers.items())]
            with socket.create_connection((url.hostname, url.port)) as connection:
                connection.sendall("\r\n".join([*lines, "", ""]).encode())
                connection.shutdown(socket.SHUT_WR)
                connection.recv(1)  # the store is done with the request

        with monkeypatch.context() as patch:
            patch.setattr(presigned, "put", only_headers)
            store.blobs.put(keys.version(run, 0), b"commit", if_absent=True)
        assert content(store, run) == {}
        store.blobs.put(keys.version(run, 0), b"commit", if_absent=True)

    def test_a_grant_allows_its_one_operation_and_nothing_else(self, store: Store, run: str) -> None:
        own, other, free = (update_of(site, run) for site in ("north", "south", "east"))
        store.blobs.put(other, b"of south")
        target = upload_target(store.blobs, own, 600)
        worker.put(target, b"of north")
        allowed = {
            (grant.method, method, key)
            for grant in (target.get, target.put)
            for method in ("GET", "PUT", "HEAD", "POST", "DELETE")
            for key in (own, other, free, keys.version(run, 1))
            if store.port.send(method, url_of(grant).replace(own, key), grant.headers) < 400
        }
        assert allowed == {("GET", "GET", own)}
        assert content(store, run) == {own: b"of north", other: b"of south"}

    def test_a_grant_cannot_be_extended(self, store: Store, run: str) -> None:
        url = url_of(store.blobs.grant(update_of("north", run), "PUT", 600))
        assert store.port.send("PUT", url.replace("Expires=600", "Expires=6000"), ONCE, b"x") == 403
        assert store.port.send("PUT", f"{url}&tagging", ONCE, b"x") == 403
        assert store.port.send("PUT", url, ONCE | {"x-amz-meta-note": "example"}, b"x") == 403
        assert content(store, run) == {}

    def test_without_the_secret_nothing_is_read_or_written(self, store: Store, run: str) -> None:
        stored = store.blobs.put(update_of("south", run), b"of south").key
        for method, key in (("GET", stored), ("PUT", update_of("north", run))):
            url = store.port.signed(method, key, "a wrong secret", store.access_key)
            path, _, query = url.partition("?")
            parameters = query.split("&")
            shortened = ["&".join(p for p in parameters if p != left_out) for left_out in parameters]
            for tried in (query, parameters[-1], *shortened):
                assert store.port.send(method, f"{path}?{tried}") in (400, 403), tried
        assert content(store, run) == {stored: b"of south"}

    @pytest.mark.parametrize("changed", [b"of nortH", b"of", b"of north and more"])
    def test_a_changed_object_is_used_by_neither_side(self, store: Store, run: str, changed: bytes) -> None:
        blob = worker.put(upload_target(store.blobs, update_of("north", run), 600), b"of north")
        store.blobs.put(blob.key, changed)  # only the store's owner can do this
        with pytest.raises(BlobCorrupt):
            store.blobs.get(blob)
        with pytest.raises(BlobCorrupt):
            worker.get(readable(store.blobs, blob, 600))

    def test_an_object_that_was_planted_first_is_not_taken_for_the_loops_own(self, store: Store, run: str) -> None:
        key = keys.merged_model(run, SHA)
        worker.put(upload_target(store.blobs, key, 600), b"planted")  # the loop never makes such a grant
        genuine = put_once(store.blobs, key, b"genuine")
        with pytest.raises(BlobCorrupt):
            worker.get(readable(store.blobs, genuine, 600))
