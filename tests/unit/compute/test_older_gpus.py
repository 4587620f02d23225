"""The installer asks NVIDIA's driver before it downloads torch. The driver and pip are stand-ins."""

import ctypes
import platform
import threading
from dataclasses import dataclass
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from requirements import install_torch

K80, GTX_1080, V100, T4, H100, RTX_5090 = (3, 7), (6, 1), (7, 0), (7, 5), (9, 0), (12, 0)
CUDA12 = "to use it, run `make install TORCH_BUILD=cuda12`"


@dataclass
class Libcuda:
    """The driver's functions. Each returns 0, or the code of an error."""

    version: int
    cards: list[tuple[int, int]]
    is_ready: bool = False

    def cuDriverGetVersion(self, answer: Any) -> int:
        answer[0] = self.version
        return 0

    def cuInit(self, flags: int) -> int:
        self.is_ready = bool(self.cards)
        return 0 if self.is_ready else 100

    def cuDeviceGetCount(self, answer: Any) -> int:
        answer[0] = len(self.cards)
        return 0 if self.is_ready else 3

    def cuDeviceGet(self, answer: Any, card: int) -> int:
        answer[0] = card
        return 0

    def cuDeviceGetAttribute(self, answer: Any, attribute: int, device: int) -> int:
        answer[0] = self.cards[device][(75, 76).index(attribute)]
        return 0


def install(library: object, choice: str = "auto", torch: str = "", machine: str = "x86_64") -> list[str]:
    """The lines that the installer prints and the files that it installs, in their order. torch: what is there."""
    events: list[str] = []
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(ctypes, "CDLL", lambda name: library)
        patch.setattr(platform, "machine", lambda: machine)
        patch.setattr(install_torch, "sys", SimpleNamespace(platform="linux"))
        patch.setattr(install_torch, "installed", lambda name: torch)
        patch.setattr(install_torch, "gpu_libraries", list)
        patch.setattr(install_torch, "connection_error", lambda index: "")
        patch.setattr(install_torch, "print", lambda line, **_: events.append(line), raising=False)
        patch.setattr(install_torch, "run", lambda *words, **_: events.append(Path(words[-1]).name))
        patch.setattr(install_torch, "install_other", lambda pip, file, *_, **__: events.append(file.name))
        assert install_torch.main(choice, "pip") == 0
    return events


@pytest.mark.parametrize(
    ("version", "cards", "cause", "cure"),
    [
        (12020, [H100], "CUDA 12.2", CUDA12),
        (12000, [], "CUDA 12.0", CUDA12),
        (13000, [K80, V100], "capability 7.0", CUDA12),
        (12080, [RTX_5090], "CUDA 12.8", "install driver 580"),
        (11040, [T4], "CUDA 11.4", "install driver 580"),
        (11040, [GTX_1080], "capability 6.1", "from 525 to 580, and run `make install TORCH_BUILD=cuda12`"),
        (11040, [K80], "capability 3.7", "will use the CPU"),
    ],
)
def test_an_older_gpu_is_named_first_and_gets_the_cpu_build(
    version: int, cards: list[tuple[int, int]], cause: str, cure: str
) -> None:
    warning, *rest = install(Libcuda(version, cards))
    assert cause in warning and cure in warning
    assert rest == ["torch-cpu.txt", "took the CPU build"]


def test_arm_is_not_sent_to_the_build_for_cuda_12() -> None:
    assert "install driver 580" in install(Libcuda(12060, [(8, 7)]), machine="aarch64")[0]


@pytest.mark.parametrize(
    "library", [Libcuda(13000, [T4]), Libcuda(13000, [GTX_1080, H100]), Libcuda(14000, []), Libcuda(0, []), object()]
)
def test_a_usable_or_unknown_gpu_gets_the_cuda_build_without_a_warning(library: object) -> None:
    assert install(library)[1:] == ["torch.txt"]


@pytest.mark.parametrize(("choice", "torch"), [("cuda", ""), ("auto", "2.0")])
def test_a_chosen_or_present_cuda_build_is_taken_after_the_warning(choice: str, torch: str) -> None:
    warning, _, file = install(Libcuda(12020, [T4]), choice, torch)
    assert CUDA12 in warning and file == "torch.txt"


@pytest.mark.parametrize(("version", "file"), [(12020, "torch-cuda12.txt"), (13000, "torch.txt")])
def test_auto_keeps_the_build_for_cuda_12_while_it_is_needed(version: int, file: str) -> None:
    assert install(Libcuda(version, [T4]), torch=install_torch.pins(install_torch.CUDA12)["torch"])[-1] == file


def test_a_driver_that_hangs_does_not_stop_the_install(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(install_torch, "DRIVER_S", 0.01)
    has_ended = threading.Event()
    assert install(SimpleNamespace(cuDriverGetVersion=lambda answer: has_ended.wait()))[-1] == "torch.txt"
    has_ended.set()


def test_the_pins_are_for_the_cuda_that_the_installer_asks_for() -> None:
    assert install_torch.pins(install_torch.CUDA)["cuda-toolkit"].startswith("13.")
