"""Files and class texts to features, beside open_clip and the runtimes that are installed."""

import tempfile
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path

import torch
from PIL import Image

from benchmarks.tower.timing import QUORATE, Row, Ways, clock_of, in_turn
from quorate.workers.data.features import Features
from quorate.workers.device import CPU
from quorate.workers.models._clip import Clip

Tower = Callable[[torch.Tensor], torch.Tensor]
Loop = Callable[[Sequence[Path]], torch.Tensor]

BATCH = 32
"""Images in a batch of the plain loop. The runtimes get one at a time, with a graph for that shape."""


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

        loops: dict[str, Loop] = {QUORATE: ours, "open_clip": partial(plain_loop, clip, clip.image_tower())}
        if runtimes and clip.device == CPU:
            pixels = clip.preprocess(Image.open(paths[0]))[None]
            towers = _runtimes(clip.image_tower(), pixels, Path(folder) / "tower.onnx")
            loops |= {name: partial(plain_loop, clip, tower, batch=1) for name, tower in towers}
        expected = ours(paths[:1])
        for loop in loops.values():  # which also warms them up
            torch.testing.assert_close(loop(paths[:1]), expected, atol=0.01, rtol=0.01)
        ways = {name: partial(loop, paths) for name, loop in loops.items()}
        yield in_turn(f"{len(paths)} files to features", ways, repetitions, clock_of(clip.device))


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


def _runtimes(tower: torch.nn.Module, pixels: torch.Tensor, file: Path) -> Iterator[tuple[str, Tower]]:
    """Each in fp32, with as many threads as torch."""
    threads = torch.get_num_threads()
    torch.onnx.export(tower, (pixels,), file, input_names=["x"], verbose=False)
    if find_spec("onnxruntime"):
        onnxruntime = import_module("onnxruntime")
        options = onnxruntime.SessionOptions()
        options.intra_op_num_threads = threads
        session = onnxruntime.InferenceSession(file, options, providers=["CPUExecutionProvider"])
        yield "ONNX Runtime", lambda x: torch.from_numpy(session.run(None, {"x": x.numpy()})[0])
    if find_spec("openvino"):
        config = {"INFERENCE_NUM_THREADS": threads, "INFERENCE_PRECISION_HINT": "f32", "ENABLE_CPU_PINNING": False}
        compiled = import_module("openvino").Core().compile_model(str(file), "CPU", config)
        yield "OpenVINO", lambda x: torch.from_numpy(compiled(x.numpy())[0])
