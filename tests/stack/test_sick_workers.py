"""A worker whose machine fails: its tasks are done by others, and it does not empty the queue."""

import json

import pytest

from tests.stack.field import ROOT, SYNC, Field, stage
from tests.stack.servers import eventually

__all__ = ["stage"]
METHOD = {"name": "tests.stack.plugins:Failing"}


def test_a_gpu_that_fails_for_good_in_one_of_two_workers_costs_no_client(stage: Field) -> None:
    sick = stage.worker({"FAILS_AFTER": "1"}, ready=False)
    loop = stage.run("sick", method=METHOD, versions=5, rounds={**SYNC, "retries": 0})
    eventually(lambda: "stopping this process" in sick.text, "its GPU fails")
    well = stage.worker()  # only now, or it may do all tasks
    loop.leaves()
    found = stage.outcome("sick").report
    assert {share.lost for share in found.ledger.values()} == {0}
    assert {(share.asked, share.accepted) for share in found.ledger.values()} == {(5, 5)}
    resent = stage.events("sick", "resent")
    assert 1 <= len(resent) <= 2
    assert all("failed: CUDA error: an illegal memory access" in e.facts["reason"] for e in resent)
    lines = [json.loads(line) for line in sick.text.splitlines()]
    assert [line for line in lines if line["event"].startswith("stopping this process")]
    assert "Traceback" not in sick.text
    assert "failed" not in well.text


CARD = """
import torch
from quorate.compute import device
from quorate.workers import celery_worker

device.best = lambda: torch.device("meta")  # of which nothing can be fetched: as good as a broken card
celery_worker.visible_gpus = lambda: ("0",)
"""


@pytest.mark.gpu
def test_a_worker_whose_only_gpu_fails_its_test_says_so_and_leaves(stage: Field) -> None:
    folder = stage.folder / "broken-card"
    folder.mkdir()
    (folder / "sitecustomize.py").write_text(CARD)  # in the parent and in each child
    worker = stage.worker({"PYTHONPATH": f"{folder}:{ROOT}"}, ready=False)
    worker.leaves(1)
    said = [json.loads(line)["event"] for line in worker.text.splitlines() if '"error"' in line]
    assert said[0].startswith("GPU 0, not used: it fails a test: ") and "restart the machine" in said[0]
    assert said[1] == "stopping, because no process can work here"
    assert "Traceback" not in worker.text
