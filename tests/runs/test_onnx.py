"""An exported ONNX model gives the probabilities of `predict` for the same pictures."""

import re
from pathlib import Path

import numpy as np
import pytest
import torch
from click.testing import CliRunner

import quorate
from quorate import ConfigError
from quorate.learning.inference import onnx_model
from quorate.learning.methods.zero_shot import ZeroShot
from quorate.plugin import Cosine
from tests.support.export_formats import assert_export_as_recorded
from tests.support.product import quorate as cli
from tests.support.scenes import draw_scenes, scenes_experiment
from tests.support.transformers_clip import save_clip

PAGE = Path(__file__).parents[2] / "docs" / "export.md"
FILES = [f"{n}.png" for n in range(5)]


class Flipped(Cosine):
    def forward(self, x):
        return super().forward(-x if torch.compiler.is_exporting() else x)


class ExportedWrongly(ZeroShot):
    """Its model computes something else while it is exported."""

    def build(self, setting, group, generator):
        return Flipped(setting.texts, setting.scale)


@pytest.fixture
def table(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))
    return draw_scenes(tmp_path, 36)


def by_onnxruntime(monkeypatch):
    """The probabilities by the example in the documentation."""
    monkeypatch.syspath_prepend(".")
    example = re.search(r"test_onnx.py -->\n```python\n(.*?)```", PAGE.read_text(encoding="utf-8"), re.DOTALL)[1]
    exec(example, names := {})
    return names["probabilities"](FILES)


def test_an_adapter_on_features_by_the_command_line(table, monkeypatch):
    experiment = scenes_experiment(table, "single_label", "fedclip", 2)
    experiment["data"]["params"]["columns"] = {"label": "caption"}
    result = quorate.run(experiment)
    done = CliRunner().invoke(cli, ["export", result.name, "--to", "exported", "--onnx"], env={"COLUMNS": "80"})
    assert done.exit_code == 0 and "model.onnx" in done.stdout, done.output
    assert max(map(len, done.stdout.splitlines())) <= 80
    np.testing.assert_allclose(by_onnxruntime(monkeypatch), result.predict_proba(FILES), atol=1e-3)
    assert b"classifier.py" not in Path("exported/model.onnx").read_bytes()
    assert_export_as_recorded(Path("exported"), "no flags")


def test_lora_inside_a_transformer_with_several_labels(table, monkeypatch):
    save_clip("clip")
    model = {"model": {"backbone": {"name": "open_clip", "params": {"weights": "clip"}}}}
    before, after = (
        quorate.run(scenes_experiment(table, "multi_label", "fedavg", n, adapter="lora") | model) for n in (0, 3)
    )
    after.export("exported", onnx=True)
    found = by_onnxruntime(monkeypatch)
    np.testing.assert_allclose(found, after.predict_proba(FILES), atol=1e-4)
    assert abs(found - before.predict_proba(FILES)).max() > 0.01
    assert_export_as_recorded(Path("exported"), "several labels")


def test_nothing_is_written_if_onnxruntime_disagrees_or_is_missing(table, monkeypatch):
    result = quorate.run(scenes_experiment(table, "multi_label", "tests.runs.test_onnx:ExportedWrongly"))
    with pytest.raises(ConfigError, match="differs from torch"):
        result.export("exported", onnx=True)
    monkeypatch.setattr(onnx_model, "find_spec", lambda name: None)
    with pytest.raises(ConfigError, match="pip install onnx onnxscript onnxruntime"):
        result.export("exported", onnx=True)
    assert not list(Path().glob("*exported*"))
