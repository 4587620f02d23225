"""Images per second in int8, beside ONNX Runtime's and OpenVINO's own int8: `python -m benchmarks.tower.peers IMAGES`.

All ways go from files to SigLIP's features with inner blocks, in turn and on all cores. Quorate also fills an empty
cache. Install `openvino` and `nncf`. The figures go to benchmarks/results/tower/, with a file for each kind of
processor. On Linux, a processor with VNNI can stand in for one that has only AVX2:

    cc -shared -fPIC -o without_vnni.so benchmarks/tower/without_vnni.c
    LD_PRELOAD=$PWD/without_vnni.so python -m benchmarks.tower.peers IMAGES

Without VNNI, the peers' errors include sums that saturate. Weights of 7 bits would avoid that, at the same speed.
"""

import os
import random
import tempfile
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from importlib import import_module
from pathlib import Path
from statistics import median

import click
import numpy as np
import torch
from numpy.typing import NDArray

from benchmarks.markdown import table
from benchmarks.tower.parts import IMAGES, RESULTS
from benchmarks.tower.timing import QUORATE, Row, in_turn, siglip
from quorate.data.encoding._statistics import UnitParts
from quorate.data.encoding.backbone_input import read_input
from quorate.data.encoding.features import Features
from quorate.infra import logs
from quorate.infra.disk.file_status import exists
from quorate.models import _export
from quorate.models._clip import Clip
from quorate.models._inner_blocks import WithStatistics, inner_blocks
from quorate.pixels.decoding import find_images

FILES, CALIBRATING = 48, 32
"""The images that calibrate OpenVINO are others from the same folder."""

BATCH = 4
"""For the peers. It is faster than single images, although ONNX Runtime's features then depend on their batch."""

SMALL = 160

WITHOUT_TELEMETRY = {"CI": "true", "NNCF_CI": "1"}
"""OpenVINO and NNCF send none where they see a CI job. They have no other variable for that."""

Array = NDArray[np.float32]
Runtime = Callable[[Array], Array]
Encode = Callable[[Sequence[Path]], Array]


class Comparison(Row):
    """errors: how far the features of a way are from those in fp32, as a share of how far the images are apart."""

    errors: dict[str, float]


def has_vnni() -> bool:
    features = torch.cpu.get_capabilities()
    return bool(features.get("avx512_vnni") or features.get("avx_vnni"))


def file_of(*, vnni: bool) -> Path:
    return RESULTS / ("peers.json" if vnni else "peers_without_vnni.json")


def stored() -> list[Path]:
    return sorted(RESULTS.glob("peers*.json"))


def ours(clip: Clip, folder: Path, paths: Sequence[Path]) -> Array:
    """With an empty cache. The hash of the weights is known after the first call."""
    return Features(WithStatistics(clip), Path(tempfile.mkdtemp(dir=folder))).images(paths).features.numpy()


def theirs(clip: Clip, runtime: Runtime, paths: Sequence[Path]) -> Array:
    """Each thread decodes a batch and encodes it."""
    batches = (paths[start : start + BATCH] for start in range(0, len(paths), BATCH))
    with ThreadPoolExecutor(torch.get_num_threads()) as threads:
        return np.concatenate(list(threads.map(lambda some: runtime(_pixels(clip, some)), batches)))


def _pixels(clip: Clip, paths: Sequence[Path]) -> Array:
    return np.stack([read_input(path, clip)[1].numpy() for path in paths])


def exported(clip: Clip, folder: Path, paths: Sequence[Path]) -> Path:
    model = folder / "tower.onnx"
    if not exists(model):
        tower = _export.ImageEncoder(clip, inner_blocks(clip).numbers).eval()
        example = torch.from_numpy(_pixels(clip, paths[:BATCH]))
        torch.onnx.export(tower, (example,), model, input_names=["x"], verbose=False)
    return model


def with_onnx_runtime(model: Path) -> Runtime:
    """Its dynamic int8, with one thread for each batch."""
    file = model.with_name("dynamic.onnx")
    if not exists(file):
        quantization = import_module("onnxruntime.quantization")
        quantization.shape_inference.quant_pre_process(model, file)
        quantization.quantize_dynamic(file, file, ["MatMul", "Gemm"], per_channel=True)
    onnxruntime = import_module("onnxruntime")
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = 1
    session = onnxruntime.InferenceSession(file, options, providers=["CPUExecutionProvider"])
    return lambda x: np.asarray(session.run(None, {"x": x})[0])


def with_openvino(model: Path, calibrating: Array) -> Runtime:
    """NNCF's calibration with SmoothQuant, which is its fastest int8."""
    nncf, openvino = import_module("nncf"), import_module("openvino")
    core = openvino.Core()
    file = model.with_name("calibrated.xml")
    if not exists(file):
        batches = np.split(calibrating, len(calibrating) // BATCH)
        options = {"model_type": nncf.ModelType.TRANSFORMER, "subset_size": len(batches)}
        openvino.save_model(nncf.quantize(core.read_model(model), nncf.Dataset(batches), **options), file)
    threads = torch.get_num_threads()
    compiled = core.compile_model(file, "CPU", {"NUM_STREAMS": threads, "INFERENCE_NUM_THREADS": threads})
    return lambda x: np.asarray(compiled.create_infer_request().infer(x)[0])


def error(found: Array, exact: Array, parts: int) -> float:
    """The parts of a feature get unit length first, as in training."""
    x, truth = (UnitParts([exact.shape[1] // parts] * parts)(torch.from_numpy(rows)) for rows in (found, exact))
    return round(float((x - truth).norm() / (truth - truth.mean(dim=0)).norm()), 4)


def compare(images: Path, size: int, models: Path, scratch: Path, repetitions: int) -> Comparison:
    """Each way encodes the same files. models: the folder of the peers' models."""
    drawn = random.Random(0).sample(find_images([images])[0], FILES + CALIBRATING)
    paths, others = drawn[:FILES], drawn[FILES:]
    fp32 = siglip("fp32", size)
    model = exported(fp32, models, others)
    ways: dict[str, Encode] = {
        QUORATE: partial(ours, siglip("int8", size), scratch),
        "OpenVINO": partial(theirs, fp32, with_openvino(model, _pixels(fp32, others))),
        "ONNX Runtime": partial(theirs, fp32, with_onnx_runtime(model)),
    }
    exact = ours(fp32, scratch, paths[:16])
    parts = 1 + len(inner_blocks(fp32).statistics)
    errors = {name: error(way(paths[:16]), exact, parts) for name, way in ways.items()}
    if size > SMALL:
        ways[small := f"{QUORATE}, {SMALL} pixels"] = partial(ours, siglip("int8", SMALL), scratch)
        ways[small](paths[:1])
    timed = {name: partial(way, paths) for name, way in ways.items()}
    row = in_turn(f"{FILES} files of {images.name}, {size} pixels", timed, repetitions, time.perf_counter)
    return Comparison(**dict(row), errors=errors)


def summary(files: Sequence[Path]) -> str:
    """The table of stored results, which docs/reference/measurements.md shows."""
    rows = [Comparison.model_validate_json(file.read_text(encoding="utf-8")) for file in files]
    kinds = ["without VNNI" if file == file_of(vnni=False) else "with VNNI" for file in files]
    cells = [
        [name, *(f"{FILES / median(row.seconds[name]):.1f}" for row in rows),
         f"{100 * rows[0].errors[name]:.0f} %" if name in rows[0].errors else ""]
        for name in rows[0].seconds
    ]  # fmt: skip
    return table(["way", *kinds, "error"], cells)


@click.command(help=__doc__)
@click.argument("images", type=IMAGES)
@click.option("--size", default=224, help="The pixels of a side of the input.")
@click.option("--repetitions", default=5)
@click.option("--models", type=IMAGES, help="A folder that keeps the peers' models, which take minutes to make.")
def main(images: Path, size: int, repetitions: int, models: Path | None) -> None:
    os.environ |= {"CUDA_VISIBLE_DEVICES": "", **WITHOUT_TELEMETRY}
    logs.setup("error")
    with tempfile.TemporaryDirectory() as scratch:
        folder = (models or Path(scratch)) / f"{images.name}-{size}"
        folder.mkdir(exist_ok=True)
        found = compare(images, size, folder, Path(scratch), repetitions)
    file = file_of(vnni=has_vnni())
    file.write_text(found.model_dump_json(indent=1) + "\n", encoding="utf-8")
    click.echo(summary([file]))


if __name__ == "__main__":
    main()
