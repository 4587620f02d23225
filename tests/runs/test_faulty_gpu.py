"""A GPU with broken libraries or little memory stops no run."""

import subprocess
from math import inf
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import click
import pytest
import torch
from structlog.testing import capture_logs

import quorate
from quorate import WorkerFault
from quorate.cli import app
from quorate.compute import self_test
from quorate.infra import activity
from quorate.models._reproducible import Room, encode
from quorate.plugin import Choice
from quorate.workers import celery_worker
from quorate.workers.child_device import ChildDevice
from quorate.workers.execution.client_tasks import ClientTask
from quorate.workers.execution.failures import failure_code, public_message
from tests.support.fork_server import ROOT
from tests.support.product import Features, device, load
from tests.support.simulated_gpu import CUDA, failing, healthy, simulated_gpu
from tests.support.toys import paint
from tests.support.worker_bench import Bench

NO_ENGINE = RuntimeError("GET was unable to find an engine to execute this computation")
FULL = torch.OutOfMemoryError("CUDA out of memory. Tried to allocate 1.05 GiB.")
ONE_CARD = """
import os, torch
torch.cuda.device_count = torch.cuda.is_available = lambda: 1
torch.cuda.get_device_capability = lambda _: (7, 5)
torch.Tensor.to = lambda tensor, *_: tensor
convolution = torch.nn.functional.conv2d
torch.nn.functional.conv2d = lambda *args, **kwargs: {trial} or convolution(*args, **kwargs)
"""


@pytest.fixture
def asked(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> dict[str, Any]:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))
    data = {"name": "folder", "params": {"root": str(paint(tmp_path / "images"))}, "partition": "by_domain"}
    rounds = {"versions": 1, "in_flight": 2, "quorum": 2, "floor": 2}
    evaluate = {"alone": False, "personal": False}
    return {"name": "card", "data": data, "model": "tiny", "method": "logistic", "rounds": rounds, "evaluate": evaluate}


@pytest.mark.parametrize("call", ["conv2d", "scaled_dot_product_attention", "linear", "grad", "cholesky_solve"])
def test_a_broken_library_leaves_the_cpu_with_cause_and_cure(call: str) -> None:
    with simulated_gpu(failing(call, NO_ENGINE)):
        used, problem = device.tested()
    assert used == device.CPU and not problem.broken  # a worker would stop beside a broken card
    assert str(NO_ENGINE) in problem.why and "LD_LIBRARY_PATH" in problem.why


@pytest.mark.gpu
@pytest.mark.parametrize(("trial", "gpus"), [("0", ("0",)), ("os._exit(os.write(2, b'no libcudnn'))", ())])
def test_a_library_that_aborts_ends_only_the_search_for_gpus(
    trial: str, gpus: tuple[str, ...], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "nvidia0").touch()
    (tmp_path / "sitecustomize.py").write_text(ONE_CARD.format(trial=trial))
    monkeypatch.setattr(celery_worker, "DEVICES", tmp_path)
    monkeypatch.setenv("PYTHONPATH", f"{tmp_path}:{ROOT}")
    for name in ("CUDA_VISIBLE_DEVICES", "NVIDIA_VISIBLE_DEVICES"):  # with a card that they name, it would stop
        monkeypatch.delenv(name, raising=False)
    with capture_logs() as lines:
        assert celery_worker.visible_gpus() == gpus
    assert gpus or lines[-1]["event"] == "1 GPU, not used: no libcudnn"


@pytest.mark.parametrize("factor", [0.0, torch.nan])
def test_the_self_test_finds_wrong_numbers(factor: float) -> None:
    def defect(name: str, result: Any) -> Any:
        return factor * result if name == "conv2d" and result.dtype == torch.bfloat16 else result

    with simulated_gpu(defect):
        assert self_test.first_failure(CUDA, has_bf16=True) == "a convolution in bf16 gives wrong numbers"


def test_a_healthy_or_full_gpu_passes_the_self_test_inside_any_program() -> None:
    random = torch.get_rng_state()
    with simulated_gpu(), torch.inference_mode():
        assert self_test.first_failure(CUDA, has_bf16=True) == ""
    with simulated_gpu(failing("conv2d", FULL)):
        assert device.test(CUDA) is None
    assert torch.equal(random, torch.get_rng_state())


def test_an_unused_gpu_is_not_blamed_for_the_mistake_of_a_task(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(torch.cuda, "is_initialized", lambda: True)
    with simulated_gpu(failing("conv2d", NO_ENGINE)):
        assert failure_code(ValueError("a mistake")) == "client"


def test_a_library_that_breaks_later_is_blamed_whatever_it_says(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(torch.cuda, "is_initialized", lambda: True)
    error = RuntimeError("words of a later torch")
    with simulated_gpu() as gpu:
        assert failure_code(error) == "client"
        gpu.defect = failing("conv2d", error)
        assert failure_code(error) == "infra"


@pytest.mark.parametrize(
    "error",
    [
        NO_ENGINE,
        RuntimeError("Unable to find a valid cuDNN algorithm to run convolution"),
        RuntimeError("cuDNN version incompatibility: PyTorch was compiled against (9, 1, 0)"),
        RuntimeError("No available kernel. Aborting execution."),
        RuntimeError("nvrtc: error: invalid value for --gpu-architecture (-arch)"),
        RuntimeError("Error in dlopen: libtorch_cuda_linalg.so: cannot open shared object file"),
        RuntimeError("FlashAttention only supports Ampere GPUs or newer."),
        RuntimeError("Expected is_sm80 || is_sm90 to be true, but got false."),
        RuntimeError('!handles_.at(i) INTERNAL ASSERT FAILED at "../c10/cuda/CUDACachingAllocator.cpp":393'),
        NotImplementedError("The operator 'aten::roll' is not currently implemented for the MPS device."),
        OSError("libcudnn_ops.so.9: undefined symbol"),
    ],
)
def test_an_error_of_a_gpu_library_is_the_machines(error: Exception) -> None:
    assert failure_code(error) == "infra" and "quorate check --gpu" in public_message(error)


@pytest.mark.parametrize(("module", "code"), [("triton.runtime.build", "infra"), ("a_plugin", "client")])
def test_a_compiler_that_fails_for_triton_is_the_machines(module: str, code: str) -> None:
    with pytest.raises(subprocess.CalledProcessError) as caught:
        exec("raise error", {"__name__": module, "error": subprocess.CalledProcessError(1, "gcc")})
    assert failure_code(caught.value) == code


@pytest.mark.parametrize(
    "error",
    [
        FULL,
        NO_ENGINE,
        RuntimeError("CUDA error: CUBLAS_STATUS_ALLOC_FAILED"),
        RuntimeError("cuDNN error: CUDNN_STATUS_INTERNAL_ERROR"),
        RuntimeError("NVML_SUCCESS == r INTERNAL ASSERT FAILED"),
        RuntimeError("MPS backend out of memory"),
        RuntimeError("Invalid buffer size: 9.01 GB"),
    ],
)
def test_a_tower_keeps_the_largest_batch_that_fits(error: Exception) -> None:
    sizes, room, rows = list[int](), Room(), torch.randn(20, 4)

    def tower(x: torch.Tensor) -> torch.Tensor:
        sizes.append(len(x))
        return x.neg()

    with simulated_gpu(failing("neg", error, above=11)), capture_logs() as lines:
        before = activity.batches()
        assert torch.equal(encode(tower, rows, CUDA, 4, room=room), -rows)
        assert activity.batches() - before == 3  # of 8, 8 and 4 rows; failed ones are no progress
        sizes.clear()
        encode(tower, rows[:3], CUDA, 4, room=room)
    assert sizes == [8] and [line["batch"] for line in lines] == [8]


def test_a_gpu_without_room_for_one_row_raises_and_later_tries_whole_batches() -> None:
    room = Room()
    with simulated_gpu(failing("neg", FULL)), pytest.raises(torch.OutOfMemoryError):
        encode(torch.neg, torch.ones(3, 4), CUDA, 4, room=room)
    assert room == Room()


def test_an_image_keeps_its_cached_feature_on_a_large_and_a_small_gpu(tmp_path: Path) -> None:
    paths = sorted(paint(tmp_path / "images").rglob("*.png"))[:30]

    def encoded(files: list[Path], room: int, cache: str) -> torch.Tensor:
        def rounding_by_size(name: str, result: Any) -> Any:
            result = failing("conv2d", FULL, above=room)(name, result)
            return result * (1 + len(result) / 1e4) if name == "conv2d" else result

        with simulated_gpu(rounding_by_size):
            return Features(load("quorate.models", Choice(name="tiny")), tmp_path / cache).images(files).features

    large, small = encoded(paths[:10], 64, "shared"), encoded(paths[::-1], 16, "own").flip(0)
    assert not torch.equal(large, small[:10])
    for room in (16, 64):
        assert torch.equal(encoded(paths, room, "shared"), torch.cat([large, small[10:]]))


@pytest.mark.parametrize(("error", "room", "used"), [(NO_ENGINE, 0, "cpu"), (FULL, 16, "cuda"), (FULL, 0, "cpu")])
def test_a_run_finishes_beside_a_broken_cudnn_or_on_a_small_gpu(
    error: Exception, room: int, used: str, asked: dict[str, Any]
) -> None:
    with simulated_gpu(failing("conv2d", error, above=room)):
        assert quorate.run(asked, verbose=False).details.status == "finished"
        assert device.tested()[0].type == used


def test_lora_goes_on_with_the_cpu_if_only_its_steps_fail(asked: dict[str, Any]) -> None:
    lora = {"method": {"name": "fedavg", "params": {"adapter": "lora"}}}

    def defect(name: str, result: Any) -> Any:
        if name == "backward":
            raise RuntimeError(*NO_ENGINE.args)
        return result

    with simulated_gpu(defect):
        details = quorate.run(asked | lora, verbose=False).details
    assert details.status == "finished" and list(details.trained_on) == ["cpu"]


@pytest.mark.parametrize("gpus", [("0",), ("0", "1")])
def test_a_worker_tries_a_new_process_before_it_leaves_its_only_gpu(
    gpus: tuple[str, ...], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    bench = Bench(tmp_path)
    task = bench.office.task("train", "t", ["flat-0"], model=bench.model()).model_dump_json()
    process = celery_worker.Process("w", gpus=gpus, _worker=bench.worker)
    monkeypatch.setattr(ClientTask, "_prepare", lambda *_: torch.ones(1, device=CUDA).neg())
    with simulated_gpu(failing("neg", NO_ENGINE)):
        assert not process.handle(task) and process.child_failed(0, 60.0)
        assert process.handle(task) == (device.tested()[0] == device.CPU) == (len(gpus) == 1)


def test_a_failed_batch_leaves_its_memory_to_the_next_try() -> None:
    room, rows = Room(), torch.randn(200, 250)  # a row has 1,000 bytes, and three copies of a batch exist at a time
    with simulated_gpu(memory=3 * 16_000) as gpu:
        assert torch.equal(encode(lambda x: x.neg().neg(), rows, CUDA, 250, room=room), rows)
        assert (room.rows, gpu.memory.used) == (16, 0)


@pytest.mark.parametrize(("call", "memory"), [("", 1e6), ("embedding", inf)])  # a call that the self-test lacks
def test_a_gpu_that_fails_before_the_first_task_is_left_until_the_next_run(
    call: str, memory: float, asked: dict[str, Any]
) -> None:
    with simulated_gpu(failing(call, NO_ENGINE), memory) as gpu:
        assert quorate.run(asked, verbose=False).details.status == "finished" and device.is_given_up()
        gpu.defect, gpu.memory.size = healthy, inf
        assert list(quorate.run(asked | {"device": "cuda"}, verbose=False).details.trained_on) == ["cuda: simulated"]


def test_a_run_that_demands_the_gpu_keeps_it_and_can_be_resumed(asked: dict[str, Any]) -> None:
    with simulated_gpu(failing("conv2d", FULL)) as gpu:
        with pytest.raises(WorkerFault, match="CUDA out of memory"):
            quorate.run(asked | {"device": "cuda"}, name="card", verbose=False)
        gpu.defect = healthy
        details = quorate.run(asked | {"device": "cuda"}, name="card", verbose=False).details
    assert details.status == "finished" and list(details.trained_on) == ["cuda: simulated"]


def test_a_worker_tries_its_gpu_again_for_a_new_run(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("quorate.workers.child_device.IdleGpu", Mock())
    child, worker, used = ChildDevice(CUDA), Mock(), []
    with simulated_gpu():
        for run in "aaba":
            with child.used_by(worker, run):
                used.append(device.tested()[0].type)
                device.give_up(FULL)
    assert used == ["cuda", "cpu", "cuda", "cpu"] and worker.unload_backbones.call_count == 1


def test_a_gpu_that_was_left_cannot_end_the_work_of_the_cpu(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    bench = Bench(tmp_path)
    bench.worker.on_hung_gpu = Mock()
    monkeypatch.setattr("quorate.workers.execution.gpu_watch.GpuWatch.look", look := Mock())
    with simulated_gpu():
        device.give_up(NO_ENGINE)
        bench.do(bench.office.task("init", "a"))
    look.assert_not_called()


def test_any_command_reports_a_failed_gpu_in_one_line(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr("sys.argv", ["predict"])
    monkeypatch.setattr("signal.signal", Mock())
    with pytest.raises(SystemExit, match="1"):
        app.program(click.Command("predict", callback=Mock(side_effect=RuntimeError("CUDA error: unknown\nadvice"))))
    (line,) = capsys.readouterr().err.splitlines()
    assert "CUDA error: unknown (run `quorate check --gpu`" in line


def test_lora_stays_on_a_gpu_whose_library_lacks_memory_for_a_whole_batch(asked: dict[str, Any]) -> None:
    lora = {"method": {"name": "fedavg", "params": {"adapter": "lora"}}}
    with simulated_gpu(failing("conv2d", NO_ENGINE, above=8)):
        assert list(quorate.run(asked | lora, verbose=False).details.trained_on) == ["cuda: simulated"]
