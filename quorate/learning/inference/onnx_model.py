"""Writes a classifier with its image tower as an ONNX model, and checks the file with onnxruntime.

The model has the features of the class texts, but no text tower. LoRA is merged into the weights of the image tower.
"""

import logging
import warnings
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from importlib.util import find_spec
from pathlib import Path

import numpy as np
import torch
from PIL import Image
from torch import nn

from quorate.data.shapes import generator
from quorate.data.shapes.styles import PAINTERS
from quorate.data.shapes.things import THINGS
from quorate.infra.cores import usable_cores
from quorate.learning.inference.classifier import Classifier
from quorate.models import _export
from quorate.models._model_files import one_line
from quorate.schemas.errors import ConfigError

LIBRARIES = ("onnx", "onnxscript", "onnxruntime")
OPSET = 18

TEXT_SIDE = "text_side.onnx"
"""The file with the text side of a model of captions, beside the model."""

TOLERANCE = 5e-3
"""The largest difference of a probability. Features are rounded to half precision, which onnxruntime may skip."""


class _WholeModel(nn.Module):
    """Preprocessed images -> the probabilities, and then each flag of the model, unless a single output is wanted."""

    def __init__(self, classifier: Classifier, *, single_output: bool) -> None:
        super().__init__()
        self.adapter, self.flags = classifier.module.cpu(), None if single_output else classifier._flags
        backbone = classifier.features.backbone
        self.encoder = _export.ImageEncoder(backbone, classifier._blocks) if self.adapter.cached else nn.Identity()

    def forward(self, images: torch.Tensor) -> tuple[torch.Tensor, ...]:
        x = self.encoder(images)
        probabilities = self.adapter(x)
        flags = {} if self.flags is None else self.flags(x, probabilities)
        return probabilities, *flags.values()


def require_libraries() -> None:
    """Raises ConfigError if a library for ONNX is missing."""
    if missing := [name for name in LIBRARIES if find_spec(name) is None]:
        raise ConfigError(f"the ONNX export needs {', '.join(missing)}", hint=f"pip install {' '.join(missing)}")


def write(classifier: Classifier, path: Path, *, single_output: bool = False) -> float:
    """Write the model from preprocessed images to probabilities and flags. Returns its largest difference from torch.

    single_output: leave out the flags. Raises ConfigError if it cannot be exported or computes something else; OSError.
    """
    backbone, model = classifier.features.backbone, _WholeModel(classifier, single_output=single_output).eval()
    first = "embeddings" if classifier.module.objective == "captions" else "probabilities"
    drawn = (generator.image(0, style, thing, 0) for style, thing in zip(PAINTERS, THINGS, strict=False))
    images = torch.stack([backbone.preprocess(Image.fromarray(pixels)) for pixels in drawn])
    try:
        _save(model, "images", images[:2], [first] if single_output else [first, *classifier._flags.names], path)
        difference = _difference(model, images, path)
        if (side := classifier.text_side) is not None:
            features, file = classifier.features.texts(list(THINGS)[:4], ("{}",)), path.with_name(TEXT_SIDE)
            _save(side, "features", features[:2], ["embeddings"], file)
            difference = float(np.maximum(difference, _difference(lambda x: [side(x)], features, file)))  # keeps NaN
    except OSError:
        raise
    except Exception as e:  # torch and onnxruntime raise dozens of kinds
        message = f"cannot export method {classifier.facts.method.name} to ONNX: {one_line(e.__cause__ or e)}"
        raise ConfigError(message, hint="try pip install --upgrade torch onnxscript, or export without ONNX") from e
    if not difference <= TOLERANCE:
        message = f"the ONNX model differs from torch by {difference:.2g}, and {TOLERANCE} is allowed"
        raise ConfigError(message, hint="export without ONNX")
    return difference


def _save(model: nn.Module, name: str, example: torch.Tensor, outputs: list[str], path: Path) -> None:
    from onnx_ir.passes.common import ClearMetadataAndDocStringPass  # noqa: PLC0415

    with _quiet():
        program = torch.onnx.export(
            model, (example,), input_names=[name], output_names=outputs, dynamic_shapes=({0: "batch"},),
            opset_version=OPSET, dynamo=True, verbose=False,
        )  # fmt: skip
        if program is None:
            raise RuntimeError("torch returned no model")
        ClearMetadataAndDocStringPass()(program.model)  # stack traces, with paths of this machine
        program.save(path)


@torch.no_grad()
def _difference(model: Callable[[torch.Tensor], Sequence[torch.Tensor]], inputs: torch.Tensor, path: Path) -> float:
    """Compares batches of other sizes than the exported one. Embeddings count relative to their largest value."""
    import onnxruntime  # noqa: PLC0415

    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = usable_cores()
    session = onnxruntime.InferenceSession(path, options, providers=["CPUExecutionProvider"])
    name = session.get_inputs()[0].name
    found = [torch.from_numpy(session.run(None, {name: x.numpy()})[0]) for x in (inputs[:1], inputs[1:])]
    expected = model(inputs)[0]
    return float((torch.cat(found) - expected).abs().max() / expected.abs().max().clamp(min=1))


@contextmanager
def _quiet() -> Iterator[None]:
    """The exporter warns about its own internals, which users cannot change."""
    levels = {logger: logger.level for logger in map(logging.getLogger, ("torch.onnx", "onnxscript", "onnx_ir"))}
    for logger in levels:
        logger.setLevel(logging.ERROR)
    try:
        with warnings.catch_warnings(action="ignore"):
            yield
    finally:
        for logger, level in levels.items():
            logger.setLevel(level)
