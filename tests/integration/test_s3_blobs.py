"""Answers of an S3 that the tests' real servers do not give: not ready, another region, an error in a 200."""

import ssl
import threading
from collections.abc import Callable, Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
import urllib3

from quorate import BlobError, SettingsError
from quorate.infra.network import server_readiness
from quorate.infra.network.tls import certificate_error
from quorate.infra.object_store.s3_blobs import S3Blobs, endpoint
from tests.support.product import BlobUnavailable

Answer = tuple[int, dict[str, str], bytes]
FINE: Answer = (200, {}, b"")


@pytest.fixture
def s3() -> Iterator[Callable[[dict[str, list[Answer]]], str]]:
    """Starts a server that answers as it is told for each method, the last answer for ever; gives its URL."""
    servers = []

    def start(script: dict[str, list[Answer]]) -> str:
        class Handler(BaseHTTPRequestHandler):
            def _answer(self) -> None:
                self.rfile.read(int(self.headers.get("content-length") or 0))
                told = script.get(self.command, [FINE])
                status, headers, body = told.pop(0) if len(told) > 1 else told[0]
                self.send_response(status)
                for name, value in {"Content-Length": str(len(body)), **headers}.items():
                    self.send_header(name, value)
                self.end_headers()
                self.wfile.write(body)

            do_HEAD = do_PUT = do_POST = do_GET = _answer

            def log_message(self, *_: object) -> None:
                """Nothing."""

        server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        servers.append(server)
        return f"http://127.0.0.1:{server.server_port}/quorate"

    yield start
    for server in servers:
        server.shutdown()
        server.server_close()


def store(url: str, notify: Callable[[str], None] = server_readiness.ignore) -> S3Blobs:
    return S3Blobs(url, access_key="a", secret_key="s" * 8, region="us-east-1", notify=notify)


def not_deleted(*codes: str) -> Answer:
    """DeleteObjects has done its work, but not for these."""
    errors = "".join(f"<Error><Key>k/{c}</Key><Code>{c}</Code><Message>sorry</Message></Error>" for c in codes)
    body = f'<DeleteResult xmlns="http://s3.amazonaws.com/doc/2006-03-01/">{errors}</DeleteResult>'
    return 200, {"Content-Type": "application/xml"}, body.encode()


def test_a_server_that_is_starting_is_waited_for(s3: Callable[..., str], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(server_readiness, "EVERY_S", 0.01)
    told: list[str] = []
    store(s3({"HEAD": [(503, {}, b"")] * 5 + [FINE]}), told.append)
    assert len(told) == 1 and "not ready yet; waiting for it, at most 30 s" in told[0]


def test_a_server_that_refuses_large_pages_is_listed_in_usual_ones(s3: Callable[..., str]) -> None:
    xml = {"Content-Type": "application/xml"}
    refused = (400, xml, b"<Error><Code>InvalidMaxKeys</Code></Error>")
    page = (200, xml, b"<ListBucketResult><Name>quorate</Name><Contents><Key>a/b</Key></Contents></ListBucketResult>")
    assert list(store(s3({"GET": [refused, page]})).keys("a/")) == ["a/b"]
    with pytest.raises(BlobError, match="InvalidMaxKeys"):
        list(store(s3({"GET": [refused]})).keys("a/"))


def test_a_server_that_never_gets_ready_is_given_up(s3: Callable[..., str], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(server_readiness, "STARTING_S", 0.0)
    with pytest.raises(BlobUnavailable, match="not ready, it answers 502"):
        store(s3({"HEAD": [(502, {}, b"")]}))


@pytest.mark.parametrize("status", [301, 400])
@pytest.mark.parametrize(
    ("headers", "hint"),
    [
        ({"x-amz-bucket-region": "eu-central-1"}, "set QUORATE_S3_REGION=eu-central-1"),
        ({}, "is QUORATE_S3_REGION right"),
        ({"x-amz-bucket-region": "\x1b[31mred"}, "is QUORATE_S3_REGION right"),
    ],
)
def test_a_bucket_of_another_region_names_the_setting(
    s3: Callable[..., str], status: int, headers: dict[str, str], hint: str
) -> None:
    with pytest.raises(SettingsError) as caught:
        store(s3({"HEAD": [(status, headers, b"")]}))
    assert hint in str(caught.value) and caught.value.exit_code == 2


@pytest.mark.parametrize("code", ["InternalError", "SlowDown", "SlowDownWrite", "ServiceUnavailable"])
def test_an_object_that_cannot_be_deleted_now_may_be_later(s3: Callable[..., str], code: str) -> None:
    with pytest.raises(BlobUnavailable, match=f"k/{code}: S3 says {code}"):
        store(s3({"POST": [not_deleted(code)]})).delete("k/x")


def test_an_object_that_may_never_be_deleted_is_named_first(s3: Callable[..., str]) -> None:
    with pytest.raises(BlobError, match="AccessDenied") as caught:
        store(s3({"POST": [not_deleted("SlowDown", "AccessDenied")]})).delete("k/x", "k/y")
    assert not isinstance(caught.value, BlobUnavailable)


def test_a_store_that_refuses_conditional_writes_is_no_store_for_quorate(s3: Callable[..., str]) -> None:
    with pytest.raises(BlobError, match=r"501 .*If-None-Match") as caught:
        store(s3({"PUT": [(501, {}, b"")]})).put("k/x", b"data", if_absent=True)
    assert not isinstance(caught.value, BlobUnavailable)


@pytest.mark.parametrize(
    ("code", "said"),
    [(9, "certificate is not yet valid (by this machine's clock, 20"), (18, "self-signed certificate")],
)
def test_a_certificate_that_a_wrong_clock_refuses_names_the_time(code: int, said: str) -> None:
    refused = ssl.SSLCertVerificationError(1, "refused")
    refused.verify_code, refused.verify_message = code, said.partition(" (")[0]
    told = certificate_error(urllib3.exceptions.SSLError(refused))
    assert f"is not trusted: {said}" in told and ("clock" in told) == (code == 9)


@pytest.mark.parametrize(
    ("url", "signed"),
    [
        ("http://MinIO:9000/b", "http://minio:9000"),
        ("HTTPS://S3.Example.ORG:443/b", "https://s3.example.org"),
        ("http://[::1]:80/b", "http://[::1]"),
    ],
)
def test_a_host_is_signed_as_the_client_will_write_it(url: str, signed: str) -> None:
    assert endpoint(url) == signed
