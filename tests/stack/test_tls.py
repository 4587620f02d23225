"""`rediss://` and `https://`: a run goes through them, and whoever is not trusted hears no password."""

import socket
import sys
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from urllib3.exceptions import HTTPError

from quorate import SettingsError
from quorate.infra.object_store import presigned
from quorate.infra.runtime import connect_blobs, connect_worker
from quorate.orchestrator.storage.outages import with_retries
from quorate.workers import celery_worker
from tests.stack.servers import environment, settings
from tests.stack.tls import TlsDoor, certificate
from tests.support.embedded import ignore, run
from tests.support.fork_server import start
from tests.support.product import S3, BlobUnavailable, Child, Commits, Redis, Settings, connect, plan, wait_for
from tests.support.product import run as runs
from tests.support.run_audit import whole
from tests.support.toys import experiment, paint

ROOT = Path(__file__).parents[2]
ROUNDS = {"versions": 2, "in_flight": 2, "quorum": 2, "floor": 2, "max_staleness": 0}
UNTRUSTED = "the server's certificate is not trusted"


@dataclass(frozen=True)
class Border:
    """The servers of the session behind TLS. certificate: theirs; other: of somebody else. plain: without TLS."""

    certificate: Path
    other: Path
    plain: Settings
    env: dict[str, str]

    @property
    def settings(self) -> Settings:
        """What the environment says."""
        return Settings.model_validate({k.removeprefix("QUORATE_").lower(): v for k, v in self.env.items()})


@pytest.fixture(scope="module")
def border(redis_server: Redis, s3_server: S3, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Border]:
    folder = tmp_path_factory.mktemp("tls")
    ours, other = certificate(folder, "ours"), certificate(folder, "other")
    s3 = urlsplit(s3_server.url)

    def to_redis() -> socket.socket:
        made = socket.socket(socket.AF_UNIX)
        made.connect(urlsplit(redis_server.url).path)
        return made

    doors = TlsDoor(to_redis, ours), TlsDoor(lambda: socket.create_connection(("127.0.0.1", s3.port or 0)), ours)
    redis = f"rediss://127.0.0.1:{doors[0].port}/0"
    tls = {"QUORATE_STATE": redis, "QUORATE_BUS": redis}
    tls["QUORATE_BLOBS"] = f"https://127.0.0.1:{doors[1].port}{s3.path}"
    env = environment(redis_server, s3_server, folder / "cache") | tls
    yield Border(ours, other, settings(redis_server, s3_server, folder / "cache"), env)
    for door in doors:
        door.shut()


@pytest.fixture
def worker(border: Border, tmp_path: Path) -> Iterator[Child]:
    env = {k: v for k, v in border.env.items() if "S3" not in k and "BLOBS" not in k}
    env |= {"PYTHONPATH": str(ROOT), "SSL_CERT_FILE": str(border.certificate)}
    child = start("worker", [sys.executable, "-m", "quorate.workers.celery_worker", "--pool"], tmp_path, env=env)
    wait_for(lambda: '"event": "ready"' in child.log.read_text(), child, 120)
    yield child
    child.stop()


def test_a_run_goes_through_tls_and_ends_in_the_same_bytes(
    border: Border, worker: Child, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    asked, name = experiment(paint(tmp_path / "images", per_class=5), rounds=ROUNDS), f"tls-{time.time_ns()}"
    expected = run(asked, tmp_path / "embedded").report
    monkeypatch.setenv("SSL_CERT_FILE", str(border.certificate))
    runtime = connect(border.settings)
    found = runs.execute(plan(asked), runtime, name, ignore).report
    assert (found.status, found.adapter_sha256) == ("finished", expected.adapter_sha256)
    assert found.ledger == expected.ledger
    whole(Commits(name, runtime.blobs))
    assert not worker.ended()


@pytest.mark.parametrize("variable", ["state", "bus", "blobs"])
def test_a_certificate_that_nobody_vouches_for_is_one_line_and_not_waited_for(
    border: Border, variable: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("SSL_CERT_FILE", str(border.other))
    mixed = border.plain.model_copy(update={variable: getattr(border.settings, variable)})
    with pytest.raises(SettingsError, match=f"^QUORATE_{variable.upper()}: {UNTRUSTED}: ") as said:
        with_retries(lambda: connect(mixed), 300.0)
    assert "\n" not in str(said.value)


def test_a_worker_whose_grant_leads_to_nobody_it_trusts_says_so(
    border: Border, monkeypatch: pytest.MonkeyPatch
) -> None:
    at_the_border = border.plain.model_copy(update={"s3_public": border.env["QUORATE_BLOBS"].rpartition("/")[0]})
    grant = connect_blobs(at_the_border).grant("runs/x/models/00000000", "GET", 60.0)
    monkeypatch.setenv("SSL_CERT_FILE", str(border.other))
    presigned.pool().clear()  # an earlier test has left a connection that it trusted
    with pytest.raises(BlobUnavailable, match=UNTRUSTED):
        presigned.get(grant, 10)


def reach(border: Border, server: str, site: str | None, ca: Path) -> None:
    """Connect as a worker with this CA. Only `server` has TLS."""
    mixed = border.plain.model_copy(update={"ca": ca.read_text().partition("-----END PRIVATE KEY-----")[2]})
    if server == "redis":
        mixed = mixed.model_copy(update={"state": border.settings.state})
    connect_worker(mixed, site)
    if server == "s3":
        (pool := presigned.pool(retries=0)).clear()
        pool.request("GET", border.env["QUORATE_BLOBS"])


@pytest.mark.parametrize("server", ["redis", "s3"])
def test_the_pool_trusts_its_ca_beside_those_of_the_system_and_a_site_trusts_its_ca_alone(
    border: Border, server: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("quorate.infra.network.tls._ca", None)  # so that it is reset
    monkeypatch.setenv("SSL_CERT_FILE", str(border.other))
    reach(border, server, None, border.certificate)
    reach(border, server, "north", border.certificate)
    monkeypatch.setenv("SSL_CERT_FILE", str(border.certificate))
    reach(border, server, None, border.other)
    with pytest.raises((SettingsError, HTTPError), match=r"self.signed certificate"):
        reach(border, server, "north", border.other)


def test_a_worker_that_does_not_trust_its_redis_leaves_with_one_line(
    border: Border, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    for name, value in (border.env | {"SSL_CERT_FILE": str(border.other)}).items():
        monkeypatch.setenv(name, value)
    assert celery_worker.run(["--pool"]) == 2
    (line,) = capsys.readouterr().err.splitlines()
    assert f"QUORATE_STATE: {UNTRUSTED}" in line
