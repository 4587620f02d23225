"""After `quorate delete`, no file in the folder of `quorate up` holds the bytes of the run."""

import os
import shutil
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, suppress
from http.client import HTTPConnection
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from quorate.infra.local import weed_volumes
from quorate.infra.local.disk_watch import DiskWatch
from quorate.infra.local.local_servers import minio, start_redis, start_s3, valkey, weed
from quorate.infra.object_store import s3_blobs
from quorate.infra.object_store.s3_blobs import S3Blobs
from quorate.infra.site_access import UP_FOLDER, write_environment
from quorate.infra.state_store.redis_state import client
from tests.stack.servers import environment, eventually, needed
from tests.support.product import S3
from tests.support.site_federation import command

SUMS, UPDATE, LOST, OTHER = (os.urandom(4096) for _ in range(4))
VOLUMES = UP_FOLDER / "s3"


@pytest.fixture(autouse=True)
def in_a_new_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    needed(valkey(), "Valkey"), needed(minio(), "MinIO"), needed(weed(), "SeaweedFS")
    monkeypatch.chdir(tmp_path)


@contextmanager
def servers(*, public: bool) -> Iterator[tuple[S3, S3Blobs]]:
    """Valkey and the store as `quorate up` starts them, with their settings loaded."""
    with ExitStack() as stack, pytest.MonkeyPatch.context() as patch:
        stack.callback((redis := start_redis(UP_FOLDER)).child.stop)
        stack.callback((s3 := start_s3(UP_FOLDER, public=public)).child.stop, 0)
        write_environment(UP_FOLDER / "env", env := environment(redis, s3, Path("cache")))
        for name, value in env.items():
            patch.setenv(name, value)
        yield s3, S3Blobs(s3.url, access_key=s3.access_key, secret_key=s3.secret_key, region="us-east-1")


def holding(*pieces: bytes) -> list[Path]:
    while True:
        with suppress(FileNotFoundError):  # a server has moved a file meanwhile, perhaps to where we have looked
            files = filter(Path.is_file, Path().rglob("*"))
            return [file for file in files if any(piece[:64] in file.read_bytes() for piece in pieces)]


def train(blobs: S3Blobs) -> None:
    """What a run leaves: its sums, and an update that the loop has deleted."""
    blobs.put("runs/jan/models/sums", SUMS * 3000, if_absent=True)  # more than one chunk
    blobs.put("runs/jan/updates/t/1/north", UPDATE, if_absent=True)
    blobs.delete("runs/jan/updates/t/1/north")


@contextmanager
def another_run_writing(blobs: S3Blobs) -> Iterator[None]:
    """It writes and deletes all the time, and must find all that it has kept."""
    done = threading.Event()

    def write() -> dict[str, bytes]:
        kept: dict[str, bytes] = {}
        while not done.wait(0.02):
            key = f"runs/feb/models/{len(kept)}"
            blobs.put(key, kept.setdefault(key, os.urandom(20_000)), if_absent=True)
            blobs.delete(blobs.put(f"{key}-update", b"update", if_absent=True).key)
        return kept

    with ThreadPoolExecutor(1) as thread:
        writing = thread.submit(write)
        try:
            yield
        finally:
            done.set()
    assert all(blobs.read(key, limit=20_000) == data for key, data in writing.result().items())


def restart_as_after_a_full_disk(s3: S3, monkeypatch: pytest.MonkeyPatch) -> None:
    free, said, pid = iter([0, None, 0, *[None] * 10]), list[str](), s3.child.process.pid
    monkeypatch.setattr("quorate.infra.local.disk_watch.room_if_full", lambda _: next(free))
    watch = DiskWatch(UP_FOLDER, s3, [], said.append, threading.Event())
    assert [watch.check() for _ in range(13)] == [False] * 12 + [True]
    assert said[0].startswith("warning: the disk of .quorate/up is full") and said[1] == "the disk has room again"
    # SeaweedFS marks deleted chunks in the background. If it does so after the test has copied an index, the copy lacks
    # those marks, and the repair rightly cuts them.
    assert all(line.startswith("repaired unfinished writes") for line in said[2:])
    assert s3.child.process.pid != pid and not s3.child.ended()


def test_minio_and_valkey_keep_nothing_and_the_files_of_other_servers_are_not_promised() -> None:
    with servers(public=False) as (_, blobs):
        train(blobs)
        with client(os.environ["QUORATE_STATE"]) as state:
            state.xadd("quorate:run:{jan}:stream", {"body": LOST})
        assert command("delete", "jan", "--yes").exit_code == 0
        assert holding(SUMS, UPDATE, LOST) == []
        train(blobs)
        (UP_FOLDER / "env").unlink()
        assert "may keep deleted data in their files" in " ".join(command("delete", "jan", "--yes").stdout.split())


def test_seaweedfs_keeps_nothing_after_crashes_and_beside_another_run(monkeypatch: pytest.MonkeyPatch) -> None:
    with servers(public=True) as (s3, blobs):
        own = [file for file in s3.child.leftovers if file.suffix == ".sock"]
        eventually(lambda: all(map(Path.is_socket, own)), "SeaweedFS has made its sockets")  # S3 may answer earlier
        train(blobs)
        blobs.put("runs/feb/experiment.json", b"{}")
        others = [blobs.put(f"runs/feb/start/{n}", OTHER) for n in range(30)]  # some in each volume
        many = [f"runs/jan/private/{n:04}/state" for n in range(1020)]
        with ThreadPoolExecutor(4) as threads:
            list(threads.map(lambda key: blobs.put(key, LOST[:64], if_absent=True), many))
        blobs.delete(*many[:5])  # the kill leaves their folders, and their chunks without a mark
    assert len(own) == 6 and not any(map(os.path.lexists, own))
    with holding(SUMS)[0].open("ab") as volume:
        volume.write(UPDATE)  # a write that did not reach the index, which makes the volume read-only
    for left in ("minio/quorate/runs/jan/models/sums/part.1", "minio/.minio.sys/tmp/.trash/1/part.1", "moving/s3/1"):
        (UP_FOLDER / left).parent.mkdir(parents=True)
        (UP_FOLDER / left).write_bytes(SUMS)
    with servers(public=True) as (s3, blobs):
        assert len(list(VOLUMES.glob("m[0-9]*"))) == 1
        assert list(blobs.keys("runs/jan/private/")) == many[5:]
        with monkeypatch.context() as patch:
            patch.setattr(s3_blobs, "PAGE", 20)
            assert list(blobs.keys("runs/feb/")) == sorted(["runs/feb/experiment.json", *(ref.key for ref in others)])
        with monkeypatch.context() as patch:
            patch.setattr("quorate.infra.local.own_servers.room_if_full", lambda _: 0)
            failure = str(command("delete", "jan", "--yes").exception)
        assert "may still hold its tensors: the disk is full" in failure and holding(SUMS)
        blobs.put("runs/feb/start/ready", b"writes wait after a start")
        before = {file: file.read_bytes() for file in VOLUMES.glob("quorate_*.idx")}
        with another_run_writing(blobs):
            said = command("delete", "jan", "--yes")
        assert said.stdout.endswith("deleted run jan\n"), said.exception
        assert holding(SUMS, UPDATE, LOST) == []
        assert "there is no run" in str(command("delete", "jan", "--yes").exception)
        for index, earlier in before.items():  # as after a crash between the two renames of each compaction
            shutil.copy(index, index.with_suffix(".cpx"))
            index.write_bytes(earlier)
        restart_as_after_a_full_disk(s3, monkeypatch)
        assert all(blobs.get(ref) == OTHER for ref in others)


def test_a_slow_upload_of_another_run_is_not_harmed_and_the_deletion_can_be_repeated(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    with servers(public=True) as (_, blobs):
        train(blobs)
        blobs.put("runs/feb/experiment.json", b"{}")
        grant, data = blobs.grant("runs/feb/updates/slow", "PUT", 600), OTHER * 5000  # more than two chunks
        url = urlsplit(grant.url.get_secret_value())
        with closing(HTTPConnection(url.netloc, timeout=120)) as upload:
            headers = {**grant.headers, "Content-Length": str(len(data))}
            upload.request("PUT", f"{url.path}?{url.query}", data[:-1], headers)
            eventually(lambda: bool(holding(OTHER)), "the first chunks are stored")
            with monkeypatch.context() as patch:
                patch.setattr(weed_volumes, "PATIENCE_S", 0)
                failure = command("delete", "jan", "--yes").exception
            assert failure.exit_code == 1 and "repeat this command when that upload has ended" in str(failure)
            upload.send(data[-1:])
            assert upload.getresponse().status == 200
        assert command("delete", "jan", "--yes").exit_code == 0 and holding(SUMS, UPDATE) == []
        assert blobs.read("runs/feb/updates/slow", limit=len(data)) == data
