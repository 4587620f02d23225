"""The exports of models in the formats of MedSigLIP and BiomedCLIP need neither the hub nor the run's weights."""

import shutil
from functools import partial
from pathlib import Path

import numpy as np
import pytest
from huggingface_hub import constants

import quorate
from tests.support.medical_clips import save_biomedclip, save_medsiglip
from tests.support.objectives import command
from tests.support.toys import paint

EXPERIMENT = """
name: medical
data: {params: {root: images}, partition: {name: by_domain}}
model: {backbone: {name: open_clip, params: {weights: model, inspect_tower: true}}, inner_blocks: true}
method: logistic
rounds: {versions: 1}
evaluate: {alone: false}
"""


@pytest.mark.parametrize("save", [partial(save_medsiglip, side=56), save_biomedclip], ids=["medsiglip", "biomedclip"])
def test_an_export_works_on_its_own(tmp_path, monkeypatch, save):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(constants, "HF_HUB_OFFLINE", True)
    save(Path("model"))
    images = sorted(paint(Path("images"), domains=("flat", "noisy"), per_class=5).rglob("*.png"))[:2]
    Path("medical.yaml").write_text(EXPERIMENT)
    expected = quorate.run("medical.yaml", name="medical").predict_proba(images)
    said = command("export", "medical", "--to", "first")  # which compares load.py with `predict`
    assert ("transformers" in said) == (save is save_biomedclip)
    shutil.rmtree("model")
    command("export", "first", "--to", "copy")
    shutil.rmtree("first")
    np.testing.assert_allclose(quorate.load("copy").predict_proba(images), expected, atol=1e-3)
    assert Path("copy/towers.py").exists() and "towers.create_model" in Path("copy/visitors/load.py").read_text()
    assert ("transformers==" in Path("copy/README.md").read_text()) == (save is save_biomedclip)
