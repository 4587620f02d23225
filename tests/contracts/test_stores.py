"""The stores in files. tests/stack/test_real_stores.py asks the same of an S3 and of Redis."""

import errno
import os
import resource
from collections.abc import Iterator
from pathlib import Path

import pytest

from quorate import StoreError
from quorate.infra.clock import WallClock
from quorate.infra.object_store.blobs import BlobStore
from quorate.infra.state_store.state import StateStore
from quorate.infra.state_store.stream import START, FileStream, Stream
from tests.support.product import FileBlobs, FileState
from tests.support.store_contracts import TestBlobs, TestState, TestStream, key, run, stream_clock

__all__ = ["TestBlobs", "TestState", "TestStream", "key", "run"]


@pytest.fixture(params=["file", "file without hard links"])
def blobs(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> BlobStore:
    if request.param == "file without hard links":
        monkeypatch.setattr("os.link", _no_link)
    return FileBlobs(tmp_path / "blobs")


def _no_link(source: str, target: Path) -> None:
    """As exFAT answers."""
    raise PermissionError(errno.EPERM, os.strerror(errno.EPERM), source, None, str(target))


@pytest.fixture
def state(tmp_path: Path, run: str) -> Iterator[StateStore]:
    found = FileState(tmp_path / "state")
    yield found
    found.release(run, "a")
    found.release(run, "b")


@pytest.fixture
def stream(tmp_path: Path) -> Stream:
    return FileStream(tmp_path / "state", WallClock())


def test_a_flag_in_files_is_never_a_file_of_another_run(tmp_path: Path) -> None:
    state, stream = FileState(tmp_path), FileStream(tmp_path, WallClock())
    for name in ("a", "a.flag", "a.flag.cancel"):
        state.acquire(name, "me", 60)
        state.save(name, "me", 60, name)
        stream.append(name, "decision", "{}")
        state.flag(name, "cancel")
    before = {p.name for p in tmp_path.iterdir()}
    state.forget("a")
    assert before - {p.name for p in tmp_path.iterdir()} == {"a.json", "a@cancel"}
    for name in ("a", "a.flag", "a.flag.cancel"):
        state.release(name, "me")


class TestFileStream:
    def test_a_line_that_finds_no_room_is_taken_back(self, tmp_path: Path, run: str) -> None:
        stream = FileStream(tmp_path, WallClock())
        first = stream.append(run, "manifest", "first")
        size = (tmp_path / f"{run}.stream").stat().st_size
        soft, hard = resource.getrlimit(resource.RLIMIT_FSIZE)
        resource.setrlimit(resource.RLIMIT_FSIZE, (size + 10, hard))  # as on a full disk: 10 bytes go, the rest not
        try:
            with pytest.raises(StoreError, match=f"stream of {run}: 10 of"):
                stream.append(run, "manifest", "lost")
        finally:
            resource.setrlimit(resource.RLIMIT_FSIZE, (soft, hard))
        assert (tmp_path / f"{run}.stream").stat().st_size == size
        next_one = stream.append(run, "manifest", "next")
        now = stream_clock(stream)
        for life in (stream, FileStream(tmp_path, WallClock())):
            assert [(e.id, e.body) for e in life.read(run, START, now)] == [(first.id, "first"), (next_one.id, "next")]

    @pytest.mark.parametrize(
        "line", [b"", b"[]", b"\xff", b'{"id": "1"', b'{"id": "x", "at": 0, "author": "", "body": ""}', b"[" * 100_000]
    )
    def test_a_damaged_line_names_the_file_and_stays(self, tmp_path: Path, run: str, line: bytes) -> None:
        FileStream(tmp_path, WallClock()).append(run, "manifest", "whole")
        path = tmp_path / f"{run}.stream"
        damaged = path.read_bytes() + line + b"\n"
        path.write_bytes(damaged)
        stream = FileStream(tmp_path, WallClock())
        for _ in range(2):
            with pytest.raises(StoreError, match=f"{path}: line 2 is damaged"):
                stream.read(run, START, 0.0)
        assert path.read_bytes() == damaged

    def test_ids_go_on_behind_what_was_read_though_the_file_has_lost_it_or_never_had_it(
        self, tmp_path: Path, run: str
    ) -> None:
        for number, (reached, following) in enumerate([("41", "42"), ("1763000000000-7", "1763000000001")]):
            stream = FileStream(tmp_path / str(number), WallClock())
            assert stream.read(run, reached, 0.0) == []
            made = stream.append(run, "manifest", "next")
            assert made.id == following and stream.read(run, reached, 0.0) == [made]
            stream.trim(run, reached)
            assert stream.read(run, reached, 0.0) == [made]

    def test_a_torn_last_line_is_dropped(self, tmp_path: Path, run: str) -> None:
        FileStream(tmp_path, WallClock()).append(run, "manifest", "whole")
        with (tmp_path / f"{run}.stream").open("ab") as f:
            f.write(b'{"id": "2", "at": 1.0, "auth')
        again = FileStream(tmp_path, WallClock())
        assert [e.body for e in again.read(run, START, 0.0)] == ["whole"]
        assert again.append(run, "manifest", "next").id == "2"
