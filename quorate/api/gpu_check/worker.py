"""The program that tries the GPU. Its arguments: a folder for its notes, an experiment or "", and overrides."""

import json
import platform
import re
import sys
import time
import traceback
from collections.abc import Generator, Iterator, Sequence
from contextlib import suppress
from pathlib import Path

import torch

from quorate import __version__
from quorate.api.gpu_check import tuning
from quorate.api.gpu_check.supervisor import CURE, NOTES, Note
from quorate.api.gpu_check.trials import Side, Trial, Work, difference, side_on, trials
from quorate.compute import device as devices
from quorate.compute.gpu_errors import first_line, is_gpu_error, lacks_memory, may_lack_memory
from quorate.infra.cores import usable_cores
from quorate.infra.settings import forces_cpu
from quorate.infra.terminal.formatting import counted
from quorate.models._recommended import pinned
from quorate.orchestrator.experiment.loader import read_experiment
from quorate.schemas.advice import Command, advise
from quorate.schemas.errors import ConfigError, WorkerFault
from quorate.schemas.experiment import Experiment

ROW = "{:<17}{:>18}{:>13}{:>12}  {}"
DRIVER = Path("/proc/driver/nvidia/version")

REPEAT_BELOW_S = 5.0
"""Faster work is timed a second time, because the first time includes the choice of kernels."""

NO_GPU = (
    "check `nvidia-smi` and CUDA_VISIBLE_DEVICES; a container needs compose.gpu.yaml or `--gpus all`, "
    "and a pod needs nvidia.com/gpu"
)
MORE_MEMORY = "end other programs on the GPU, choose a smaller backbone, or set QUORATE_DEVICE=cpu"
REPORT = "please report this output; QUORATE_DEVICE=cpu works without the GPU"
PLAIN_KERNEL = "only lora needs it, and works with method.params.fast_attention: false; please report this output"
SLOW_CPU = "this says nothing about the GPU; try again on an idle machine, or with a smaller backbone"
SLOW_DOWNLOAD = advise("download them first with `{}`, which has no time limit", Command("weights"))


def notes(folder: Path, experiment: str, overrides: Sequence[str]) -> Iterator[Note]:
    """Run the check. The last note says how it has ended."""
    try:
        asked = read_experiment(Path(experiment) if experiment else _default_experiment(folder), overrides)
        device = yield from _usable_gpu()
        sides = yield from _sides(asked, device)
        yield from _all_trials(*sides, folder)
    except (ConfigError, WorkerFault) as e:
        if e.__cause__ and is_gpu_error(e.__cause__):
            yield Note(kind="failed", text=e.message, cure=_cure(e.__cause__))
        else:
            yield Note(kind="refused" if isinstance(e, ConfigError) else "failed", text=e.message, cure=e.hint)


def _default_experiment(folder: Path) -> Path:
    """A file with the backbone that `quorate init` chooses for photographs. It has a site, so no data are read."""
    model = {"backbone": {"name": pinned(), "params": {"precision": "auto"}}, "inner_blocks": True}
    document = {"name": "check", "sites": ["check"], "model": model, "method": "logistic"}
    file = folder / "default.yaml"
    file.write_text(json.dumps(document), encoding="utf-8")
    return file


def _usable_gpu() -> Generator[Note, None, torch.device]:
    """Describe the machine, and run a worker's self-test. Raises ConfigError."""
    yield _fact("Quorate", f"{__version__}, Python {platform.python_version()}, {platform.platform()}")
    if forces_cpu():
        raise ConfigError("no GPU is used, because QUORATE_DEVICE is cpu", hint="unset that variable")
    yield Note(kind="step", text="starting the GPU", cure=CURE)
    yield _fact("torch", f"{torch.__version__}, CUDA {torch.version.cuda or 'none'}, {_cudnn()}, {_driver()}")
    if devices.best() != devices.CPU:
        yield _fact("GPU", _card(devices.best()))
    device, problem = devices.tested()
    if problem:
        raise ConfigError(f"the GPU cannot be used: {problem.why}", hint=CURE if problem.broken else "")
    if device == devices.CPU:
        cause = devices.cuda_gpus()[1].partition(". Please")[0]
        raise ConfigError("torch finds no GPU" + (cause and f": {cause}"), hint=NO_GPU)
    return device


def _sides(experiment: Experiment, device: torch.device) -> Generator[Note, None, tuple[Side, Side]]:
    choice = experiment.model.backbone
    names = (choice.params.get(key) for key in ("repo", "model", "pretrained", "weights"))
    yield _fact("backbone", " ".join(str(name) for name in names if name) or choice.name)
    yield Note(kind="step", text="fetching the weights", cure=SLOW_DOWNLOAD)
    gpu, cpu = side_on(device, experiment), side_on(devices.CPU, experiment)
    cpu.backbone.check_weights()
    yield Note(kind="step", text="loading the backbone onto the GPU", cure=CURE)
    gpu.backbone.load_for_encoding()
    return gpu, cpu


def _all_trials(gpu: Side, cpu: Side, folder: Path) -> Iterator[Note]:
    """Raises WorkerFault after the last trial, if any has failed."""
    yield _line("\n" + ROW.format("work", "speed", "peak memory", "difference", ""))
    failed, full_batch = dict[str, str](), gpu.backbone.image_batch
    for trial in trials(gpu):
        try:
            if not (yield from _passes(trial, gpu, cpu)):
                failed[trial.name] = REPORT
        except Exception as e:  # the other trials show how much is affected
            place = traceback.extract_tb(e.__traceback__)[-1]
            yield _line(f"{trial.name:<17}FAILED in {Path(place.filename).name}:{place.lineno}: {first_line(e)}")
            failed[trial.name] = _cure(e)
    yield _line("")
    if (batch := gpu.backbone.image_batch) < full_batch:
        yield _line(f"Memory is short, so images are encoded in batches of {batch} instead of {full_batch}.")
    if not (failed or trial.obstacle):  # the last trial is that of the method `lora`
        failed |= yield from _speed_of_lora(gpu, folder)
    if failed:
        raise WorkerFault(f"the GPU fails at {'; '.join(failed)}", hint=next(iter(failed.values())))
    yield Note(kind="passed", text="The GPU works, and agrees with the CPU.")


def _speed_of_lora(gpu: Side, folder: Path) -> Generator[Note, None, dict[str, str]]:
    """Returns what has failed, with its cure."""
    yield Note(kind="step", text="trying fused attention", cure=PLAIN_KERNEL)
    try:
        if not (yield from _kernels_agree(gpu)):
            return {"fused attention": PLAIN_KERNEL}
        yield Note(kind="step", text="timing the supply of images", cure=CURE)
        share, cores = tuning.waiting_share(gpu, folder), counted(usable_cores(), "core")
    except RuntimeError as e:
        if may_lack_memory(e):  # training then takes a batch in parts, as the last trial has shown
            yield _line("The speed of lora was not tested, because memory is short.")
            return {}
        yield _line(f"FAILED: {first_line(e)}")
        return {"the speed test of lora": _cure(e)}
    yield _line(f"In a task of lora, the card waits for cached images {share:.0%} of the time, with {cores}.")
    return {}


def _kernels_agree(gpu: Side) -> Generator[Note, None, bool]:
    if not tuning.can_fuse(gpu):
        yield _line("lora does not use fused attention here. That needs bf16 and `fast_attention`.")
        return True
    fused, plain = (tuning.try_kernel(gpu, is_fused=is_fused) for is_fused in (True, False))
    off = difference({"gradient": fused.gradient}, {"gradient": plain.gradient})
    rates = (f"{kernel.images_per_s:,.0f} images/s" for kernel in (fused, plain))
    yield _line("The fused kernel of attention trains {}, and the plain kernel {}.".format(*rates))
    repeats = "repeat exactly" if fused.repeats else "do NOT repeat"
    yield _line(f"Its gradients {repeats}. The two kernels differ by {off:.1%} (limit: {tuning.TOLERANCE:.0%}).")
    return fused.repeats and off <= tuning.TOLERANCE


def _passes(trial: Trial, gpu: Side, cpu: Side) -> Generator[Note, None, bool]:
    if trial.obstacle:
        yield _line(f"{trial.name:<17}skipped: {trial.obstacle}")
        return True
    yield Note(kind="step", text=f"trying {trial.name} on the GPU", cure=CURE)
    found = trial.prepare(gpu, trial.compared)()
    seconds, memory = _measure(trial.prepare(gpu, trial.timed), gpu.device)
    yield Note(kind="step", text=f"trying {trial.name} on the CPU", cure=SLOW_CPU)
    off = difference(found, trial.prepare(cpu, trial.compared)())
    agrees = off <= trial.tolerance
    verdict = "ok" if agrees else f"FAILED: the limit is {trial.tolerance:.0%}"
    yield _line(ROW.format(trial.name, f"{trial.timed / seconds:,.1f} {trial.unit}/s", memory, f"{off:.4%}", verdict))
    return agrees


def _measure(work: Work, device: torch.device) -> tuple[float, str]:
    """The seconds of the work, and the most memory that tensors took on the GPU, with the backbone's weights."""
    if is_cuda := device.type == "cuda":
        torch.cuda.reset_peak_memory_stats(device)
    for _ in range(2):
        began = time.perf_counter()
        work()
        if (seconds := time.perf_counter() - began) > REPEAT_BELOW_S:
            break
    return seconds, f"{torch.cuda.max_memory_allocated(device) / 1e6:,.0f} MB" if is_cuda else "unknown"


def _card(device: torch.device) -> str:
    if device.type != "cuda":
        return "Apple's GPU"
    try:
        major, minor = torch.cuda.get_device_capability(device)
        free, total = (f"{size / 1e6:,.0f}" for size in torch.cuda.mem_get_info(0))
    except RuntimeError as e:  # the self-test explains it
        return first_line(e)
    count = torch.cuda.device_count()
    others = f" (the first of {count}; CUDA_VISIBLE_DEVICES chooses another)" if count > 1 else ""
    return f"{torch.cuda.get_device_name(device)}, sm_{major}{minor}, {free} of {total} MB free{others}"


def _cudnn() -> str:
    try:
        return f"cuDNN {torch.backends.cudnn.version() or 'none'}"  # type: ignore[no-untyped-call]
    except RuntimeError as e:  # torch has found another version than its own
        return first_line(e)


def _driver() -> str:
    with suppress(OSError):
        if version := re.search(r"\d+(\.\d+)+", DRIVER.read_text(encoding="utf-8")):
            return f"driver {version[0]}"
    return "driver unknown"


def _cure(error: BaseException) -> str:
    if lacks_memory(error):
        return MORE_MEMORY
    return f"{devices.REPAIR}; if it still fails, {REPORT}" if is_gpu_error(error) else REPORT


def _fact(subject: str, text: str) -> Note:
    return _line(f"{subject:<10}{text}")


def _line(text: str) -> Note:
    return Note(kind="line", text=text.rstrip())


def main(folder: str, experiment: str, *overrides: str) -> None:
    """Compute with the settings of a worker, and write each note at once."""
    devices.use_exact_arithmetic()
    torch.set_num_threads(1)
    with Path(folder, NOTES).open("a", encoding="utf-8", buffering=1) as file:
        for note in notes(Path(folder), experiment, overrides):
            file.write(note.model_dump_json() + "\n")


if __name__ == "__main__":
    main(*sys.argv[1:])
