"""One process per GPU, which gives its memory back, and gives up a GPU that finishes nothing."""

import threading
import weakref
from collections import Counter
from concurrent.futures import Future
from queue import SimpleQueue
from types import SimpleNamespace
from unittest.mock import Mock

import pytest
import torch

from quorate import SettingsError
from quorate.cli import up
from quorate.cli.compose import owners_file
from quorate.infra import activity
from quorate.learning.optimiser import Sgd
from quorate.workers import celery_worker
from quorate.workers.child_device import ChildDevice
from quorate.workers.execution import gpu_watch, heartbeat, idle_gpu
from tests.support.product import settings
from tests.support.worker_bench import CLASSES, Bench

CUDA = torch.device("cuda")


@pytest.mark.parametrize(("gpus", "workers"), [((), 2), (("0",), 1), (("0", "1"), 1)])
def test_up_starts_one_worker_beside_gpus(gpus, workers, monkeypatch):
    monkeypatch.setattr(celery_worker, "visible_gpus", lambda: gpus)
    assert up._default_workers(None) == workers


def test_the_sites_of_one_machine_get_the_gpus_in_turn(monkeypatch):
    used = []
    for service in owners_file.with_gpus([SimpleNamespace(site=name) for name in "abc"])["services"].values():
        monkeypatch.setenv(*service["environment"].popitem())
        process = celery_worker.Process("w")
        process.share_out(("0", "1"), None, settings.read().worker_gpu)
        used += process.gpus[: process.processes]
    assert used == ["0", "1", "0"]
    assert process.child_failed(0, None) and not process.has_child_per_gpu and process.gpus[0] == "1"


@pytest.mark.parametrize("value", ["-1", "0,1", "first"])
def test_a_wrong_number_of_a_gpu_is_refused(value, monkeypatch):
    monkeypatch.setenv("QUORATE_WORKER_GPU", value)
    with pytest.raises(SettingsError, match="QUORATE_WORKER_GPU"):
        settings.read()


def test_an_idle_process_frees_its_batches_and_then_its_backbone_and_works_on(tmp_path, monkeypatch):
    bench, emptied, child = Bench(tmp_path, model={"backbone": {"name": "tiny"}}), SimpleQueue(), ChildDevice(CUDA)
    with child.used_by(bench.worker, "a"):
        backbone = bench.worker._resources.features(bench.office.asked.model.backbone).backbone
        bench.office.agree(CLASSES, backbone.fingerprint)
        model = bench.model()
        bench.do(bench.office.task("encode", "e"))
        before = bench.do(bench.office.task("train", "t", ["flat-0"], model=model)).results[0].update
        weights = weakref.ref(next(backbone._model.parameters()))
        del backbone
        monkeypatch.setattr(idle_gpu, "BATCHES_S", 0)
        monkeypatch.setattr(idle_gpu, "WEIGHTS_S", 0)
        monkeypatch.setattr(torch.cuda, "empty_cache", lambda: emptied.put(weights() is None))
    assert [emptied.get(timeout=120), emptied.get(timeout=120)] == [False, True]
    after = bench.do(bench.office.task("train", "t", ["flat-0"], model=model))
    assert (after.results[0].update, after.encodes) == (before, 0)


def test_a_task_that_follows_at_once_keeps_the_memory(monkeypatch):
    monkeypatch.setattr(idle_gpu, "BATCHES_S", 600)
    monkeypatch.setattr(torch.cuda, "empty_cache", release := Mock())
    idle_gpu.IdleGpu(CUDA, release).end()
    release.assert_not_called()


@pytest.mark.parametrize(
    ("limit_s", "answers_after_s", "work", "given_up_at_s"),
    [
        (60, None, activity.check, 10 + 60),
        (2, None, activity.check, 10 + 30),
        (60, 1, activity.check, None),  # a download, or a solve on the CPU
        (60, 59, activity.check, None),  # a plugin's own loop with very slow batches
        (60, None, Sgd([], lr=1).zero_grad, None),
        (60, None, lambda: activity.report("encoding images"), None),
    ],
)
def test_only_a_gpu_that_finishes_nothing_is_given_up(limit_s, answers_after_s, work, given_up_at_s, monkeypatch):
    probes, ends = {}, []
    thread = Mock(submit=lambda _: probes.setdefault(second, Future()))
    monkeypatch.setattr(gpu_watch, "ThreadPoolExecutor", lambda *_: thread)
    watch = gpu_watch.GpuWatch(limit_s, lambda _: ends.append(second))
    for second in range(1, 600):
        if answers_after_s and (due := probes.get(second - answers_after_s)):
            due.set_result(None)
        work()
        watch.look()
    assert min(ends, default=None) == given_up_at_s


@pytest.mark.parametrize(("work_s", "stalls_at_s"), [(0, 601), (0.00002, None)])
def test_the_probes_of_the_gpu_are_no_progress_but_slow_work_is(work_s, stalls_at_s, monkeypatch):
    used_s, second, stalled = Counter(), 0, []
    clocks = {"process_time": used_s.total, "thread_time": lambda: used_s[threading.current_thread()]}
    monkeypatch.setattr(heartbeat, "time", SimpleNamespace(**clocks, monotonic=lambda: second))
    monkeypatch.setattr(torch, "ones", lambda *_, device: used_s.update({threading.current_thread(): 0.001}) or Mock())
    stall, watch = heartbeat.StallDetector(600), gpu_watch.GpuWatch(600, pytest.fail)
    for second in range(1, 700):
        used_s["task"] += work_s
        watch.look()
        if watch._probe:
            watch._probe.result()
        stalled += [second] * stall.is_stalled()
    assert used_s.total() > 10 * heartbeat.MIN_WORK_S and min(stalled, default=None) == stalls_at_s


def test_two_processes_on_a_bad_gpu_do_not_cost_the_healthy_one():
    process = celery_worker.Process("w")
    process.share_out(("0", "1"), 4, None)
    assert process.child_failed(0, None) and process.child_failed(2, None) and set(process.gpus) == {"1"}
    assert process.child_failed(1, None) and process.child_failed(3, None), "they have not tried the CPU yet"
    assert not process.child_failed(1, None)
