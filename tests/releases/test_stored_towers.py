"""Runs of release 0.16.0 that asked a tower of timm for inner blocks and int8, and got neither, keep their features.

`timm_tower_of_0_16.tar.xz` is a folder in which that release ran e.yaml twice, on a processor without bf16: to its end,
and until it was interrupted after version 2 of 4. It also exported the first run; the programs are left out. The
backbone's random weights repeat, so that they compress. expected.json has what that release said.
"""

import json
import shutil
from pathlib import Path

import numpy as np
import pytest
from safetensors.torch import load_file

import quorate
from tests.support.objectives import command
from tests.support.product import read_experiment
from tests.support.stored_samples import unpack

AT_SITES = ("data=null", "sites=[north, south]")


@pytest.fixture(autouse=True)
def expected(tmp_path, monkeypatch):
    unpack("timm_tower_of_0_16.tar.xz", tmp_path)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))
    monkeypatch.setattr("quorate.compute.device.has_fast_bf16", lambda _: False)
    monkeypatch.setattr("quorate.infra.plugins.absolute_paths", lambda _, params, __: dict(params))  # as stored
    return json.loads(Path("expected.json").read_text())


def is_inspected(*overrides):
    return read_experiment(Path("e.yaml"), overrides).model.backbone.params.get("inspect_tower")


@pytest.mark.parametrize(("name", "removed"), [("finished", "cache"), ("exported", "vit")])
def test_a_model_answers_as_it_did(expected, monkeypatch, name, removed):
    shutil.rmtree(removed)
    monkeypatch.delattr("quorate.models._int8.quantised")
    found = quorate.load(name).predict_proba(expected["images"])
    np.testing.assert_allclose(found, expected["probabilities"], rtol=0.01)


@pytest.mark.parametrize("how", [("--resume",), ("e.yaml", "--name")])
def test_an_interrupted_run_ends_on_its_cached_features(how):
    command("run", *how, "interrupted")
    found, then = quorate.load("interrupted"), quorate.load("finished")
    assert (found.details.ledger, found.details.encodes) == (then.details.ledger, 0)
    tensors = load_file(found.adapter_file)
    for name, tensor in load_file(then.adapter_file).items():
        assert (tensors[name] - tensor).norm() <= 1e-4 * tensor.norm(), name  # processors round differently


def test_a_new_run_has_inner_blocks_and_passes_them_on():
    command("run", "e.yaml", "--name", "new", "--set", "start_from=finished", "--set", "rounds.versions=1")
    assert "inner_blocks.weight" in load_file("runs/new/adapter.safetensors")
    assert is_inspected(*AT_SITES, "start_from=new")


def test_workers_get_no_new_key_that_they_need_not_know():
    assert is_inspected(*AT_SITES) is None
    assert is_inspected("model.inner_blocks=false", "model.backbone.params.precision=auto") is None
    assert is_inspected("model.backbone=google/siglip-base-patch16-224") is None
    assert is_inspected("model.backbone.params.inspect_tower=false") is False
