"""Workers behind a slow line: a run takes as long as its models need, or says at once which deadline they need.

Beside workers with a better line they cost nobody anything.
"""

import socket
import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import urlsplit

import pytest
import torch
from torch import nn

from quorate.learning.methods.fedclip import FedClip
from quorate.plugin import Setting
from tests.stack.proxy import CHUNK, Door
from tests.stack.servers import environment, eventually, settings
from tests.support.embedded import ignore
from tests.support.fork_server import start
from tests.support.product import S3, Child, Event, Outcome, Redis, connect, plan, wait_for
from tests.support.product import run as runs
from tests.support.toys import experiment, paint

ROOT = Path(__file__).parents[2]
RATE = 5_000_000
"""Bytes that the line moves in a second, each way."""
REDIRECT = """
import socket

connect = socket.socket.connect


def redirected(self, address):
    connect(self, ("127.0.0.1", {door}) if address == ("127.0.0.1", {s3}) else address)


socket.socket.connect = redirected
"""
"""Puts a door before the S3 for one worker, by Python's sitecustomize.py."""


class Heavy(FedClip):
    """FedCLIP with 20 MB more to move: at this rate longer than a connection may take."""

    def build(self, setting: Setting, group: str, generator: torch.Generator) -> nn.Module:
        module = super().build(setting, group, generator)
        module.register_buffer("ballast", torch.zeros(5_000_000))
        return module


class SlowDoor(Door):
    """A line of so many bytes a second. connect: opens a way to the server behind it."""

    def __init__(self, connect: Callable[[], socket.socket]) -> None:
        self.connect, self.rate = connect, RATE
        super().__init__()

    def serve(self, client: socket.socket) -> None:
        with self.connect() as server:
            back = threading.Thread(target=self._flow, args=(server, client))
            back.start()
            self._flow(client, server)
            back.join()

    def _flow(self, source: socket.socket, target: socket.socket) -> None:
        try:
            while said := source.recv(CHUNK):
                time.sleep(len(said) / self.rate)
                target.sendall(said)
        except OSError:
            pass
        finally:
            self._cut(target)


class Behind:
    """A loop that is near to its store, with a worker that is not, and others if they are asked for."""

    def __init__(self, redis: Redis, s3: S3, folder: Path) -> None:
        self.redis, self.s3, self.folder, self.workers = redis, s3, folder, list[Child]()
        port = urlsplit(s3.url).port or 0
        self.door = SlowDoor(lambda: socket.create_connection(("127.0.0.1", port)))
        (folder / "sitecustomize.py").write_text(REDIRECT.format(door=self.door.port, s3=port))
        self.slow = self.worker("slow", f"{folder}:{ROOT}")

    def worker(self, name: str, path: str = str(ROOT)) -> Child:
        """One that serves the pool."""
        env = environment(self.redis, self.s3, self.folder / "cache")
        env = {k: v for k, v in env.items() if "S3" not in k and "BLOBS" not in k} | {"PYTHONPATH": path}
        worker = start(name, [sys.executable, "-m", "quorate.workers.celery_worker", "--pool"], self.folder, env=env)
        self.workers.append(worker)
        wait_for(lambda: '"event": "ready"' in worker.log.read_text(), worker, 120)
        return worker

    def ends(self, images: Path, deadline_s: float, clients: int = 1, versions: int = 1, watch=ignore) -> Outcome:
        """A run in which so many clients make each version."""
        rounds = {"in_flight": clients, "quorum": clients, "floor": clients}
        rounds |= {"versions": versions, "deadline_s": deadline_s, "task_s": deadline_s}
        method = {"name": f"{__name__}:Heavy"}
        evaluate = {"every": 0, "final": False}
        asked = experiment(paint(images, per_class=5), rounds=rounds, method=method, evaluate=evaluate)
        near = settings(self.redis, self.s3, self.folder / "cache")
        return runs.execute(plan(asked), connect(near), f"slow-{time.time_ns()}", watch)

    def close(self) -> None:
        """Stop all that was started."""
        for worker in self.workers:
            worker.terminate()
        for worker in self.workers:
            worker.stop()
        self.door.shut()


@pytest.fixture(scope="module")
def behind(redis_server: Redis, s3_server: S3, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Behind]:
    """One for all tests of the module."""
    made = Behind(redis_server, s3_server, tmp_path_factory.mktemp("slow"))
    yield made
    made.close()


def test_a_run_takes_as_long_as_its_models_need(behind: Behind, tmp_path: Path) -> None:
    report = behind.ends(tmp_path / "images", 60.0).report
    assert (report.status, report.version) == ("finished", 1), report.reason


def test_a_deadline_that_no_model_can_keep_ends_the_run_at_once_and_is_named(behind: Behind, tmp_path: Path) -> None:
    report = behind.ends(tmp_path / "images", 1.0).report
    assert report.status == "failed"
    assert "init failed at the pool (3 attempts): transferring 20 MB takes about" in report.reason
    assert "but the deadline is 1 s (raise rounds.task_s to at least " in report.reason

    def given_up() -> int:
        lines = behind.slow.log.read_text().splitlines()
        return sum(report.run in line and "ConnectionTooSlow" in line for line in lines)

    eventually(lambda: given_up() == 3, "the worker has given each attempt up by itself")


def test_beside_a_worker_with_a_better_line_it_costs_no_client(behind: Behind, tmp_path: Path) -> None:
    """The line slows down after the first version. The other worker comes late, or it could do all tasks."""

    def slow_down(event: Event) -> None:
        if event.event == "committed":
            behind.door.rate = RATE // 40

    def has_paused_in_training() -> bool:
        pause = "pausing, because this connection is too slow for the task"
        return any(pause in line and '"version": 1' in line for line in behind.slow.log.read_text().splitlines())

    behind.door.rate = 100 * RATE
    with ThreadPoolExecutor(1) as pool:
        run = pool.submit(behind.ends, tmp_path / "images", 60.0, clients=2, versions=2, watch=slow_down)
        eventually(has_paused_in_training, "the slow worker leaves a task to others")
        behind.worker("fast")
    report = run.result().report
    assert report.status == "finished", report.reason
    assert [(s.accepted, s.lost) for s in report.ledger.values() if s.asked] == [(2, 0), (2, 0)]
