"""If a GPU passes its self-test and then gives NaN, no image is blamed, and the cache stays sound."""

from pathlib import Path

import pytest
import torch

import quorate
from quorate.models._reproducible import encode
from quorate.plugin import Choice
from quorate.workers.execution.failures import failure_code
from tests.support.product import Features, device, load
from tests.support.simulated_gpu import CUDA, Defect, simulated_gpu
from tests.support.toys import paint


def spoiling(call: str, factor: float = torch.nan) -> Defect:
    return lambda name, result: result * factor if name == call else result


@pytest.mark.parametrize("call", ["conv2d", "embedding", "exp"], ids=["images", "texts", "scale"])
def test_a_run_goes_on_with_the_cpu_and_has_its_result(call, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    params = {"root": str(paint(tmp_path / "images", per_class=5)), "on_unreadable": "skip"}
    data = {"name": "folder", "params": params, "partition": "by_domain"}
    asked = {"name": "card", "data": data, "model": "tiny", "method": "logistic", "rounds": {"versions": 1}}
    asked["evaluate"] = {"alone": False, "personal": False}

    def accuracies(cache):
        monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / cache))
        return [version["accuracy"] for version in quorate.run(asked, verbose=False).history]

    with simulated_gpu() as gpu:
        device.tested()
        gpu.defect = spoiling(call)
        found = accuracies("shared")
        assert device.is_given_up()
    assert found == accuracies("shared") == accuracies("new")


def test_a_prediction_does_not_call_the_images_unreadable(tmp_path: Path):
    paths = sorted(paint(tmp_path / "images").rglob("*.png"))[:2]
    with simulated_gpu() as gpu, pytest.raises(RuntimeError, match="not finite"):
        device.tested()
        gpu.defect = spoiling("conv2d")
        list(Features(load("quorate.models", Choice(name="tiny")), tmp_path).stream(paths))


@pytest.mark.parametrize("factor", [torch.nan, torch.inf, 1e30])
def test_another_worker_gets_the_task(factor):
    with simulated_gpu(spoiling("neg", factor)), pytest.raises(RuntimeError) as caught:
        encode(torch.neg, torch.ones(3, 4), CUDA, 4)
    assert failure_code(caught.value) == "infra"


def test_a_healthy_gpu_is_not_blamed_for_its_input_or_the_padding():
    with simulated_gpu():
        assert encode(torch.neg, torch.full((3, 4), torch.nan), CUDA, 4).isnan().all()
        assert encode(torch.reciprocal, torch.ones(3, 4), CUDA, 4).eq(1).all()
