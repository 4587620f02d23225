"""What the protocols of infra/ promise of every store. Import these with the fixtures `blobs`, `state` and `stream`."""

import json
from concurrent.futures import ThreadPoolExecutor
from uuid import uuid4

import pytest

from quorate.infra.object_store import blobs as worker
from quorate.infra.object_store.blobs import BlobStore, readable, upload_target
from quorate.infra.state_store.state import StateStore
from quorate.infra.state_store.stream import START, Stream
from quorate.schemas.base import digest
from quorate.schemas.errors import (
    BlobCorrupt,
    BlobError,
    BlobExists,
    BlobMissing,
)
from quorate.schemas.messages import BlobRef


@pytest.fixture
def key() -> str:
    return f"runs/{uuid4().hex}/a b+c~é.bin"


@pytest.fixture
def run() -> str:
    return uuid4().hex


class TestBlobs:
    @pytest.mark.parametrize("data", [b"", b"x", bytes(range(256)) * 8192])
    def test_what_is_put_is_what_is_got(self, blobs: BlobStore, key: str, data: bytes) -> None:
        ref = blobs.put(key, data)
        assert ref == BlobRef(key=key, sha256=digest(data), size=len(data))
        assert blobs.get(ref) == data
        assert blobs.read(key, limit=len(data)) == data

    def test_the_last_put_counts(self, blobs: BlobStore, key: str) -> None:
        blobs.put(key, b"old")
        assert blobs.get(blobs.put(key, b"new")) == b"new"

    def test_a_key_is_written_once_if_absent(self, blobs: BlobStore, key: str) -> None:
        first = blobs.put(key, b"first", if_absent=True)
        with pytest.raises(BlobExists):
            blobs.put(key, b"second", if_absent=True)
        assert blobs.get(first) == b"first"

    def test_one_of_many_writers_wins(self, blobs: BlobStore, key: str) -> None:
        def write(i: int) -> bool:
            try:
                blobs.put(key, str(i).encode() * 1000, if_absent=True)
            except BlobExists:
                return False
            return True

        with ThreadPoolExecutor(8) as pool:
            won = list(pool.map(write, range(8)))
        assert sum(won) == 1
        assert blobs.read(key, limit=10_000) == str(won.index(True)).encode() * 1000

    def test_an_absent_key_is_missing(self, blobs: BlobStore, key: str) -> None:
        with pytest.raises(BlobMissing):
            blobs.get(BlobRef(key=key, sha256=digest(b""), size=0))
        with pytest.raises(BlobMissing):
            blobs.read(key, limit=1)

    def test_bytes_that_are_not_the_promised_ones_are_corrupt(self, blobs: BlobStore, key: str) -> None:
        ref = blobs.put(key, b"whole")
        for wrong in (BlobRef(key=key, sha256=digest(b"other"), size=5), ref.model_copy(update={"size": 6})):
            with pytest.raises(BlobCorrupt):
                blobs.get(wrong)

    def test_more_bytes_than_the_limit_are_not_read(self, blobs: BlobStore, key: str) -> None:
        ref = blobs.put(key, b"x" * 1_000_000)
        with pytest.raises(BlobCorrupt, match="larger than 999999 bytes"):
            blobs.read(key, limit=999_999)
        with pytest.raises(BlobCorrupt):
            blobs.get(ref.model_copy(update={"size": 4}))
        assert blobs.get(ref) == b"x" * 1_000_000  # the connection is still of use

    @pytest.mark.parametrize("wrong", ["../escape", "a/../../escape", "a\0b", "x" * 5000])
    def test_a_wrong_key_is_refused(self, blobs: BlobStore, wrong: str) -> None:
        with pytest.raises(BlobError):
            blobs.put(wrong, b"data")
        with pytest.raises(BlobError):
            blobs.read(wrong, limit=10)

    def test_keys_are_listed_by_prefix_and_sorted(self, blobs: BlobStore, run: str) -> None:
        names = [f"{run}/versions/{n}.json" for n in range(12)] + [f"{run}/versions.txt", f"{run}/versions/1/x"]
        for name in names:
            blobs.put(name, b"")
        assert list(blobs.keys(f"{run}/")) == sorted(names)
        assert list(blobs.keys(f"{run}/versions/1")) == sorted(n for n in names if n.startswith(f"{run}/versions/1"))
        assert list(blobs.keys(f"{run}/none/")) == []

    def test_a_deleted_key_is_free_again(self, blobs: BlobStore, key: str) -> None:
        blobs.put(key, b"data", if_absent=True)
        blobs.delete(key)
        blobs.delete(key)
        others = [f"{key}-{i}" for i in range(3)]
        for other in others:
            blobs.put(other, b"x")
        blobs.delete(key, *others[:2], f"{key}-absent")
        assert list(blobs.keys(f"{key}-")) == others[2:]
        blobs.delete(*others)
        assert list(blobs.keys(key)) == []
        blobs.put(key, b"data", if_absent=True)

    def test_a_worker_reads_and_writes_through_grants(self, blobs: BlobStore, key: str) -> None:
        target = upload_target(blobs, key, 60)
        ref = worker.put(target, b"update")
        assert worker.fetch(target.get, limit=6) == b"update"
        assert worker.get(readable(blobs, ref, 60)) == b"update"
        with pytest.raises(BlobExists):
            worker.put(target, b"again")
        with pytest.raises(BlobCorrupt):
            worker.fetch(target.get, limit=5)

    def test_a_grant_is_shown_nowhere(self, blobs: BlobStore, key: str) -> None:
        target = upload_target(blobs, key, 60)
        for grant in (target.put, target.get):
            url = grant.url.get_secret_value()
            assert url not in repr(grant) + str(grant) + repr(target) + str(grant.model_dump())
            assert url in target.model_dump_json()  # but the worker gets it

    def test_a_grant_to_read_an_absent_key_says_missing(self, blobs: BlobStore, key: str) -> None:
        with pytest.raises(BlobMissing):
            worker.fetch(upload_target(blobs, key, 60).get, limit=1)


class TestState:
    def test_one_owner_at_a_time(self, state: StateStore, run: str) -> None:
        assert state.acquire(run, "a", 60)
        assert state.acquire(run, "a", 60)
        assert state.save(run, "a", 60) == "mine"

    def test_a_value_is_kept_until_the_next_one(self, state: StateStore, run: str) -> None:
        state.acquire(run, "a", 60)
        assert state.load(run) is None
        assert state.save(run, "a", 60, '{"version": 1, "é": ""}') == "mine"
        assert state.save(run, "a", 60) == "mine"
        assert state.load(run) == '{"version": 1, "é": ""}'
        assert state.save(run, "a", 60, "") == "mine"
        assert state.load(run) == ""

    def test_a_megabyte_is_a_value_too(self, state: StateStore, run: str) -> None:
        state.acquire(run, "a", 60)
        state.save(run, "a", 60, "x" * 1_000_000)
        assert state.load(run) == "x" * 1_000_000

    def test_a_released_run_is_free(self, state: StateStore, run: str) -> None:
        state.acquire(run, "a", 60)
        state.release(run, "a")
        state.release(run, "a")
        assert state.acquire(run, "b", 60)

    def test_who_looks_learns_the_owner_and_takes_nothing_from_it(self, state: StateStore, run: str) -> None:
        assert state.owner(run) is None
        state.acquire(run, "host-7-ab", 60)
        for _ in range(2):
            owner = state.owner(run)
            assert owner is not None and owner[0] == "host-7-ab"
            assert owner[1] is None or 50 < owner[1] <= 60
            assert state.save(run, "host-7-ab", 60) == "mine"
        state.release(run, "host-7-ab")
        assert state.owner(run) is None

    def test_flags_stay_until_forgotten(self, state: StateStore, run: str) -> None:
        assert not state.flagged(run, "cancel")
        state.flag(run, "cancel")
        assert state.flagged(run, "cancel") and not state.flagged(run, "other")
        state.acquire(run, "a", 60)
        state.save(run, "a", 60, "value")
        state.forget(run)
        assert not state.flagged(run, "cancel") and state.load(run) is None

    @pytest.mark.parametrize("more", [".flag.x", ".json", ".lock", "x"])
    def test_forgetting_a_run_leaves_one_of_a_longer_name_alone(self, state: StateStore, run: str, more: str) -> None:
        other = run + more
        state.acquire(other, "a", 60)
        state.save(other, "a", 60, "value")
        state.flag(other, "cancel")
        state.flag(run, "cancel")
        state.forget(run)
        assert not state.flagged(run, "cancel")
        assert state.flagged(other, "cancel") and state.load(other) == "value"
        state.release(other, "a")

    def test_nobody_works_on_nothing(self, state: StateStore, run: str) -> None:
        assert state.beating(run, []) == set()
        assert state.beating(run, ["v1.a.1"]) == set()


class TestStream:
    def test_entries_come_back_in_order_behind_the_cursor(self, stream: Stream, run: str) -> None:
        written = [stream.append(run, "manifest", json.dumps({"n": n})) for n in range(5)]
        now = stream_clock(stream)
        read = stream.read(run, START, now)
        assert [(e.id, e.author, e.body) for e in read] == [(e.id, "manifest", e.body) for e in written]
        assert [e.id for e in stream.read(run, written[2].id, now)] == [written[3].id, written[4].id]

    def test_nothing_new_is_an_empty_list(self, stream: Stream, run: str) -> None:
        assert stream.read(run, START, stream_clock(stream)) == []
        last = stream.append(run, "decision", "{}")
        assert stream.read(run, last.id, stream_clock(stream) + 0.05) == []

    def test_entries_bear_the_time_of_their_arrival(self, stream: Stream, run: str) -> None:
        before = stream_clock(stream)
        written = stream.append(run, "failure", "{}")
        (read,) = stream.read(run, START, before)
        assert before <= written.at <= stream_clock(stream)
        assert before - 0.1 <= read.at <= stream_clock(stream)

    @pytest.mark.parametrize("body", ["", "not json", "é\u2028\n", "x" * 2_000_000])
    def test_a_body_is_carried_whatever_it_is(self, stream: Stream, run: str, body: str) -> None:
        stream.append(run, "manifest", body)
        assert [e.body for e in stream.read(run, START, stream_clock(stream))] == [body]

    def test_what_is_trimmed_is_gone_and_ids_go_on_growing(self, stream: Stream, run: str) -> None:
        written = [stream.append(run, "manifest", str(n)) for n in range(4)]
        stream.trim(run, written[1].id)
        now = stream_clock(stream)
        assert [e.body for e in stream.read(run, START, now)] == ["2", "3"]
        stream.trim(run, written[3].id)
        later = stream.append(run, "manifest", "later")
        assert [e.id for e in stream.read(run, written[3].id, now)] == [later.id]

    def test_trimming_to_the_start_forgets_nothing(self, stream: Stream, run: str) -> None:
        stream.append(run, "manifest", "kept")
        stream.trim(run, START)
        assert [e.body for e in stream.read(run, START, stream_clock(stream))] == ["kept"]

    def test_runs_are_apart_and_a_deleted_one_is_empty(self, stream: Stream, run: str) -> None:
        stream.append(run, "manifest", "mine")
        stream.append(f"{run}x", "manifest", "other")
        stream.delete(run)
        stream.delete(run)
        now = stream_clock(stream)
        assert stream.read(run, START, now) == []
        assert [e.body for e in stream.read(f"{run}x", START, now)] == ["other"]


def stream_clock(stream: Stream) -> float:
    return stream.clock.now()  # type: ignore[attr-defined, no-any-return]
