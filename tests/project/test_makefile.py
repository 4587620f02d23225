"""What the targets of the Makefile would install. test_install_torch.py runs them."""

import os
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]


def commands(venv: Path, *words: str) -> str:
    dry_run = ["make", "--dry-run", f"VENV={venv}", "PYTHON=unused", *words]
    return subprocess.check_output(dry_run, cwd=ROOT, env={"PATH": os.environ["PATH"]}, text=True)


def test_help_lists_each_target_in_a_group(tmp_path: Path) -> None:
    said = subprocess.check_output(
        ["make", "-s", f"VENV={tmp_path}"], cwd=ROOT, env={"PATH": os.environ["PATH"]}, text=True
    )
    groups = dict(group.split("\n", 1) for group in said.strip().split("\n\n"))
    assert "make demo " in groups["Install and try"] and "make test " in groups["Check and test"]
    assert not [title for title in groups if "make" in title]


@pytest.mark.parametrize("target", ["demo", "servers", "check", "test", "test-slow", "test-stack", "test-faults"])
def test_only_developers_get_their_tools(target: str, tmp_path: Path) -> None:
    said = commands(tmp_path, target)
    assert 'install_torch.py "auto"' in said
    assert ("-r requirements/dev.txt" in said) == (target not in ("demo", "servers"))


@pytest.mark.parametrize(
    ("words", "choice"),
    [
        ("install-cpu", "cpu"),
        ("install-cuda TORCH_INDEX=file:cpu", "cuda"),
        ("demo TORCH_BUILD=cuda", "cuda"),
        ("install TORCH_BUILD=cuda12", "cuda12"),
        ("demo TORCH_INDEX=file:cpu", "file:cpu"),
    ],
)
def test_a_new_choice_of_torch_changes_a_finished_install(tmp_path: Path, words: str, choice: str) -> None:
    (tmp_path / ".installed").touch()
    assert f'install_torch.py "{choice}"' in commands(tmp_path, *words.split())
    (tmp_path / ".torch-build").write_text(f"{choice}\n")
    assert "install_torch.py" not in commands(tmp_path, *words.split()) + commands(tmp_path, "demo")


def test_the_choice_of_torch_is_remembered(tmp_path: Path) -> None:
    (tmp_path / ".torch-build").write_text("file:cpu\n")
    assert 'install_torch.py "file:cpu"' in commands(tmp_path, "demo")


def test_make_install_removes_the_old_import_hook_first(tmp_path: Path) -> None:
    hook = tmp_path / "lib/python3.11/site-packages/quorate_old_paths.pth"
    hook.parent.mkdir(parents=True)
    hook.touch()
    first = next(line for line in commands(tmp_path, "install").splitlines() if not line.startswith("#"))
    subprocess.run(first, shell=True, check=True)
    assert not hook.exists()


def test_make_servers_answers_even_if_nothing_is_missing(tmp_path: Path) -> None:
    assert commands(tmp_path, "servers").splitlines()[-1] == 'echo "a broker and an S3 server are installed"'
