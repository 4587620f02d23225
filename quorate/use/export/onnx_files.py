"""Writes the ONNX models of an export."""

from pathlib import Path

from quorate.infra.disk.file_status import is_dir
from quorate.learning.inference import onnx_model
from quorate.learning.inference.adapter_file import of_group
from quorate.learning.inference.classifier import attached
from quorate.schemas.messages import VISITORS
from quorate.use.open_model import Opened

ONNX = "model.onnx"


def write_onnx(opened: Opened, folder: Path, *, single_output: bool) -> float:
    """Write that of the model, and that for visitors. Returns their largest difference from torch.

    Each holds the whole image tower, so the many personal models get none. Raises ConfigError, OSError.
    """
    models = {folder: opened.classifier}
    if opened.adapter.facts.has_visitors and is_dir(folder / VISITORS):
        visitors = of_group(opened.adapter, VISITORS)
        models[folder / VISITORS] = attached(visitors, opened.classifier.features, opened.wanted.plugins)
    return max(onnx_model.write(model, own / ONNX, single_output=single_output) for own, model in models.items())
