"""Evaluation and prediction on a device with little memory, and the arithmetic of a worker's process."""

from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import torch
from PIL import Image
from torch import nn

from quorate.learning.inference.classifier import Classifier, Probabilities
from quorate.learning.training import logits_of
from quorate.plugin import Examples
from tests.support.worker_bench import Bench


class Cramped(nn.Module):
    """Doubles its input, and has memory for so many rows. Notes the devices of its inputs."""

    def __init__(self, rows: int) -> None:
        super().__init__()
        self.rows, self.devices = rows, set[str]()

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        if len(x) > self.rows:
            raise torch.OutOfMemoryError("CUDA out of memory")
        self.devices.add(x.device.type)
        return torch.zeros(len(x), 2) if x.is_meta else 2 * x


def test_an_evaluation_takes_smaller_batches_until_one_image_is_too_much() -> None:
    examples = Examples(torch.arange(22.0).reshape(11, 2), torch.zeros(11, dtype=torch.int64))
    assert torch.equal(logits_of(Cramped(2), examples), 2 * examples.x)
    with pytest.raises(torch.OutOfMemoryError):
        logits_of(Cramped(0), examples)


def test_a_tower_predicts_on_the_device_of_its_backbone_in_batches_that_fit(tmp_path: Path) -> None:
    Image.new("RGB", (4, 4)).save(tmp_path / "a.png")
    backbone = SimpleNamespace(device=torch.device("meta"), preprocess=lambda _: torch.zeros(3, 4, 4))
    parts: Any = SimpleNamespace(backbone=backbone)
    tower = Cramped(2)
    rows = Classifier(parts, parts, Probabilities(tower, cached=False)).classify([tmp_path / "a.png"] * 5)
    assert [row.tolist() for row in rows if isinstance(row, torch.Tensor)] == [[0.5, 0.5]] * 5
    assert tower.devices == {"meta"}


def test_a_worker_turns_tf32_off_and_determinism_on(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    cudnn = torch.backends.cudnn
    for name, value in {"allow_tf32": True, "benchmark": True, "deterministic": False}.items():
        monkeypatch.setattr(cudnn, name, value)
    torch.set_float32_matmul_precision("high")
    Bench(tmp_path, "worker")
    assert torch.get_float32_matmul_precision() == "highest"
    assert (cudnn.allow_tf32, cudnn.benchmark, cudnn.deterministic) == (False, False, True)
