"""A process that was given a GPU and cannot use it stops. One that has only found a GPU goes on with the CPU."""

import json
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest
import torch

from quorate import SettingsError
from quorate.workers import celery_worker
from tests.support.product import device, settings

pytestmark = pytest.mark.gpu
NO_DRIVER = "Found no NVIDIA driver on your system"
Machine = Callable[..., None]


@pytest.fixture
def machine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Machine:
    """Sets what torch finds, whether there is a device file, and variables."""
    monkeypatch.setattr(celery_worker, "DEVICES", tmp_path)
    for name in ("CUDA_VISIBLE_DEVICES", "NVIDIA_VISIBLE_DEVICES"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("QUORATE_DEVICE", "auto")  # so that it is reset

    def arrange(found: tuple[int, str], variable: str, *, has_card: bool = True) -> None:
        if has_card:
            (tmp_path / "nvidia0").touch()
        monkeypatch.setenv(*variable.split("="))
        monkeypatch.setattr(subprocess, "run", lambda *_, **__: subprocess.CompletedProcess([], 0, json.dumps(found)))

    return arrange


@pytest.mark.parametrize("variable", ["QUORATE_DEVICE=cuda", "NVIDIA_VISIBLE_DEVICES=all", "CUDA_VISIBLE_DEVICES=0"])
def test_a_worker_that_was_given_a_card_without_a_driver_leaves_with_one_line(
    machine: Machine, variable: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    machine((0, NO_DRIVER), variable)
    monkeypatch.setattr(celery_worker, "connect_worker", lambda *_: (None, None))
    monkeypatch.setattr(celery_worker.Process, "log", lambda _: None)
    assert celery_worker.run(["--pool"]) == 2
    (line,) = capsys.readouterr().err.splitlines()
    assert NO_DRIVER in line and "QUORATE_DEVICE=cpu" in line


def test_so_does_one_whose_card_has_not_arrived(machine: Machine) -> None:
    machine((0, ""), "QUORATE_DEVICE=cuda", has_card=False)
    with pytest.raises(SettingsError, match="none is visible"):
        celery_worker.visible_gpus()


@pytest.mark.parametrize(
    ("variable", "has_card"),
    [
        ("QUORATE_DEVICE=auto", True),  # a laptop
        ("CUDA_VISIBLE_DEVICES=", True),
        ("CUDA_VISIBLE_DEVICES=-1", True),
        ("NVIDIA_VISIBLE_DEVICES=void", True),
        ("NVIDIA_VISIBLE_DEVICES=all", False),  # NVIDIA's images set it anywhere
    ],
)
def test_a_worker_that_was_given_none_takes_the_cpu(machine: Machine, variable: str, *, has_card: bool) -> None:
    machine((0, NO_DRIVER), variable, has_card=has_card)
    assert celery_worker.visible_gpus() == () and not settings.needs_gpu()


@pytest.mark.parametrize("variable", ["QUORATE_DEVICE=cpu", "CUDA_VISIBLE_DEVICES="])
def test_a_given_card_can_be_declined(machine: Machine, variable: str, monkeypatch: pytest.MonkeyPatch) -> None:
    machine((0, NO_DRIVER), variable)
    monkeypatch.setenv("NVIDIA_VISIBLE_DEVICES", "all")
    assert celery_worker.visible_gpus() == ()


def test_the_processes_of_such_a_worker_never_change_to_the_cpu(
    machine: Machine, monkeypatch: pytest.MonkeyPatch
) -> None:
    machine((1, ""), "NVIDIA_VISIBLE_DEVICES=all")
    assert celery_worker.visible_gpus() == ("0",)
    monkeypatch.setattr(device, "best", lambda: torch.device("cuda"))
    monkeypatch.setattr(device, "test", lambda _: device.DeviceProblem("the card is too old", broken=False))
    device.tested.cache_clear()
    with pytest.raises(SettingsError, match="the card is too old"):
        device.tested()
    monkeypatch.setattr(device, "test", lambda _: None)
    assert not device.give_up(torch.OutOfMemoryError("CUDA out of memory"))
    assert device.tested()[0].type == "cuda"
