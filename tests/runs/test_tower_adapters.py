"""Whole runs that train inside the image tower of the bundled CLIP."""

from pathlib import Path

import pytest
import torch
from safetensors.torch import load_file

import quorate
from quorate.compute.tensors import size
from quorate.learning.adapters._image_tower import parameter_name
from quorate.orchestrator.run import execute
from quorate.plugin import Choice, Tensors
from tests.support.embedded import run, runtime
from tests.support.product import Event, load, plan
from tests.support.small_runs import SYNC, small
from tests.support.toys import experiment, paint


@pytest.fixture(scope="module")
def images(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return paint(tmp_path_factory.mktemp("images"), per_class=5)


@pytest.mark.parametrize("adapter", ["lora", "tower"])
def test_a_run_trains_inside_the_bundled_tower_and_twice_gives_the_same_bytes(
    images: Path, tmp_path: Path, adapter: str
) -> None:
    method = {"name": "fedavg", "params": {"adapter": adapter, "lr": 1e-3}}
    made = small(images, method=method, model={"backbone": {"name": "tiny"}}, rounds={**SYNC, "versions": 2})
    one, two = (run(made, tmp_path / name) for name in ("one", "two"))
    assert one.report.adapter_sha256 == two.report.adapter_sha256
    assert one.report.ledger["flat-0"].accepted == 2
    moved: Tensors = one.tensors["all"]
    assert size(moved) > 1_000_000 if adapter == "tower" else size(moved) < 300_000
    before = {
        parameter_name(k): p for k, p in load("quorate.models", Choice(name="tiny")).image_tower().named_parameters()
    }
    still = [name for name, t in moved.items() if torch.equal(t, before.get(name, torch.zeros_like(t)))]
    assert not still and (adapter == "lora" or moved.keys() == before.keys())
    assert one.report.accuracy.mean is not None and one.report.accuracy.zero_shot["flat-0"] is not None


def test_images_that_go_bad_during_a_run_cost_their_owners_the_later_rounds_and_nobody_else(tmp_path: Path) -> None:
    root = paint(tmp_path / "images", per_class=5)

    def spoil(event: Event) -> None:
        if (event.event, event.version) == ("committed", 1):
            for file in root.glob("noisy/*/*.png"):
                file.write_bytes(file.read_bytes()[:60])

    method = {"name": "fedavg", "params": {"adapter": "lora"}}
    made = small(root, method=method, rounds={**SYNC, "versions": 2, "floor": 2}, evaluate={"every": 0})
    outcome = execute(plan(made), runtime(tmp_path), "r", spoil)
    assert (outcome.report.status, outcome.report.version) == ("finished", 2)
    assert {c: (s.accepted, s.lost) for c, s in outcome.report.ledger.items()} == {
        "flat-0": (2, 0), "flat-1": (2, 0), "noisy-0": (1, 1), "noisy-1": (1, 1),
    }  # fmt: skip
    lost = [e.facts["reason"] for e in outcome.events if e.event == "lost"]
    assert len(lost) == 2 and all(f"cannot read {root / 'noisy'}" in reason for reason in lost)


def test_a_run_trains_the_last_block_and_predicts(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))
    method = {"name": "fedavg", "params": {"adapter": {"name": "lora", "params": {"blocks": 1}}}}
    images, rounds = paint(tmp_path / "images", per_class=3), {"versions": 2, "floor": 2}
    asked = experiment(images, model={"backbone": {"name": "small"}}, method=method, rounds=rounds)
    result = quorate.run(asked, verbose=False)
    tensors = load_file(next(tmp_path.rglob("adapter.safetensors")))
    assert all(name.startswith("layer4-0-") and tensor.any() for name, tensor in tensors.items())
    assert result.predict_proba(next(images.rglob("*.png"))).sum() == pytest.approx(1)
