"""What a worker makes of a machine that fails: whose fault an error is, and what its processes do then."""

import errno
import os
import subprocess
import time
from collections.abc import Callable
from itertools import count
from pathlib import Path
from threading import Barrier, Event, current_thread
from types import SimpleNamespace

import pytest
import torch
from structlog.testing import capture_logs

from quorate import ConfigError, DataError
from quorate.models import _reproducible
from quorate.schemas.errors import ConnectionTooSlow
from quorate.schemas.messages import TaskFailure
from quorate.workers import celery_worker
from quorate.workers.celery_worker import Process
from quorate.workers.child_device import may_use
from quorate.workers.execution import worker as execute
from quorate.workers.execution.client_tasks import ClientTask
from quorate.workers.execution.failures import failure_code, public_message, task_failure
from quorate.workers.scoring.evaluator import Evaluator
from tests.support.default_sites import NOISE
from tests.support.policies import site_data
from tests.support.private_site import Hospital, folder
from tests.support.product import Site, device
from tests.support.toys import Office, experiment, paint
from tests.support.worker_bench import Bench

BLAS = "CUDA error: CUBLAS_STATUS_EXECUTION_FAILED when calling `cublasSgemm(handle, opa, opb, m, n, k)`"

OLD = device.DeviceProblem("the card is too old", broken=False)


def raised(error: Exception, cause: Exception) -> Exception:
    """The error as it is caught after `raise error from cause`."""
    error.__cause__ = cause
    return error


@pytest.mark.parametrize(
    "error",
    [
        torch.AcceleratorError("CUDA error: an illegal memory access was encountered\nCUDA kernel errors might be"),
        RuntimeError(BLAS),
        RuntimeError("cuDNN error: CUDNN_STATUS_EXECUTION_FAILED"),
        RuntimeError("HIP error: the operation cannot be performed in the present state"),
        RuntimeError("MPS backend out of memory (MPS allocated: 17.00 GB, other allocations: 1.00 GB)"),
        torch.OutOfMemoryError("CUDA out of memory. Tried to allocate 20.00 MiB"),
        MemoryError(),
        RuntimeError("[enforce fail at alloc_cpu.cpp:127] err == 0. DefaultCPUAllocator: can't allocate memory"),
        OSError(errno.EIO, "Input/output error", "/data/secret.png"),
        raised(ConfigError("the weights do not fit"), RuntimeError("CUDA error: unspecified launch failure")),
    ],
)
def test_what_a_machine_does_is_no_fault_of_the_client(error: Exception) -> None:
    assert failure_code(error) == "infra"
    site = Site("clinic", site_data(data={"name": "folder", "params": {"root": "/data"}}))
    said = public_message(error, site)  # of which a site tells too, and of no file
    assert said.startswith("a machine of site clinic failed: ") and "\n" not in said
    assert "secret" not in said


@pytest.mark.parametrize(
    "error",
    [
        RuntimeError("Expected all tensors to be on the same device, but found at least two devices, cuda:0 and cpu!"),
        RuntimeError("mat1 and mat2 shapes cannot be multiplied (3x4 and 5x6)"),
        RuntimeError("the hip of this patient failed to heal"),
        ValueError("CUDA error"),
        DataError("cannot use a.png"),
        FileNotFoundError(errno.ENOENT, "No such file or directory", "a.png"),
    ],
)
def test_what_a_program_or_the_data_do_wrong_is_final(error: Exception) -> None:
    assert failure_code(error) == "client"


def test_a_deadline_is_told_as_one(tmp_path: Path) -> None:
    class SoftTimeLimitExceeded(Exception):
        pass

    office = Office(tmp_path, experiment(paint(tmp_path / "images")))
    late = raised(ConfigError("no tokenizer"), SoftTimeLimitExceeded())
    train = office.task("train", "t", ["flat-0"]).model_copy(update={"deadline_s": 60.0})
    describe = office.task("describe", "d").model_copy(update={"deadline_s": 600.0})
    told_as: list[TaskFailure] = [task_failure(train, late), task_failure(describe, SoftTimeLimitExceeded())]
    assert [f.message for f in told_as] == [
        "did not finish within the deadline of 60 s (rounds.deadline_s)",
        "did not finish within the deadline of 600 s (start_s)",
    ]
    assert {f.code for f in told_as} == {"client"}


class TestRest:
    def test_a_child_rests_when_its_machine_fails_again_and_longer_each_time(self) -> None:
        worker, rests = Process("w"), []
        for deadline_s in (60.0, 60.0, 60.0, 60.0, 600.0, 6000.0):
            assert worker.child_failed(0, deadline_s)
            rests.append(worker.faults[0][1])
        assert rests == [0, 60, 120, 240, 600, 3600]
        assert 1 not in worker.faults

    def test_a_fault_of_long_ago_is_forgotten(self) -> None:
        worker = Process("w", faults={0: (time.monotonic() - celery_worker.MEMORY_S - 601, 600.0)})
        assert worker.child_failed(0, 60.0) and worker.faults[0][1] == 0


class TestGpus:
    def test_without_the_one_that_fails_its_test_the_others_are_used(self) -> None:
        worker = Process("w", gpus=("0", "1", "2"))
        assert worker.child_failed(1, None) and worker.gpus == ("0", "2", "2")
        assert worker.child_failed(0, None) and worker.gpus == ("2", "2", "2")
        assert not worker.child_failed(2, None)

    def test_a_worker_of_which_no_process_can_start_leaves(self) -> None:
        assert not Process("w").child_failed(0, None)


Ask = Callable[[str, str], tuple[str, ...]]


@pytest.fixture
def ask(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Ask:
    """The GPUs of a worker on a machine with a card, by what torch prints and CUDA_VISIBLE_DEVICES says."""
    (tmp_path / "nvidia0").touch()
    monkeypatch.setattr(celery_worker, "DEVICES", tmp_path)

    def gpus(printed: str, named: str) -> tuple[str, ...]:
        monkeypatch.setenv("CUDA_VISIBLE_DEVICES", named)
        ran = subprocess.CompletedProcess([], 0, printed, "Traceback\nImportError: no libcudart.so.13")
        monkeypatch.setattr(subprocess, "run", lambda *_, **__: ran)
        return celery_worker.visible_gpus()

    return gpus


@pytest.mark.parametrize(
    ("printed", "named", "gpus"),
    [
        ('[2, ""]', "", ("0", "1")),
        ('a warning\n[1, ""]', "3,4", ("3",)),
        ('[1, ""]', "MIG-a,MIG-b,MIG-c", ("MIG-a", "MIG-b", "MIG-c")),  # one process sees one of them
        ('[0, ""]', "", ()),
    ],
)
@pytest.mark.gpu
def test_a_worker_has_a_process_for_each_gpu(ask: Ask, printed: str, named: str, gpus: tuple[str, ...]) -> None:
    with capture_logs() as said:
        assert ask(printed, named) == gpus
    assert said == []


@pytest.mark.parametrize(
    ("printed", "said"),
    [
        ('[2, "the driver is too old"]', "2 GPUs, not used: the driver is too old"),
        ('[0, "this torch was built without CUDA"]', "1 GPU, not used: this torch was built without CUDA"),
        ("", "1 GPU, not used: ImportError: no libcudart.so.13"),
    ],
)
@pytest.mark.gpu
def test_a_worker_says_why_it_does_not_use_its_gpus(ask: Ask, printed: str, said: str) -> None:
    with capture_logs() as lines:
        assert ask(printed, "") == ()
    assert [line["event"] for line in lines] == [said]


def test_the_reason_of_a_gpu_that_is_not_used_is_in_plain_words(monkeypatch: pytest.MonkeyPatch) -> None:
    def init() -> None:
        raise RuntimeError("The NVIDIA driver on your system is too old (found version 12020). Please update")

    monkeypatch.setattr(torch.cuda, "device_count", lambda: 1)
    monkeypatch.setattr(torch.cuda, "is_available", lambda: False)
    monkeypatch.setattr(torch.cuda, "init", init)
    monkeypatch.setattr(torch.version, "cuda", "13.2")
    assert device.cuda_gpus() == (1, f"the driver is too old (580 or newer is needed); try {device.OLDER}")


@pytest.mark.parametrize(
    ("cuda", "kernels", "card", "cures"),
    [
        ("13.2", "sm_75", (7, 0), ["cuda12"]),
        ("12.6", "sm_50", (12, 0), ["install-cuda"]),
        ("12.6", "sm_50", (3, 7), []),
    ],
)
def test_a_card_without_kernels_gets_the_cure_that_fits(cuda, kernels, card, cures, monkeypatch):
    monkeypatch.setattr(torch.version, "cuda", cuda)
    monkeypatch.setattr(torch.cuda, "get_arch_list", lambda: [kernels, "sm_90"])
    monkeypatch.setattr(torch.cuda, "get_device_capability", lambda: card)
    problem = device._explained(RuntimeError("CUDA error: no kernel image is available"))
    assert [cure for cure in ("cuda12", "install-cuda") if cure in problem.why] == cures
    assert not problem.broken


@pytest.mark.parametrize(
    ("has_driver", "named", "is_told"), [(True, "0", True), (True, "", False), (False, "0", False)]
)
@pytest.mark.gpu
def test_the_cpu_build_beside_a_card_names_the_cure(
    monkeypatch: pytest.MonkeyPatch, has_driver: bool, named: str, is_told: bool
) -> None:
    def init() -> None:
        raise AssertionError("Torch not compiled with CUDA enabled")

    def load(name: str) -> None:
        if not has_driver:
            raise OSError(name)

    monkeypatch.setenv("CUDA_VISIBLE_DEVICES", named)
    monkeypatch.setattr("ctypes.CDLL", load)
    monkeypatch.setattr(device, "best", lambda: device.CPU)
    monkeypatch.setattr(torch.cuda, "device_count", lambda: 0)
    monkeypatch.setattr(torch.cuda, "is_available", lambda: False)
    monkeypatch.setattr(torch.cuda, "init", init)
    monkeypatch.setattr(torch.version, "cuda", None)
    _, problem = device.tested.__wrapped__()
    assert (problem is not None) == is_told
    assert problem is None or ("`make install-cuda`" in problem.why and not problem.broken)


@pytest.mark.gpu
def test_a_device_is_tested_by_a_product(monkeypatch: pytest.MonkeyPatch) -> None:
    meta = device.test(torch.device("meta"))  # of which nothing can be fetched: as good as broken
    assert meta is not None and meta.broken
    monkeypatch.setattr(device, "best", lambda: torch.device("meta"))
    assert device.tested() == (torch.device("cpu"), meta)


def test_the_passes_go_one_by_one_where_memory_is_short() -> None:
    calls, first_two, first_pool, later = count(), Barrier(2, timeout=300), set(), set()

    def tower(rows: torch.Tensor) -> torch.Tensor:
        if next(calls) < 2:
            first_pool.add(current_thread())
            first_two.wait()
        if current_thread() in first_pool:
            raise torch.OutOfMemoryError("CUDA out of memory")
        later.add(current_thread())
        time.sleep(0.01)  # if there were a second thread, it would get a pass too
        return rows.flatten(1)[:, :2]

    threads, pixels = torch.get_num_threads(), torch.randn(100, 4)
    torch.set_num_threads(2)
    try:
        assert torch.equal(_reproducible.encode(tower, pixels, torch.device("cpu"), 2), pixels[:, :2])
    finally:
        torch.set_num_threads(threads)
    assert (len(first_pool), len(later)) == (2, 1)


@pytest.fixture
def bench(tmp_path: Path) -> Bench:
    return Bench(tmp_path)


def test_what_one_worker_of_the_pool_lacks_others_can_do(tmp_path: Path) -> None:
    bench = Bench(tmp_path)
    images = tmp_path / "images"
    images.rename(tmp_path / "not-mounted-here")  # before any task has listed them
    model = bench.model()
    task = bench.office.task("train", "t", ["flat-0"], model=model)
    assert bench.fail(task).code == "client"  # who works alone
    bench.worker.shared = True
    failed = bench.fail(task)
    assert failed.code == "infra" and failed.message.startswith(
        f"the machine {os.uname().nodename} lacks something that the run"
    )
    assert bench.worker.fault is not None


def test_a_task_that_a_slow_line_cannot_carry_is_left_to_others_of_the_pool(
    bench: Bench, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fails(*_: object) -> None:
        raise ConnectionTooSlow("transferring 351 MB takes about 280 s")

    rests: list[float] = []
    monkeypatch.setattr(execute.time, "sleep", rests.append)
    task = bench.office.task("train", "t", ["flat-0", "flat-1"], model=bench.model())
    monkeypatch.setattr(ClientTask, "_prepare", fails)
    assert bench.fail(task.model_copy(update={"deadline_s": 60.0})).code == "infra"
    assert rests == []  # nobody else is there
    bench.worker.shared = True
    assert bench.fail(task.model_copy(update={"deadline_s": 60.0})).code == "infra"
    assert rests == [pytest.approx(54, abs=5)]  # and then there is a whole deadline for the next task
    assert bench.worker.fault is None
    site = Site("clinic", site_data(data={"name": "folder", "params": {"root": "/data"}}))
    assert failure_code(ConnectionTooSlow("351 MB"), site) == "client"  # a site has no other worker


def test_an_image_that_a_failed_disk_holds_is_no_unreadable_one(bench: Bench, monkeypatch: pytest.MonkeyPatch) -> None:
    def fails(*_: object) -> None:
        raise DataError("cannot use 000.png") from OSError(errno.EIO, "Input/output error")

    model = bench.model()
    monkeypatch.setattr(Evaluator, "_evaluate", fails)
    failed = bench.fail(bench.office.task("evaluate", "t", ["flat-0"], model=model))
    assert failed.code == "infra" and "its disk cannot be read" in failed.message


def test_a_site_that_hides_faults_in_its_own_scores_still_reports_a_failed_disk(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fails(*_: object) -> None:
        raise OSError(errno.EIO, "Input/output error")

    site = Hospital(tmp_path, folder(paint(tmp_path / "own", per_class=2)), policy=NOISE)
    monkeypatch.setattr(Evaluator, "_compare", fails)
    assert site.bench.fail(site.office.task("evaluate", "e", ["north"], model=site.model)).code == "infra"


@pytest.mark.parametrize(
    ("gpus", "found", "used", "said"),
    [
        ((), ("cpu", None), True, "no GPU is used: this process runs on the CPU"),
        ((), ("mps", None), True, "Apple's GPU, used"),
        (("0",), ("cuda", None), True, "GPU 0: NVIDIA H100, used"),
        (("0",), ("cpu", OLD), True, "GPU 0: NVIDIA H100, not used: the card is too old; this process runs on the CPU"),
        (("0", "1"), ("cpu", OLD), False, "GPU 0: NVIDIA H100, not used: the card is too old"),  # the other one is
        (
            ("0",),
            ("cpu", device.DeviceProblem("it fails a test")),
            False,
            "GPU 0: NVIDIA H100, not used: it fails a test (re",
        ),
        (("MIG-x",), ("cpu", None), False, "GPU MIG-x: NVIDIA H100, not used: torch does not find it (restart"),
    ],
)
def test_a_process_says_what_it_runs_on(
    gpus: tuple[str, ...], found: tuple[str, device.DeviceProblem | None], *, used: bool, said: str,
    monkeypatch: pytest.MonkeyPatch,
) -> None:  # fmt: skip
    monkeypatch.setattr(torch.cuda, "is_available", lambda: True)
    monkeypatch.setattr(torch.cuda, "get_device_name", lambda: "NVIDIA H100")
    with capture_logs() as lines:
        may = may_use(gpus[0] if gpus else None, torch.device(found[0]), found[1], is_only_gpu=len(gpus) == 1)
    assert may == used
    assert lines[0]["event"].startswith(said)


def test_who_waits_for_torch_is_told(monkeypatch: pytest.MonkeyPatch) -> None:
    told_of, slow = Event(), "still loading"
    monkeypatch.setattr(celery_worker, "log", SimpleNamespace(warning=lambda said: said == slow and told_of.set()))
    with celery_worker.warn_if_slow(slow):
        assert not told_of.is_set()
    monkeypatch.setattr(celery_worker, "SLOW_S", 0.0)
    with celery_worker.warn_if_slow(slow):
        assert told_of.wait(300)
