"""What the targets of the Makefile would install."""

import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]


def commands(venv: Path, *words: str) -> str:
    dry_run = ["make", "--dry-run", f"VENV={venv}", "TORCH_INDEX=", *words]
    return subprocess.check_output(dry_run, cwd=ROOT, text=True)


@pytest.mark.parametrize("target", ["demo", "servers", "check", "test", "test-slow", "test-stack", "test-faults"])
def test_only_developers_get_their_tools(target: str, tmp_path: Path) -> None:
    said = commands(tmp_path, target)
    assert "-r requirements/torch.txt" in said
    assert ("-r requirements/dev.txt" in said) == (target not in ("demo", "servers"))


def test_another_index_gives_torch_without_the_gpu_libraries(tmp_path: Path) -> None:
    said = commands(tmp_path, "demo", "TORCH_INDEX=file:cpu")
    assert '--index-url "file:cpu" torch==' in said and "requirements/torch.txt" not in said


def test_the_install_for_a_cpu_needs_no_argument_and_is_remembered(tmp_path: Path) -> None:
    said = commands(tmp_path, "install-cpu")
    assert '/whl/cpu" torch==' in said and "requirements/torch.txt" not in said
    assert f">{tmp_path}/.torch-index" in said
    (tmp_path / ".torch-index").write_text("file:cpu\n")
    later = subprocess.check_output(["make", "--dry-run", f"VENV={tmp_path}", "demo"], cwd=ROOT, text=True)
    assert '--index-url "file:cpu" torch==' in later and "requirements/torch.txt" not in later
