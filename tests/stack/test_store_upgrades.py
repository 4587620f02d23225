"""Folders of earlier releases under a new access key, and their move from MinIO to SeaweedFS."""

import json
from collections.abc import Iterator
from contextlib import chdir, contextmanager
from pathlib import Path
from typing import Any

import pytest

from quorate import BlobError, ConfigError, SettingsError
from quorate.infra.local._store_move import move_to_seaweedfs, runs_on_minio
from quorate.infra.local.free_ports import free_ports
from quorate.infra.local.local_servers import minio, start_s3, weed
from quorate.infra.object_store.s3_blobs import S3Blobs
from quorate.infra.site_access import read_environment
from tests.stack.listeners import listeners
from tests.stack.servers import needed, needs_haproxy
from tests.support.product import S3
from tests.support.site_federation import command
from tests.support.up_process import said, up

SECRET = "the secret of an earlier release"
OBJECTS = {
    "runs/a/versions/00000000.json": b"{}",
    "runs/a/models/large": bytes(range(256)) * 40_000,  # more than one part
    "runs/a.b/empty": b"",
}


@pytest.fixture(autouse=True)
def both_stores() -> None:
    needed(minio(), "MinIO"), needed(weed(), "SeaweedFS")


def connect(url: str, access_key: str) -> S3Blobs:
    return S3Blobs(url, access_key=access_key, secret_key=SECRET, region="us-east-1")


@contextmanager
def running(folder: Path, access_key: str) -> Iterator[str]:
    s3 = start_s3(folder, secret=SECRET, access_key=access_key)
    try:
        yield s3.url
    finally:
        s3.child.stop()


def fill(url: str) -> None:
    blobs = connect(url, "quorate")
    for key, data in OBJECTS.items():
        blobs.put(key, data)


def assert_whole_under_the_new_key_only(url: str, access_key: str) -> None:
    blobs = connect(url, access_key)
    assert {key: blobs.read(key, limit=2**24) for key in blobs.keys("")} == OBJECTS
    with pytest.raises(SettingsError, match="check QUORATE_S3_ACCESS_KEY"):
        connect(url, "quorate")


@pytest.fixture
def of_minio(tmp_path: Path) -> Path:
    """The state folder of a stack whose objects MinIO wrote under the key `quorate`."""
    folder = tmp_path / ".quorate/up"
    with running(folder, "quorate") as url:
        fill(url)
    return folder


def test_a_coordinator_on_minio_is_refused_until_its_store_is_moved(of_minio: Path, tmp_path: Path) -> None:
    needs_haproxy()
    redis_port, s3_port, port = free_ports(3)
    earlier = {"redis_port": redis_port, "s3_port": s3_port, "password": "the password of Valkey", "s3_secret": SECRET}
    (of_minio / "access.json").write_text(json.dumps(earlier | {"public": f"127.0.0.1:{port}", "listen": "127.0.0.1"}))
    with chdir(tmp_path):
        refused = command("up").exception
    assert isinstance(refused, ConfigError) and "--move-store" in refused.hint and not (of_minio / "s3").exists()
    with up(tmp_path, "--workers", "0", "--move-store", is_forked=False):  # forks have no command line of their own
        assert "copied 3 objects to SeaweedFS" in said(tmp_path)
        assert "warning" not in said(tmp_path)
        env = read_environment(of_minio / "env")
        assert (env["QUORATE_BLOBS"], env["QUORATE_S3_SECRET_KEY"]) == (f"http://127.0.0.1:{s3_port}/quorate", SECRET)
        assert_whole_under_the_new_key_only(env["QUORATE_BLOBS"], env["QUORATE_S3_ACCESS_KEY"])
        pids = dict(reversed(line.split()) for line in (of_minio / "pids").read_text().splitlines())
        assert Path(f"/proc/{pids['s3']}/comm").read_text() == "weed\n"
        assert {at[0] for at in listeners(int(pids["s3"])) if isinstance(at, tuple)} == {"127.0.0.1"}
        shown = "".join(Path(f"/proc/{pid}/cmdline").read_text() for pid in pids.values())
        assert not [key for key in (SECRET, env["QUORATE_S3_ACCESS_KEY"], "the password of Valkey") if key in shown]
        assert "redirected to leader" not in (of_minio / "s3.log").read_text()  # after that, it may spin on two cores


def test_a_move_that_is_stopped_or_fails_changes_nothing(of_minio: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def full(*_: object, **__: object) -> None:
        raise BlobError("no room")

    def start(*arguments: Any, **options: Any) -> S3:
        users.append((s3 := start_s3(*arguments, **options)).access_key)
        return s3

    servers: list[object] = []
    users: list[str] = []
    monkeypatch.setattr("quorate.infra.local._store_move.start_s3", start)
    assert move_to_seaweedfs(of_minio, [], iter([False, True]).__next__, servers.append) is None
    assert len(servers) == 2
    assert users and "quorate" not in users  # with a known access key, other users could write to MinIO
    assert runs_on_minio(of_minio) and not (of_minio / "moving").exists()
    monkeypatch.setattr(S3Blobs, "put", full)
    with pytest.raises(BlobError, match="no room"):
        move_to_seaweedfs(of_minio, [], lambda: False)
    assert runs_on_minio(of_minio) and not (of_minio / "moving/s3").exists()
    with running(of_minio, "new-key") as url:
        assert_whole_under_the_new_key_only(url, "new-key")


def test_a_killed_seaweedfs_keeps_its_objects_under_a_new_key(tmp_path: Path) -> None:
    s3 = start_s3(tmp_path, secret=SECRET, public=True)
    try:
        fill(s3.url)
    finally:
        s3.child.process.kill()
        s3.child.stop()
    with running(tmp_path, "new-key") as url:
        assert_whole_under_the_new_key_only(url, "new-key")
