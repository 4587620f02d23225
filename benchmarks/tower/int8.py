"""From files to features with inner blocks, in int8, beside fp32 and the int8 of ONNX Runtime and OpenVINO.

`python -m benchmarks.tower.int8 IMAGES` needs a processor without bf16. Install `openvino` and `nncf` for their rows.
One thread works, and its CPU time counts. The figures go to benchmarks/results/tower/int8.json.

On the AMD EPYC, each int8 mode of ONNX Runtime 1.32 and OpenVINO 2026.5 was either slower than Quorate's, or had about
five times the error in its features.

ONNX Runtime with one range per image was faster than Quorate, but we did not measure what its larger error costs in
accuracy. OpenVINO's calibrated model does run in int8, but those kernels were slow on the AMD EPYC.
"""

import os
import random
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path
from statistics import median
from typing import Any

import click
import numpy as np
import torch

from benchmarks.markdown import table
from benchmarks.tower.files_script import WITHOUT_TELEMETRY, Array, Runtime, onnx_runtime
from benchmarks.tower.parts import IMAGES, RESULTS
from benchmarks.tower.timing import QUORATE, SIGLIP, Row, in_turn
from quorate.data.encoding._statistics import UnitParts
from quorate.data.encoding.backbone_input import read_input
from quorate.data.encoding.features import Features
from quorate.infra import logs
from quorate.models import _export
from quorate.models._inner_blocks import WithStatistics, inner_blocks
from quorate.models._int8 import Kernel
from quorate.models.open_clip import OpenClip
from quorate.pixels.decoding import find_images

FILE = RESULTS / "int8.json"
FILES, REPETITIONS, CALIBRATING = 8, 5, 32
"""The images that calibrate OpenVINO are others from the same folder."""

FP32, PRODUCTS = "Quorate in fp32", "only the matrix products of the blocks, in int8"

Encode = Callable[[Sequence[Path]], Array]


class Comparison(Row):
    """errors: how far the features of a way are from those in fp32, as a share of how far the images are apart."""

    errors: dict[str, float]


def ours(clip: OpenClip, folder: Path, paths: Sequence[Path]) -> Array:
    """With an empty cache. The hash of the weights is known after the first call."""
    return Features(WithStatistics(clip), Path(tempfile.mkdtemp(dir=folder))).images(paths).features.numpy()


def onnx_runtimes(model: Path) -> Iterator[tuple[str, Runtime]]:
    """Its two schemes that need no calibration. The weights of the first have 7 bits, so that AVX2 cannot saturate."""
    quantization, dynamic = import_module("onnxruntime.quantization"), model.with_name("dynamic.onnx")
    import_module("onnxruntime.quantization.shape_inference").quant_pre_process(model, dynamic)
    quantization.quantize_dynamic(dynamic, dynamic, ["MatMul", "Gemm"], per_channel=True, reduce_range=True)
    yield "ONNX Runtime, a range for each image", onnx_runtime(dynamic, "")
    nbits, blocks = import_module("onnxruntime.quantization.matmul_nbits_quantizer"), model.with_name("blocks.onnx")
    scheme = nbits.DefaultWeightOnlyQuantConfig(block_size=128, is_symmetric=True, accuracy_level=4, bits=8)
    quantiser = nbits.MatMulNBitsQuantizer(str(model), algo_config=scheme)
    quantiser.process()
    quantiser.model.save_model_to_file(str(blocks))
    yield "ONNX Runtime, a range for 128 channels", onnx_runtime(blocks, "")


def openvino_runtimes(model: Path, calibrating: Sequence[Array]) -> Iterator[tuple[str, Runtime]]:
    """fp32 as a control; NNCF's calibration with SmoothQuant; and weights in int8 with dynamic ranges."""
    nncf, core = import_module("nncf"), import_module("openvino").Core()

    def compiled(quantised: Any) -> Runtime:
        config = {"INFERENCE_NUM_THREADS": 1, "ENABLE_CPU_PINNING": False, "DYNAMIC_QUANTIZATION_GROUP_SIZE": 128}
        run = core.compile_model(quantised, "CPU", config)
        return lambda x: np.asarray(run(x)[0])

    yield "OpenVINO in fp32", compiled(core.read_model(model))
    safe = nncf.AdvancedQuantizationParameters(overflow_fix=nncf.OverflowFix.ENABLE)
    options = {"model_type": nncf.ModelType.TRANSFORMER, "subset_size": len(calibrating), "advanced_parameters": safe}
    yield "OpenVINO, calibrated", compiled(nncf.quantize(core.read_model(model), nncf.Dataset(calibrating), **options))
    yield "OpenVINO, a range for 128 channels", compiled(nncf.compress_weights(core.read_model(model)))


def peers(clip: OpenClip, folder: Path, others: Sequence[Path]) -> dict[str, Encode]:
    """The runtimes that are installed. They get the tower with its inner blocks as an ONNX file."""

    def pixels(path: Path) -> Array:
        return read_input(path, clip)[1][None].numpy()

    def encode(runtime: Runtime, paths: Sequence[Path]) -> Array:
        return np.concatenate([runtime(pixels(path)) for path in paths])

    model, tower = folder / "tower.onnx", _export.ImageEncoder(clip, inner_blocks(clip).numbers).eval()
    for layer in tower.modules():
        if isinstance(layer, torch.nn.GELU):
            layer.approximate = "none"  # as in Quorate's int8
    torch.onnx.export(tower, (torch.from_numpy(pixels(others[0])),), model, input_names=["x"], verbose=False)
    runtimes = dict(onnx_runtimes(model))
    if find_spec("openvino") and find_spec("nncf"):
        runtimes |= openvino_runtimes(model, list(map(pixels, others)))
    return {name: partial(encode, runtime) for name, runtime in runtimes.items()}


def products(clip: OpenClip, images: int) -> Callable[[], None]:
    """The kernels of all blocks on ready bytes: what remains if everything else costs nothing."""
    layers = [layer.weight for layer in clip.image_tower().trunk.blocks.modules() if type(layer) is torch.nn.Linear]  # type: ignore[union-attr]
    kernels = [(Kernel(w.sign(), w[:, 0].abs() + 1, w[:, 0].clone()), np.ones((196, w.shape[1]), "u1")) for w in layers]

    def run() -> None:
        for kernel, inputs in kernels * images:
            kernel(inputs)

    return run


def error(found: Array, exact: Array, parts: int) -> float:
    """The parts of a feature get unit length first, as in training."""
    x, truth = (UnitParts([exact.shape[1] // parts] * parts)(torch.from_numpy(rows)) for rows in (found, exact))
    return round(float((x - truth).norm() / (truth - truth.mean(dim=0)).norm()), 4)


def compare(images: Path, folder: Path, *, with_peers: bool = True) -> Comparison:
    """Each way encodes the same files, in turn."""
    drawn = random.Random(0).sample(find_images([images])[0], FILES + CALIBRATING)
    paths, others = drawn[:FILES], drawn[FILES:]
    int8, fp32 = (OpenClip(OpenClip.Params.model_validate({**SIGLIP.params, "precision": p})) for p in ("int8", "fp32"))
    assert int8.image_variant == "int8"
    ways: dict[str, Encode] = {QUORATE: partial(ours, int8, folder), FP32: partial(ours, fp32, folder)}
    ways |= peers(fp32, folder, others) if with_peers else {}
    found, parts = {name: way(paths) for name, way in ways.items()}, 1 + len(inner_blocks(fp32).statistics)
    timed = {name: partial(way, paths) for name, way in ways.items()} | {PRODUCTS: products(fp32, FILES)}
    row = in_turn(f"{FILES} files of {images.name}", timed, REPETITIONS, time.process_time)
    return Comparison(**dict(row), errors={name: error(rows, found[FP32], parts) for name, rows in found.items()})


def summary(file: Path = FILE) -> str:
    """The table of the stored results. docs/reference/measurements.md quotes Quorate's times."""
    row = Comparison.model_validate_json(file.read_text(encoding="utf-8"))
    cells = [
        [name, f"{median(seconds) / FILES:.2f}", f"{1 / row.ratio(name):.2f}",
         f"{100 * row.errors[name]:.0f} %" if name in row.errors else ""]
        for name, seconds in row.seconds.items()
    ]  # fmt: skip
    return table(["way", "seconds per image", "time relative to Quorate", "error"], cells)


@click.command(help=__doc__)
@click.argument("images", type=IMAGES)
@click.option("--to", type=click.Path(path_type=Path), default=FILE, help="Another file for the figures.")
@click.option("--peers/--no-peers", "with_peers", default=True, help="Whether to measure the other runtimes too.")
def main(images: Path, to: Path, with_peers: bool) -> None:
    os.environ |= {"OMP_NUM_THREADS": "1", "CUDA_VISIBLE_DEVICES": "", **WITHOUT_TELEMETRY}
    torch.set_num_threads(1)
    logs.setup("error")
    with tempfile.TemporaryDirectory() as folder:
        found = compare(images, Path(folder), with_peers=with_peers)
    to.write_text(found.model_dump_json(indent=1) + "\n", encoding="utf-8")
    click.echo(summary(to))


if __name__ == "__main__":
    main()
