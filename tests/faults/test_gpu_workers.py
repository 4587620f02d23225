"""Real workers on simulated GPUs that hang or fail their test."""

import json
import sys

import pytest

from tests.stack.field import SYNC, Field, stage
from tests.stack.processes import Process, sessions
from tests.stack.servers import eventually

__all__ = ["stage"]
RUN = {"method": {"name": "fedclip"}, "device": "cuda", "versions": 1, "rounds": SYNC | {"retries": 0}}


@pytest.fixture(autouse=True)
def without_earlier_workers(stage: Field) -> None:
    stage.staff(0)


def worker(stage: Field, **cards: str) -> Process:
    command = [sys.executable, "-m", "tests.stack.simulated_cards", "worker", "--pool"]
    return stage.begin("worker", command, stage.env | cards)


def ends_at_sigterm(process: Process) -> None:
    process.child.process.terminate()
    process.leaves(within_s=120)  # a task and a pause last 600 s
    eventually(lambda: process.child.process.pid not in sessions(), "its children end")
    assert "Traceback" not in process.text


def test_a_hung_gpu_loses_its_task_and_its_pausing_worker_ends_at_sigterm(stage: Field, tmp_path) -> None:
    (tmp_path / "hang").touch()
    hung, loop = worker(stage, HANG=str(tmp_path / "hang"), PATIENCE="1"), stage.run("hung", **RUN)
    eventually(lambda: "pausing, because this machine failed again" in hung.text, "it hangs twice")
    assert hung.text.count("the GPU hangs") >= 2
    worker(stage)
    loop.leaves()
    assert {(share.accepted, share.lost) for share in stage.outcome("hung").report.ledger.values()} == {(1, 0)}
    assert len(stage.events("hung", "resent")) >= 2  # a busy machine may also miss heartbeats
    ends_at_sigterm(hung)


@pytest.mark.parametrize("until", ["second-signal", "watchdog"])
def test_a_stopped_worker_gives_back_the_task_of_a_hung_gpu(stage: Field, tmp_path, until: str) -> None:
    (tmp_path / "hang").touch()
    patience = {"PATIENCE": "5"} if until == "watchdog" else {}
    hung, loop = worker(stage, HANG=str(tmp_path / "hang"), **patience), stage.run(until, **RUN)
    eventually((tmp_path / "hang.begun").exists, "it hangs")
    if until == "second-signal":
        hung.child.process.terminate()
        eventually(lambda: "finishing its task" in hung.text, "it has got the first one")
    ends_at_sigterm(hung)
    worker(stage)
    loop.leaves()
    assert {share.lost for share in stage.outcome(until).report.ledger.values()} == {0}


def test_each_gpu_keeps_one_process_when_one_fails_its_test_and_another_hangs(stage: Field, tmp_path) -> None:
    def ready() -> list[str]:
        return [line["gpu"] for line in map(json.loads, cards.text.split("\n")[:-1]) if line["event"] == "ready"]

    cards = worker(stage, CARDS="0,1", BROKEN="0", HANG=str(tmp_path / "hang"), PATIENCE="1")
    with stage.s3.hold("PUT", "one-left/updates/v0-") as first_update:
        loop = stage.run("one-left", **RUN)
        first_update.wait()
        with stage.s3.hold("GET", "one-left/setting") as next_process:  # or it may hang too, and pause
            (tmp_path / "hang").touch()
            first_update.release()
            eventually((tmp_path / "hang.begun").exists, "it hangs")
            next_process.wait()
            (tmp_path / "hang").unlink()
            next_process.release()
            loop.leaves()
    assert ready() == ["1", "1"] and len(sessions()[cards.child.process.pid]) == 2
    ends_at_sigterm(cards)


def test_a_worker_goes_on_with_the_cpu_if_a_library_fails_on_all_its_gpus(stage: Field) -> None:
    cards = worker(stage, CARDS="0,1", BROKEN="cudnn")
    stage.serves(cards)
    assert cards.text.count("this process runs on the CPU") == 1
