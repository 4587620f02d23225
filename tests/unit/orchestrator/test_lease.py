"""The lease of a loop: waited for, extended by what the loop writes, and lost to a rival before anything is written."""

import contextlib
import socket
import socketserver
import threading
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace

import pytest

from quorate import LeaseLost, SettingsError
from quorate.infra.clock import VirtualClock
from quorate.infra.runtime import CheckedStore
from quorate.infra.state_store.state import Answer
from quorate.infra.state_store.stream import FileStream
from quorate.orchestrator.storage import lease as lease_module
from quorate.orchestrator.storage.lease import Lease, LeasedBlobs
from tests.support.product import BlobUnavailable, FileBlobs, FileState, StoreUnavailable
from tests.support.slow_blobs import SlowBlobs


class Taken(FileState):
    """A state store in which the lease is sometimes another's; it counts how often it was extended."""

    rival, saves = False, 0

    def save(self, run: str, owner: str, ttl_s: float, value: str | None = None) -> Answer:
        self.saves += 1
        return "taken" if self.rival else super().save(run, owner, ttl_s, value)


@pytest.fixture
def state(tmp_path: Path) -> Iterator[Taken]:
    made = Taken(tmp_path / "state")
    yield made
    made.release("r", "me")


@pytest.fixture
def now(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    moments = [1000.0]
    monkeypatch.setattr(lease_module, "time", SimpleNamespace(monotonic=lambda: moments[0]))
    return moments


def test_what_a_loop_writes_extends_its_lease_once_a_second(tmp_path: Path, state: Taken, now: list[float]) -> None:
    lease = Lease("r", "me", state)
    lease.acquire()
    blobs = LeasedBlobs(FileBlobs(tmp_path / "blobs"), lease)
    for n in range(40):
        now[0] += 0.25
        blobs.put(f"k{n}", b"")
    assert 8 <= state.saves <= 10


def test_a_loop_that_hung_while_another_took_over_writes_nothing_more(
    tmp_path: Path, state: Taken, now: list[float]
) -> None:
    lease = Lease("r", "me", state)
    lease.acquire()
    blobs = LeasedBlobs(FileBlobs(tmp_path / "blobs"), lease)
    stream = CheckedStore(FileStream(tmp_path / "state", VirtualClock()), lease.touch, "append", "trim")
    ref = blobs.put("before", b"x")
    now[0], state.rival = now[0] + 30.0, True
    for write in (
        lambda: blobs.put("k", b""),
        lambda: blobs.delete("before"),
        lambda: stream.append("r", "decision", "{}"),
        lambda: stream.trim("r", "1"),
        lambda: blobs.get(ref),
        lambda: blobs.grant("k", "PUT", 60.0),
        lambda: list(blobs.keys("")),
    ):
        with pytest.raises(LeaseLost):
            write()
    assert list(FileBlobs(tmp_path / "blobs").keys("")) == ["before"]


@pytest.fixture
def quick(monkeypatch: pytest.MonkeyPatch) -> None:
    """Leases that are extended ten times as often, and that no pause of the machine ends."""
    monkeypatch.setattr(lease_module, "LEASE_S", 3600.0)
    monkeypatch.setattr(lease_module, "RENEW_EVERY_S", 0.1)


LARGE = bytes(lease_module.LARGE_BYTES)


def test_a_loop_that_loses_its_lease_while_it_moves_a_large_object_hears_of_it(
    tmp_path: Path, state: Taken, quick: None, now: list[float]
) -> None:
    owner = Lease("r", "me", state)
    owner.acquire()
    slow, before = SlowBlobs(tmp_path / "blobs"), set(threading.enumerate())
    now[0] += lease_module.RENEW_EVERY_S / 2  # too little for the loop itself to extend the lease
    slow.enough = lambda: state.saves > 2
    blobs, lived = LeasedBlobs(slow, owner), owner.extended
    blobs.put("k", LARGE)
    assert owner.extended == lived  # whoever waits for a store must not take its hanging for its return
    state.rival, state.saves = True, 0
    slow.enough = lambda: state.saves > 0
    with pytest.raises(LeaseLost):
        blobs.put("l", LARGE)
    assert set(threading.enumerate()) <= before


def test_a_state_store_that_is_away_for_a_moment_does_not_end_a_long_transfer(
    tmp_path: Path, state: Taken, quick: None, now: list[float], monkeypatch: pytest.MonkeyPatch
) -> None:
    owner = Lease("r", "me", state)
    owner.acquire()
    slow, tried = SlowBlobs(tmp_path / "blobs"), list[str]()

    def save(run: str, owner: str, ttl_s: float, value: str | None = None) -> Answer:
        tried.append(run)
        if len(tried) == 1:
            raise StoreUnavailable("restarting")
        return "mine"

    monkeypatch.setattr(state, "save", save)
    slow.enough = lambda: len(tried) > 2
    assert LeasedBlobs(slow, owner).put("k", LARGE).size == len(LARGE)


def test_a_standby_waits_as_long_as_it_takes(tmp_path: Path) -> None:
    owner, standby = (Lease("r", name, FileState(tmp_path)) for name in ("owner", "standby"))
    owner.acquire()
    with pytest.raises(LeaseLost):
        standby.acquire()
    waiting = threading.Thread(target=standby.acquire, kwargs={"wait_s": float("inf")})
    waiting.start()
    assert waiting.is_alive()
    owner.release()
    waiting.join(120)
    assert not waiting.is_alive()
    with pytest.raises(LeaseLost):
        owner.acquire()
    standby.release()


@pytest.fixture
def silent() -> Iterator[socket.socket]:
    """A server that takes connections and says nothing."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.setblocking(False)
        yield server


def new_connections(server: socket.socket) -> int:
    count = 0
    with contextlib.suppress(BlockingIOError):
        while True:
            server.accept()[0].close()
            count += 1
    return count


def test_a_server_that_says_nothing_is_tried_once_or_twice_and_then_told(
    silent: socket.socket, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Connections are counted, for time would lie: there were sixteen and more, of seconds each."""
    from quorate.infra.object_store import s3_blobs
    from quorate.infra.state_store import redis_state

    port = silent.getsockname()[1]
    monkeypatch.setattr(redis_state, "SOCKET_TIMEOUT_S", 0.2)
    monkeypatch.setattr(s3_blobs, "FIRST_S", 0.2)
    with pytest.raises(StoreUnavailable, match="QUORATE_STATE"):
        redis_state.RedisState(f"redis://127.0.0.1:{port}/0")
    assert 1 <= new_connections(silent) <= 2
    with pytest.raises(BlobUnavailable, match="QUORATE_BLOBS"):
        s3_blobs.S3Blobs(f"http://127.0.0.1:{port}/bucket", access_key="a", secret_key="b", region="r")
    assert 1 <= new_connections(silent) <= 2


class Old(socketserver.StreamRequestHandler):
    """Speaks as much Redis as is needed to say how old it is."""

    def handle(self) -> None:
        while line := self.rfile.readline():
            words = []
            for _ in range(int(line[1:])):
                self.rfile.readline()
                words.append(self.rfile.readline().strip().upper())
            self.wfile.write((self.server.answers | {b"PING": b"+PONG\r\n"}).get(words[0], b"+OK\r\n"))  # type: ignore[attr-defined]


class Server(socketserver.ThreadingTCPServer):
    """A Redis of some age."""

    daemon_threads = True
    answers: dict[bytes, bytes]


@pytest.mark.parametrize(
    ("answers", "version"),
    [
        ({b"HELLO": b"%1\r\n$5\r\nproto\r\n:3\r\n", b"INFO": b"$20\r\nredis_version:6.2.14\r\n"}, r"6\.2\.14"),
        (
            {
                b"HELLO": b"-ERR unknown command `HELLO`, with args beginning with: `3`, \r\n",
                b"INFO": b"$20\r\nredis_version:5.0.14\r\n",  # from 8.2 on, the client goes on without HELLO
            },
            r"5(\.0\.14)?",
        ),
    ],
)
def test_a_redis_that_is_too_old_is_one_line(answers: dict[bytes, bytes], version: str) -> None:
    from quorate.infra.state_store.redis_state import RedisState

    with Server(("127.0.0.1", 0), Old) as server:
        server.answers = answers
        thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01}, daemon=True)
        thread.start()
        with pytest.raises(SettingsError, match=f"Redis {version} is too old: 7 or newer"):
            RedisState(f"redis://127.0.0.1:{server.server_address[1]}/0")
        server.shutdown()
        thread.join()
