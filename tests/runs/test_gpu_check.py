"""`quorate check --gpu`: its trials on a simulated GPU, and its answer if the worker hangs or crashes."""

import os
import random
import re
import sys
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import torch
from click.testing import CliRunner

from quorate import WorkerFault
from quorate.api.gpu_check import supervisor, worker
from quorate.api.gpu_check.supervisor import Note, check_gpu
from quorate.api.gpu_check.trials import Trial
from quorate.cli.check import check
from quorate.learning.adapters import _image_tower
from quorate.plugin import Choice
from tests.support.fork_server import ROOT
from tests.support.product import device, load
from tests.support.simulated_gpu import Defect, SimulatedGpu, failing, simulated_gpu

TINY = "model.backbone=tiny"
ON_A_SIMULATED_GPU = """
from tests.support.simulated_gpu import simulated_gpu
gpu = simulated_gpu()
gpu.__enter__()
"""
STUCK_WORKER = f"""
import json, os, signal, sys
with open(os.path.join(sys.argv[1], {supervisor.NOTES!r}), "w") as notes:
    print(json.dumps(dict(kind="step", text="trying LoRA", cure="a cure")), file=notes)
    print(json.dumps(dict(kind="line", text=str(os.getpid()))), file=notes)
    notes.write("half a note")
"""


def checked(folder: Path, defect: Defect, *overrides: str) -> tuple[str, Note]:
    """The report and its end, on a GPU that gets its defect after the self-test."""
    with simulated_gpu() as gpu:
        device.tested()
        gpu.defect = defect
        *notes, end = worker.notes(folder, "", [TINY, *overrides])
    assert gpu.refused == []
    return "\n".join(note.text for note in notes if note.kind == "line"), end


def test_the_command_reports_on_a_healthy_gpu_and_writes_no_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    (tmp_path / "sitecustomize.py").write_text(ON_A_SIMULATED_GPU)
    (home := tmp_path / "home").mkdir()
    monkeypatch.chdir(home)
    env = {"PYTHONPATH": f"{tmp_path}:{ROOT}", "QUORATE_DEVICE": "auto", "QUORATE_CACHE": str(home), "HOME": str(home)}
    env |= {f"QUORATE_{name}_FILE": "not made yet" for name in ("REDIS_PASSWORD", "WORKER_KEY", "S3_ACCESS_KEY")}
    done = CliRunner().invoke(check, ["--gpu", "--set", "model.backbone=small"], env=env, catch_exceptions=False)
    assert done.exit_code == 0 and "simulated, sm_75" in done.stdout and "The GPU works" in done.stdout
    rows = re.findall(r"(?m)^(.+?) +[\d,.]+ \w+/s +\d+ MB +[\d.]+% +ok$", done.stdout)
    assert rows == ["images in fp32", "texts in fp32", "fedclip", "fedclip, narrow", "logistic", "LoRA", "method lora"]
    assert re.search(r"waits for cached images \d+%", done.stdout) and list(home.iterdir()) == []


@pytest.mark.gpu
def test_every_trial_finds_wrong_numbers(tmp_path: Path) -> None:
    report, end = checked(tmp_path, lambda name, x: x.flip(-1) if name in ("conv2d", "linear", "matmul") else x)
    assert end.kind == "failed" and report.count("FAILED: the limit is 2%") == 6, report


@pytest.mark.gpu
def test_a_small_gpu_that_rounds_differently_passes(tmp_path: Path) -> None:
    small = failing("conv2d", torch.OutOfMemoryError("CUDA out of memory"), above=16)

    def defect(name: str, x: Any) -> Any:
        return x * (1 + 1e-6 * (1e4 * x.detach()).sin()) if name in ("linear", "matmul") else small(name, x)

    report, end = checked(tmp_path, defect)
    assert end.kind == "passed" and "batches of 16 instead of 64" in report


@pytest.mark.gpu
def test_the_other_trials_go_on_after_an_error(tmp_path: Path) -> None:
    report, end = checked(tmp_path, failing("conv2d", torch.OutOfMemoryError("CUDA out of memory")))
    assert end == Note(
        kind="failed", text="the GPU fails at images in fp32; LoRA; method lora", cure=worker.MORE_MEMORY
    )
    assert report.count("CUDA out of memory") == 3 and report.count("  ok") == 4


@pytest.mark.gpu
def test_without_a_usable_gpu_it_names_cause_and_cure(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def refusal() -> str:
        *_, end = worker.notes(tmp_path, "", [])
        assert end.kind == "refused"
        return f"{end.text} {end.cure}"

    with simulated_gpu(failing("conv2d", RuntimeError("no engine"))):
        assert re.search("a convolution fails: no engine.*LD_LIBRARY_PATH", refusal())
    monkeypatch.setattr(device, "best", lambda: device.CPU)
    monkeypatch.setattr(device, "cuda_gpus", lambda: (0, ""))
    assert re.search("torch finds no GPU.*nvidia-smi", refusal())
    monkeypatch.setenv("QUORATE_DEVICE", "cpu")
    assert "QUORATE_DEVICE is cpu unset" in refusal()


def test_a_worker_that_hangs_is_killed_within_five_minutes(monkeypatch: pytest.MonkeyPatch) -> None:
    clock = SimpleNamespace(monotonic=lambda: 0, sleep=supervisor.time.sleep)
    monkeypatch.setattr(supervisor, "time", clock)
    monkeypatch.setattr(supervisor, "PROGRAM", (sys.executable, "-c", STUCK_WORKER + "signal.pause()"))
    lines = check_gpu(None, [])
    pid, clock.monotonic = int(next(lines)), lambda: 290
    with pytest.raises(WorkerFault, match=r"while trying LoRA, the time limit .* \(a cure\)"):
        next(lines)
    with pytest.raises(ProcessLookupError):
        os.kill(pid, 0)


def test_a_crash_is_reported_with_its_step_and_last_words(monkeypatch: pytest.MonkeyPatch) -> None:
    crash = "print('Cannot load symbol', flush=True); signal.raise_signal(signal.SIGKILL)"
    monkeypatch.setattr(supervisor, "PROGRAM", (sys.executable, "-c", STUCK_WORKER + crash))
    with pytest.raises(WorkerFault, match="while trying LoRA, the worker ended with SIGKILL: Cannot load symbol"):
        list(check_gpu(None, []))


def test_only_the_check_of_the_gpu_needs_no_experiment() -> None:
    done = CliRunner().invoke(check, [])
    assert done.exit_code == 2 and "Missing argument 'EXPERIMENT'" in done.output


@pytest.mark.gpu
def test_each_trial_reports_its_own_peak_memory_with_the_weights(tmp_path: Path) -> None:
    def wasteful(name: str, x: Any) -> Any:
        if name == "embedding":  # only texts pass through it
            SimulatedGpu.memory.take(torch.UntypedStorage(500_000_000))
        return x

    report, _ = checked(tmp_path, wasteful)
    peaks = {name: int(size) for name, size in re.findall(r"(?m)^(\w+) .*/s +(\d+) MB", report)}
    weights = sum(p.nbytes for p in load("quorate.models", Choice(name="tiny"))._model.parameters()) // 10**6
    assert 500 + weights <= peaks.pop("texts") < 600
    assert len(peaks) == 5 and all(0 < weights <= peak < 500 for peak in peaks.values()), report


@pytest.mark.gpu
@pytest.mark.parametrize("fault", ["", "wrong", "unordered"])
def test_fused_attention_must_agree_with_the_plain_kernel_and_repeat(fault: str, tmp_path: Path, monkeypatch) -> None:
    def defect(name: str, x: Any) -> Any:
        is_fused = name == "conv2d" and torch.backends.cuda.flash_sdp_enabled()
        if not (is_fused and fault):
            return x
        return -x if fault == "wrong" else x * (1 + 1e-4 * random.random())

    monkeypatch.setattr(_image_tower, "has_fast_bf16", lambda _: True)
    monkeypatch.setattr(worker, "trials", lambda gpu: [Trial("nothing", lambda *_: lambda: {"x": torch.ones(1)}, 1, 1)])
    report, end = checked(tmp_path, defect)
    assert end.kind == ("failed" if fault else "passed") and ("fast_attention: false" in end.cure) == bool(fault)
    assert ("NOT" in report) == (fault == "unordered"), report
    if fault == "wrong":
        assert checked(tmp_path, defect, "method={name: lora, params: {fast_attention: false}}")[1].kind == "passed"
