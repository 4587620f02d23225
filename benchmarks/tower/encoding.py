"""Files and class texts to features, beside open_clip and the runtimes that are installed."""

import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator, Sequence
from dataclasses import asdict
from functools import partial
from importlib.util import find_spec
from pathlib import Path

import numpy as np
import torch
from PIL import Image
from torch.utils.flop_counter import FlopCounterMode

from benchmarks.machine import ROOT, here
from benchmarks.tower import files_script
from benchmarks.tower.files_script import BATCH, CHOICE, ONNX, OPEN_CLIP, RUNTIMES, TRANSFORM
from benchmarks.tower.timing import QUORATE, Row, Ways, clock_of, in_turn
from quorate.compute.device import CPU
from quorate.data.encoding.features import Features
from quorate.models import _export
from quorate.models._clip import Clip
from quorate.schemas.base import Choice

Tower = Callable[[torch.Tensor], torch.Tensor]
Loop = Callable[[Sequence[Path]], torch.Tensor]

MAX_DISTANCE = {"fp32": 0.002, "bf16": 0.05}
"""Between the features of two ways, relative to their length."""


def plain_loop(clip: Clip, tower: Tower, paths: Sequence[Path], batch: int = BATCH) -> torch.Tensor:
    """The features of files, as the README of open_clip computes them."""
    features = []
    for start in range(0, len(paths), batch):
        pixels = torch.stack([clip.preprocess(Image.open(path)) for path in paths[start : start + batch]])
        with torch.no_grad():
            features.append(tower(pixels.to(clip.device)).cpu())
    return torch.cat(features)


def files(clip: Clip, paths: Sequence[Path], repetitions: int, *, runtimes: bool) -> Iterator[Row]:
    """With a loaded model and an empty cache. runtimes: also ONNX Runtime and OpenVINO, on a CPU."""
    with tempfile.TemporaryDirectory() as folder:

        def ours(some: Sequence[Path]) -> torch.Tensor:
            return Features(clip, Path(tempfile.mkdtemp(dir=folder))).images(some).features

        loops: dict[str, Loop] = {QUORATE: ours, OPEN_CLIP: partial(plain_loop, clip, clip.image_tower())}
        for name in _prepare_runtimes(clip, paths[0], Path(folder)) if runtimes and clip.device == CPU else ():
            runtime = RUNTIMES[name][1](Path(folder, ONNX), _precision(clip))
            loops[name] = partial(_from_numpy, runtime, Path(folder))
        _check_agreement(clip, [loop(paths[:1]) for loop in loops.values()])  # which also warms them up
        ways = {name: partial(loop, paths) for name, loop in loops.items()}
        yield in_turn(f"{len(paths):,} files, {_precision(clip)}", ways, repetitions, clock_of(clip.device))


def files_in_new_process(clip: Clip, backbone: Choice, paths: Sequence[Path]) -> Iterator[Row]:
    """From the start of Python on. All ways run at the same time, so that they meet the same load."""
    with tempfile.TemporaryDirectory() as name:
        folder, where = Path(name), here()
        (folder / CHOICE).write_text(backbone.model_dump_json(), encoding="utf-8")
        _export.write(clip, folder / OPEN_CLIP)
        ways = [QUORATE, OPEN_CLIP, *_prepare_runtimes(clip, paths[0], folder)]
        program, arguments = [sys.executable, "-m", files_script.__name__], [name, _precision(clip), *map(str, paths)]
        processes = {way: subprocess.Popen([*program, way, *arguments], cwd=ROOT) for way in ways}
        seconds: dict[str, tuple[float, ...]] = {way: (_cpu_seconds(process),) for way, process in processes.items()}
        _check_agreement(clip, [torch.from_numpy(np.load(folder / f"{way}.npy")) for way in ways])
    yield Row(work=f"{len(paths):,} files, {_precision(clip)}, new process", seconds=seconds, where=where)


def limit(clip: Clip, path: Path, repetitions: int) -> Iterator[Row]:
    """One image in the tower, beside one square matrix product in fp32 with as many multiplications."""
    pixels = clip.preprocess(Image.open(path))[None]
    with FlopCounterMode(display=False) as counter:
        clip.image_tower()(pixels.to(clip.device))
    side = 16 * round((counter.get_total_flops() / 2) ** (1 / 3) / 16)
    factor, product = torch.randn(2, side, side).to(clip.device)
    ways: Ways = {
        QUORATE: partial(clip.encode_images, pixels),
        "one equally large matrix product": partial(torch.mm, factor, factor, out=product),
    }
    yield in_turn("tower, one image", ways, repetitions, clock_of(clip.device))


def class_texts(clip: Clip, count: int, repetitions: int) -> Iterator[Row]:
    """One text for each class, beside one call of open_clip."""
    texts = [f"a picture of {number} things" for number in range(count)]

    @torch.no_grad()
    def plain() -> torch.Tensor:
        features: torch.Tensor = clip._model.encode_text(clip._tokenizer(texts).to(clip.device))
        return features

    clip.encode_texts(texts[:1])
    ways: Ways = {QUORATE: partial(clip.encode_texts, texts), "open_clip": plain}
    yield in_turn(f"{count} class texts", ways, repetitions, clock_of(clip.device))


def _precision(clip: Clip) -> str:
    """That of Quorate and OpenVINO. The other peers have fp32."""
    return clip.image_variant or "fp32"


def _prepare_runtimes(clip: Clip, image: Path, folder: Path) -> list[str]:
    """Write what the runtimes read into a folder. Returns the names of those that are installed."""
    assert clip.transform is not None
    (folder / TRANSFORM).write_text(json.dumps(asdict(clip.transform)), encoding="utf-8")
    pixels = clip.preprocess(Image.open(image))[None]
    torch.onnx.export(clip.image_tower(), (pixels,), folder / ONNX, input_names=["x"], verbose=False)
    return [name for name, (package, _) in RUNTIMES.items() if find_spec(package)]


def _from_numpy(runtime: files_script.Runtime, folder: Path, paths: Sequence[Path]) -> torch.Tensor:
    return torch.from_numpy(files_script.with_runtime(runtime, folder, paths))


def _cpu_seconds(process: "subprocess.Popen[bytes]") -> float:
    before = sum(os.times()[2:4])
    if process.wait():
        raise subprocess.CalledProcessError(process.returncode, process.args)
    return round(sum(os.times()[2:4]) - before, 3)


def _check_agreement(clip: Clip, features: Sequence[torch.Tensor]) -> None:
    distance = max(float((other - features[0]).norm() / features[0].norm()) for other in features)
    if not distance <= MAX_DISTANCE[_precision(clip)]:
        raise RuntimeError(f"the features of the ways differ by {distance:.2g}")
