"""A program that encodes image files: `python -m benchmarks.tower.files_script WAY FOLDER PRECISION FILE...`.

Each way imports only what it needs. The folder holds the model in the form that the way takes.
"""

import json
import os
import sys
from collections.abc import Callable, Sequence
from importlib import import_module
from pathlib import Path
from typing import Any

import numpy as np
from numpy.typing import NDArray
from PIL import Image

Array = NDArray[np.float32]
Runtime = Callable[[Array], Array]

ONNX, OPEN_CLIP, CHOICE, TRANSFORM = "tower.onnx", "open_clip", "backbone.json", "transform.json"
"""In the folder."""

BATCH = 32
"""Images in a batch of the plain loop. The runtimes get one at a time, with a graph for that shape."""

WITHOUT_TELEMETRY = {"CI": "true", "NNCF_CI": "1"}
"""OpenVINO and NNCF send none where they see a CI job. They have no other variable for that."""


def onnx_runtime(file: Path, _: str) -> Runtime:
    """On one thread. It has no bf16 on these processors."""
    onnxruntime = import_module("onnxruntime")
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = 1
    session = onnxruntime.InferenceSession(file, options, providers=["CPUExecutionProvider"])
    return lambda x: np.asarray(session.run(None, {"x": x})[0])


def openvino(file: Path, precision: str) -> Runtime:
    """On one thread."""
    os.environ.update(WITHOUT_TELEMETRY)
    hint = {"fp32": "f32", "bf16": "bf16"}[precision]
    config = {"INFERENCE_NUM_THREADS": 1, "INFERENCE_PRECISION_HINT": hint, "ENABLE_CPU_PINNING": False}
    compiled = import_module("openvino").Core().compile_model(str(file), "CPU", config)
    return lambda x: np.asarray(compiled(x)[0])


RUNTIMES = {"ONNX Runtime": ("onnxruntime", onnx_runtime), "OpenVINO": ("openvino", openvino)}
"""The package of each, and what loads a model with it."""


def with_runtime(runtime: Runtime, folder: Path, paths: Sequence[Path]) -> Array:
    """Needs no torch: Pillow and numpy prepare the pixels."""
    transform = import_module("quorate.pixels.image_transform").ImageTransform(**_read(folder / TRANSFORM))
    pixels = (transform.scaled(transform.resized(Image.open(path).convert("RGB"))) for path in paths)
    return np.concatenate([runtime(image[None]) for image in pixels])


def with_open_clip(folder: Path, paths: Sequence[Path]) -> Array:
    """In fp32, as its README does it. It builds SigLIP with another GELU, which must be corrected."""
    torch, open_clip = import_module("torch"), import_module("open_clip")
    model, preprocess = open_clip.create_model_from_pretrained(f"local-dir:{folder / OPEN_CLIP}")
    for layer in model.eval().modules():
        if isinstance(layer, torch.nn.GELU):
            layer.approximate = "tanh"
    some = (paths[start : start + BATCH] for start in range(0, len(paths), BATCH))
    batches = (torch.stack([preprocess(Image.open(path)) for path in part]) for part in some)
    with torch.no_grad():
        return np.concatenate([model.encode_image(batch) for batch in batches])


def with_quorate(folder: Path, paths: Sequence[Path]) -> Array:
    """With an empty cache, so the weights are hashed too."""
    choice = import_module("quorate.schemas.base").Choice(**_read(folder / CHOICE))
    backbone = import_module("quorate.infra.plugins").load("quorate.models", choice)
    features = import_module("quorate.data.encoding.features").Features(backbone, folder / "cache")
    return np.asarray(features.images(paths).features)


def main(way: str, folder: Path, precision: str, paths: Sequence[Path]) -> None:
    """Saves the features in the folder, under the name of the way."""
    if way in RUNTIMES:
        features = with_runtime(RUNTIMES[way][1](folder / ONNX, precision), folder, paths)
    else:
        features = (with_open_clip if way == OPEN_CLIP else with_quorate)(folder, paths)
    np.save(folder / f"{way}.npy", features)


def _read(file: Path) -> Any:
    return json.loads(file.read_text(encoding="utf-8"))


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]), sys.argv[3], [Path(name) for name in sys.argv[4:]])
