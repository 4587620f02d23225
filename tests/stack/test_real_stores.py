"""The contracts of the stores on a real S3 and Redis, and what only these promise."""

import time
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from pathlib import Path
from unittest import mock
from uuid import uuid4

import pytest
import urllib3
from pydantic import SecretStr

from quorate import BlobError, SettingsError, StoreError
from quorate.infra.clock import WallClock
from quorate.infra.object_store import blobs as worker
from quorate.infra.object_store.blobs import BlobStore, upload_target
from quorate.infra.runtime import connect_blobs
from quorate.infra.state_store.redis_state import RedisState, client
from quorate.infra.state_store.redis_state import key as redis_key
from quorate.infra.state_store.redis_stream import RedisStream
from quorate.infra.state_store.state import StateStore
from quorate.infra.state_store.stream import START, Stream
from quorate.orchestrator.storage import lease as lease_module
from quorate.orchestrator.storage.lease import Lease, LeasedBlobs
from quorate.schemas.errors import GrantRefused
from quorate.schemas.messages import Grant
from tests.stack.servers import eventually
from tests.support.product import S3, FileBlobs, Redis, Settings
from tests.support.slow_blobs import SlowBlobs
from tests.support.store_contracts import TestBlobs, TestState, TestStream, key, run, stream_clock

__all__ = ["TestBlobs", "TestState", "TestStream", "key", "run"]


def s3_settings(server: S3, **changes: str) -> Settings:
    given = {"blobs": server.url, "s3_access_key": server.access_key, "s3_secret_key": server.secret_key}
    return Settings.model_validate(given | changes)


@pytest.fixture
def blobs(s3_server: S3) -> BlobStore:
    return connect_blobs(s3_settings(s3_server))


@pytest.fixture
def state(redis_server: Redis) -> StateStore:
    return RedisState(redis_server.url)


@pytest.fixture
def stream(redis_server: Redis) -> Stream:
    return RedisStream(redis_server.url, WallClock())


class TestS3Grants:
    def test_the_store_refuses_a_write_that_leaves_the_signed_header_out(self, blobs: BlobStore, key: str) -> None:
        grant = upload_target(blobs, key, 60).put
        url = grant.url.get_secret_value()
        without = urllib3.request("PUT", url, body=b"x").status
        first = urllib3.request("PUT", url, body=b"x", headers=grant.headers).status
        second = urllib3.request("PUT", url, body=b"y", headers=grant.headers).status
        overwrite = urllib3.request("PUT", url, body=b"y").status
        assert (first, second) == (200, 412)
        assert {without, overwrite} <= {400, 403}  # of MinIO, of SeaweedFS

    def test_a_grant_is_for_one_key_one_method_and_one_time(self, blobs: BlobStore, key: str) -> None:
        target = upload_target(blobs, key, 60)
        worker.put(target, b"data")
        other = target.get.url.get_secret_value().replace(".bin", ".txt")
        for wrong in (other, target.put.url.get_secret_value(), blobs.grant(key, "GET", 1).url.get_secret_value()):
            url = wrong.replace("X-Amz-Expires=1&", "X-Amz-Expires=2&")  # a forged lifetime breaks the signature
            with pytest.raises(GrantRefused):
                worker.fetch(Grant(url=SecretStr(url), method="GET", expires=0, headers=target.put.headers), limit=10)

    def test_an_expired_grant_is_refused(self, blobs: BlobStore, key: str) -> None:
        blobs.put(key, b"data")
        grant = blobs.grant(key, "GET", 1)
        until = time.monotonic() + 300
        with pytest.raises(GrantRefused):
            while time.monotonic() < until:
                worker.fetch(grant, limit=10)

    @pytest.mark.parametrize("minutes", [-20, -10, -4, 0, 4, 10, 20])
    def test_a_wrong_clock_is_told_and_does_no_harm(
        self, s3_server: S3, key: str, minutes: int, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        told: list[str] = []
        _set_clock(minutes, monkeypatch)
        blobs = connect_blobs(s3_settings(s3_server), told.append)
        _everything_works(blobs, key)
        way = "behind" if minutes < 0 else "ahead of"
        known = [f"the clock of this machine is {abs(minutes)} min {way} the object store's"] if minutes else []
        assert [line.partition(" (")[0] for line in told] == known

    def test_a_clock_may_be_set_at_any_time(self, s3_server: S3, key: str, monkeypatch: pytest.MonkeyPatch) -> None:
        blobs = connect_blobs(s3_settings(s3_server))
        for minutes in (-4, 20, -20):
            _set_clock(minutes, monkeypatch)
            _everything_works(blobs, key)

    def test_a_store_whose_clock_was_set_is_heard_when_it_refuses(
        self, s3_server: S3, key: str, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        blobs = connect_blobs(s3_settings(s3_server))
        steady = time.monotonic
        for minutes in (-30, 30):  # as if this process had slept, or the store's clock had been set back
            monkeypatch.setattr(
                "quorate.infra.object_store.s3_clock.time.monotonic", lambda by=minutes: steady() + 60 * by
            )
            _everything_works(blobs, key)

    def test_grants_name_the_endpoint_that_workers_see(self, s3_server: S3, key: str) -> None:
        public = connect_blobs(s3_settings(s3_server, s3_public="https://s3.example.org:443"))
        assert public.grant(key, "GET", 60).url.get_secret_value().startswith("https://s3.example.org/quorate/runs/")

    def test_wrong_credentials_are_one_line(self, s3_server: S3, monkeypatch: pytest.MonkeyPatch) -> None:
        with pytest.raises(SettingsError, match="check QUORATE_S3_ACCESS_KEY") as caught:
            connect_blobs(s3_settings(s3_server, s3_secret_key="wrong"))
        assert "wrong" not in str(caught.value) and "\n" not in str(caught.value)
        assert "clock" not in str(caught.value)
        _set_clock(20, monkeypatch)
        with pytest.raises(SettingsError, match="the clock of this machine is 20 min ahead"):
            connect_blobs(s3_settings(s3_server, s3_secret_key="wrong"))

    def test_a_bucket_name_that_no_store_accepts_is_one_line(self, s3_server: S3) -> None:
        with pytest.raises(SettingsError, match="bucket"):
            connect_blobs(s3_settings(s3_server, blobs=s3_server.url.replace("quorate", "A_B")))

    def test_a_new_bucket_is_made(self, s3_server: S3) -> None:
        made = connect_blobs(s3_settings(s3_server, blobs=s3_server.url + uuid4().hex[:8]))
        assert list(made.keys("")) == []

    def test_nobody_there_is_one_line(self) -> None:
        nowhere = Settings(blobs="http://127.0.0.1:1/quorate", s3_access_key="a", s3_secret_key=SecretStr("b" * 8))
        with pytest.raises(BlobError, match="not reachable"):
            connect_blobs(nowhere)


def _set_clock(minutes: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """This machine's clock is so many minutes ahead of the true time."""
    monkeypatch.setattr("time.time", lambda: datetime.now(UTC).timestamp() + 60 * minutes)
    monkeypatch.setattr("minio.time.utcnow", lambda: datetime.now(UTC) + timedelta(minutes=minutes))


def _everything_works(blobs: BlobStore, key: str) -> None:
    """Each kind of request, the loop's and a worker's."""
    assert blobs.get(blobs.put(key, b"data", if_absent=True)) == b"data"
    target = upload_target(blobs, f"{key}-2", 182)
    assert worker.put(target, b"update") and worker.fetch(target.get, limit=6) == b"update"
    assert list(blobs.keys(key)) == [key, f"{key}-2"]
    blobs.delete(key, f"{key}-2")


class TestRedisState:
    def test_another_owner_is_told_apart_from_nobody(self, state: StateStore, run: str) -> None:
        assert state.save(run, "a", 60, "lost") == "missing"
        assert state.acquire(run, "a", 60)
        assert not state.acquire(run, "b", 60)
        assert state.save(run, "b", 60, "stolen") == "taken"
        state.release(run, "b")
        assert state.save(run, "a", 60) == "mine"
        assert state.load(run) is None

    def test_a_lease_ends_by_itself_and_saving_extends_it(self, state: StateStore, run: str) -> None:
        state.acquire(run, "a", 20)
        state.save(run, "a", 60)
        owner = state.owner(run)
        assert owner is not None and owner[0] == "a" and 20 < (owner[1] or 0) <= 60
        state.save(run, "a", 0.05)
        eventually(lambda: state.acquire(run, "b", 1), "the lease ends")

    def test_a_lease_that_a_clock_left_for_hours_ends_like_any_other(
        self, state: StateStore, run: str, redis_server: Redis
    ) -> None:
        state.acquire(run, "a", 600)
        client(redis_server.url).pexpire(redis_key(run, "lease"), 3_600_000)  # the server's clock went back by an hour
        assert not state.acquire(run, "b", 0.05)
        eventually(lambda: state.acquire(run, "b", 0.05), "the lease ends")

    def test_work_is_believed_for_as_long_as_it_says(self, state: StateStore, run: str) -> None:
        state.beat(run, "v1.a.1", 60)
        state.beat(run, "v1.b.1", 0.05)
        assert state.beating(run, ["v1.c.1", "v1.a.1"]) == {"v1.a.1"}
        eventually(lambda: state.beating(run, ["v1.b.1"]) == set(), "the heartbeat ends")
        state.beat(run, "v1.d.1", 60, "reading")
        assert state.notes(run, ["v1.a.1", "v1.b.1", "v1.d.1"]) == {"v1.a.1": "", "v1.d.1": "reading"}
        assert state.beating("another-run", ["v1.a.1"]) == set()

    def test_an_empty_server_answers_missing(self, state: StateStore, run: str, redis_server: Redis) -> None:
        state.acquire(run, "a", 60)
        client(redis_server.url).delete(redis_key(run, "lease"))
        assert state.save(run, "a", 60) == "missing"

    def test_nobody_there_is_a_store_error(self, tmp_path: Path) -> None:
        with pytest.raises(StoreError, match="QUORATE_STATE"):
            RedisState(f"unix://{tmp_path}/none.sock")


def _life(server: Redis, hours: float) -> Stream:
    """A stream as a loop reads it whose machine's clock is so many hours ahead."""
    clock = WallClock()
    clock._offset += 3600 * hours
    return RedisStream(server.url, clock)


class TestRedisStream:
    def test_a_read_wakes_up_at_the_first_entry(
        self, run: str, redis_server: Redis, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        monkeypatch.setattr("quorate.infra.state_store.redis_stream.BLOCK_S", 3600.0)
        monkeypatch.setattr(
            "quorate.infra.state_store.redis_state.SOCKET_TIMEOUT_S", 120.0
        )  # ends a read that sleeps on
        reader, writer = (RedisStream(redis_server.url, WallClock()) for _ in range(2))
        with ThreadPoolExecutor(1) as pool:
            waiting = pool.submit(reader.read, run, START, stream_clock(reader) + 3600)
            eventually(lambda: writer._redis.info("clients")["blocked_clients"] > 0, "the reader waits")
            writer.append(run, "manifest", "now")
            assert [e.body for e in waiting.result()] == ["now"]

    def test_a_read_comes_back_soon_enough_to_renew_a_lease_of_five_seconds(self, stream: Stream, run: str) -> None:
        with mock.patch.object(stream._redis, "xread", wraps=stream._redis.xread) as xread:
            assert stream.read(run, START, stream_clock(stream) + 30) == []
        (call,) = xread.call_args_list
        assert 0 < call.kwargs["block"] < 5000 / 3

    def test_a_long_log_comes_in_pieces(self, stream: Stream, run: str) -> None:
        for n in range(300):
            stream.append(run, "manifest", str(n))
        seen, cursor = 0, START
        while entries := stream.read(run, cursor, 0.0):
            seen, cursor = seen + len(entries), entries[-1].id
        assert seen == 300

    def test_a_foreign_entry_is_carried_and_does_not_break_the_reader(
        self, stream: Stream, run: str, redis_server: Redis
    ) -> None:
        client(redis_server.url).xadd(redis_key(run, "stream"), {b"author": b"manifest", b"rubbish": b"\xff\xfe"})
        stream.append(run, "manifest", "good")
        assert [e.body for e in stream.read(run, START, 0.0)] == ["", "good"]

    def test_a_decision_bears_its_moment_in_every_life(self, stream: Stream, run: str, redis_server: Redis) -> None:
        made = stream.append(run, "decision", "{}")
        (read,) = _life(redis_server, hours=-1).read(run, START, 0.0)
        assert read.at == made.at

    @pytest.mark.parametrize("at", ["", "nan", "inf", "x", "1e18"])
    def test_a_moment_that_no_loop_has_written_is_not_believed(
        self, stream: Stream, run: str, redis_server: Redis, at: str
    ) -> None:
        client(redis_server.url).xadd(redis_key(run, "stream"), {"author": "decision", "body": "{}", "at": at})
        (read,) = stream.read(run, START, 0.0)
        assert abs(read.at - stream_clock(stream)) < 60

    @pytest.mark.parametrize("hours", [-1.0, 0.0, 1.0])
    def test_what_came_one_after_the_other_is_read_so_whatever_the_clocks_say(
        self, run: str, redis_server: Redis, hours: float
    ) -> None:
        # One life appends and dies; the next one's clock is an hour off, and the server's is neither's.
        first = _life(redis_server, hours=0.0)
        begun = stream_clock(first)
        for n in range(4):
            first.append(run, "manifest" if n % 2 else "decision", str(n))
        later = _life(redis_server, hours=hours)
        later.clock.catch_up(stream_clock(first))  # type: ignore[attr-defined]
        entries = later.read(run, START, 0.0)
        assert [e.at for e in entries] == sorted(e.at for e in entries)
        assert begun <= entries[0].at and entries[-1].at <= stream_clock(first)

    def test_a_stray_report_makes_no_stream_that_stays(self, stream: Stream, run: str, redis_server: Redis) -> None:
        server = client(redis_server.url)
        stream.append(run, "manifest", "stray")
        assert 0 < int(server.ttl(redis_key(run, "stream"))) <= 3600
        stream.append(run, "decision", "{}")
        stream.append(run, "manifest", "of a run that goes on")
        assert int(server.ttl(redis_key(run, "stream"))) == -1

    def test_a_key_of_another_type_is_a_store_error(self, stream: Stream, run: str, redis_server: Redis) -> None:
        client(redis_server.url).set(redis_key(run, "stream"), "text")
        with pytest.raises(StoreError):
            stream.read(run, START, 0.0)


@pytest.mark.parametrize("how", ["put", "get", "read"])
def test_a_loop_keeps_its_lease_while_it_moves_a_large_object(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, redis_server: Redis, how: str
) -> None:
    monkeypatch.setattr(lease_module, "LEASE_S", 3600.0)
    monkeypatch.setattr(lease_module, "RENEW_EVERY_S", 0.1)
    large = bytes(lease_module.LARGE_BYTES)
    state, run = RedisState(redis_server.url), f"large-{how}-{time.time_ns()}"
    owner = Lease(run, "me", state)
    owner.acquire()
    slow, left_s, redis = SlowBlobs(tmp_path), list[int](), client(redis_server.url)
    ref, blobs = FileBlobs(tmp_path).put("k", large), LeasedBlobs(slow, owner)

    def was_extended_three_times() -> bool:
        if (left := redis.ttl(redis_key(run, "lease"))) > 600:
            left_s.append(left)
            redis.expire(redis_key(run, "lease"), 600)  # most of the lease has passed
        return len(left_s) > 3

    slow.enough = was_extended_three_times
    {
        "put": lambda: blobs.put("l", large),
        "get": lambda: blobs.get(ref),
        "read": lambda: blobs.read("k", limit=ref.size),
    }[how]()
    assert len(left_s) > 3 and not state.acquire(run, "rival", 60)
    owner.release()
