"""A worker on a slow line stays alive for its run: on a clock of the test's own."""

from contextlib import contextmanager
from itertools import pairwise
from types import SimpleNamespace

import pytest

from quorate.schemas.messages import Ref
from quorate.workers.execution import blob_client, heartbeat
from tests.support.product import BlobRef, Task

SETTING = Ref(blob=BlobRef(key="setting", sha256="0" * 64, size=1))
TASK = Task(run="r", task_id="t", kind="train", base=0, deadline_s=600, setting=SETTING, seed=0)


@pytest.fixture
def clock(monkeypatch):
    """The process never uses the processor."""
    made = SimpleNamespace(now=0.0, process_time=lambda: 0.0, thread_time=lambda: 0.0, monotonic=lambda: made.now)
    monkeypatch.setattr(heartbeat, "time", made)
    return made


def test_heartbeats_that_queue_behind_an_upload_last_until_the_next_one(clock, monkeypatch):
    delays_s, beats = [0, 0, 0.5, 1, 2, 4, 4, 4, 1, 0, 0, 0], []

    def queue():
        clock.now += delays_s[len(beats)]

    def beat(run, attempt, valid_s, note):
        queue()
        beats.append((clock.now, valid_s))

    @contextmanager
    def repeating(call, interval_s):
        for _ in delays_s:
            call()
            clock.now += interval_s
        yield

    monkeypatch.setattr(heartbeat, "repeating", repeating)
    with heartbeat.beating(SimpleNamespace(beat=beat), TASK, heartbeat.StallDetector(), watch=queue):
        assert all(arrives < arrived + valid_s for (arrived, valid_s), (arrives, _) in pairwise(beats))
    assert beats[1][1] == beats[-1][1] == heartbeat.HEARTBEAT_S, "on a fast line, a death is noticed as soon as ever"


@pytest.mark.parametrize("files", [False, True])
def test_a_transfer_is_no_stall_unless_a_disk_may_hang(clock, monkeypatch, files):
    blobs, stalled = blob_client.BlobClient(files=files), []
    stall = heartbeat.StallDetector(60, lambda: blobs.is_transferring)

    def wait(*_):
        clock.now += 100
        stalled.append(stall.is_stalled())

    monkeypatch.setattr(blob_client.blobs, "get", wait)
    blobs.get(SETTING)
    wait()
    assert stalled == [files, True]
