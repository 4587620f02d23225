"""Many small simulated owners keep their examples and train in two threads. Neither changes the run."""

import threading
import time

import pytest
import torch

from quorate.compute.lasting_threads import side_by_side
from quorate.learning import local
from quorate.learning.optimiser import Sgd
from quorate.learning.training import one_thread
from quorate.workers.execution import client_tasks, resources
from quorate.workers.execution.client_tasks import ClientTask
from tests.support.embedded import run
from tests.support.small_runs import SYNC, events, small
from tests.support.toys import paint

ROUNDS = {**SYNC, "versions": 2, "clients_per_task": 4}


@pytest.fixture(autouse=True)
def two_batches_and_two_cores(monkeypatch):
    monkeypatch.setattr(client_tasks, "BATCH", 2)
    before = torch.get_num_threads()
    torch.set_num_threads(2)
    yield
    torch.set_num_threads(before)


def calls_of(monkeypatch, owner, name):
    """For each call, whether this thread has made it."""
    calls, original, here = [], getattr(owner, name), threading.current_thread()

    def noting(*args):
        calls.append(threading.current_thread() is here)
        return original(*args)

    monkeypatch.setattr(owner, name, noting)
    return calls


def crowd(tmp_path, **changes):
    values = {"rounds": ROUNDS, "method": {"name": "fedavg"}, "evaluate": {"every": 0, "final": False}}
    return small(paint(tmp_path / "images"), **values | changes)


@pytest.mark.parametrize("changes", [{}, {"secure_aggregation": True}], ids=["stacked", "masked"])
def test_a_crowd_gets_the_same_model_and_metrics(tmp_path, monkeypatch, changes):
    made = crowd(tmp_path, **changes)
    fits = calls_of(monkeypatch, local, "fit_many")
    reads = calls_of(monkeypatch, ClientTask, "_parts_in_training")
    fast = run(made, tmp_path, name="fast")
    assert (fits, reads) == ([False] * 4, [True] * 4)
    monkeypatch.setattr(client_tasks, "SMALL_OWNER", 0)
    plain = run(made, tmp_path, name="plain")
    assert (fits[4:], reads[4:]) == ([True] * 4, [True] * 8)
    assert fast.report.adapter_sha256 == plain.report.adapter_sha256
    ours, theirs = ([(e.client, e.facts["metrics"]) for e in events(o.events, "accepted")] for o in (fast, plain))
    assert ours == theirs


def test_a_full_cache_keeps_no_examples(tmp_path, monkeypatch):
    monkeypatch.setattr(resources, "MAX_BYTES", 1)
    reads = calls_of(monkeypatch, ClientTask, "_parts_in_training")
    run(crowd(tmp_path), tmp_path)
    assert len(reads) == 8


def test_a_method_from_outside_gets_neither_threads_nor_kept_examples(tmp_path, monkeypatch):
    fits = calls_of(monkeypatch, local, "fit_many")
    reads = calls_of(monkeypatch, ClientTask, "_parts_in_training")
    run(crowd(tmp_path, method={"name": "quorate.learning.methods.fedavg:FedAvg"}), tmp_path)
    assert (fits, reads) == ([True] * 4, [True] * 8)


def test_training_in_a_thread_stops_when_the_caller_gives_up():
    has_begun, ended, until = threading.Event(), [], time.monotonic() + 30

    def interrupt():
        has_begun.wait(30)
        raise KeyboardInterrupt

    def train():
        has_begun.set()
        while time.monotonic() < until:
            Sgd([], lr=1).zero_grad()
        ended.append("by itself")

    with pytest.raises(KeyboardInterrupt), one_thread():
        list(side_by_side([interrupt, train]))
    assert has_begun.is_set() and not ended
