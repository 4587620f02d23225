"""QUORATE_DEVICE=cpu, on a machine that seems to have a GPU."""

import pytest
import torch

from quorate import ConfigError, SettingsError
from quorate.learning import training_device
from quorate.plugin import Choice
from quorate.workers import celery_worker
from tests.support.product import device, load, settings
from tests.support.toys import experiment


@pytest.fixture(params=["cuda", "mps"])
def gpu(request, monkeypatch):
    monkeypatch.setattr(torch.cuda, "is_available", lambda: request.param == "cuda")
    monkeypatch.setattr(torch.backends.mps, "is_available", lambda: request.param == "mps")
    monkeypatch.setattr(device, "test", lambda _: None)
    device.tested.cache_clear()
    return request.param


def device_of_the_towers():
    return load("quorate.models", Choice(name="tiny")).device.type


def test_an_ordinary_test_does_not_get_the_gpu(gpu):
    assert device_of_the_towers() == "cpu"


@pytest.mark.gpu
def test_a_test_about_the_gpu_gets_it(gpu):
    assert device_of_the_towers() == gpu


def test_a_worker_does_not_ask_for_its_cards(tmp_path, monkeypatch):
    (tmp_path / "nvidia0").touch()
    monkeypatch.setattr(celery_worker, "DEVICES", tmp_path)
    monkeypatch.setattr("subprocess.run", lambda *_, **__: pytest.fail("it asks torch"))
    assert celery_worker.visible_gpus() == ()


def test_an_experiment_that_needs_a_gpu_is_refused_with_the_setting_as_the_cause(gpu):
    with pytest.raises(ConfigError, match="QUORATE_DEVICE is cpu"):
        training_device.check(experiment(device="cuda"))


@pytest.mark.parametrize("is_in_file", [False, True])
@pytest.mark.parametrize(("value", "meaning"), [("cpu", "cpu"), ("CPU\r\n", "cpu"), ("auto", "auto"), ("", "auto")])
def test_it_is_read_like_other_settings(value, meaning, is_in_file, tmp_path, monkeypatch):
    (tmp_path / "device").write_text(value)
    monkeypatch.setenv("QUORATE_DEVICE", "" if is_in_file else value)
    monkeypatch.setenv("QUORATE_DEVICE_FILE", str(tmp_path / "device") if is_in_file else "")
    assert (settings.read().device, settings.forces_cpu()) == (meaning, meaning == "cpu")


@pytest.mark.parametrize("read", [settings.read, settings.forces_cpu])
def test_another_value_is_refused(read, monkeypatch):
    monkeypatch.setenv("QUORATE_DEVICE", "cuda:1")
    with pytest.raises(SettingsError, match=r"QUORATE_DEVICE: .*CUDA_VISIBLE_DEVICES"):
        read()
