"""The wheel: one package, what it needs at run time, and nothing else."""

import json
import os
import shutil
import subprocess
import sys
import zipfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from hatchling.builders.wheel import WheelBuilder

from quorate.orchestrator.experiment import shipped
from tests.support.sources import product_files

ROOT = Path(__file__).parents[2]
PACKAGES = ("orchestrator", "workers", "schemas", "infra")


def checkout_without_links(folder: Path) -> Path:
    """A copy in which each link is a text file, as git writes it on Windows."""
    for name in (*PACKAGES, "experiments", "quorate", "docs"):
        shutil.copytree(ROOT / name, folder / name, symlinks=True)
    for name in ("pyproject.toml", "README.md", "LICENSE", ".gitignore"):
        shutil.copy(ROOT / name, folder)
    for link in filter(Path.is_symlink, (folder / "quorate").iterdir()):
        link.unlink()
        link.write_text(f"../{link.name}")
    return folder


@pytest.fixture(scope="module")
def wheel(tmp_path_factory: pytest.TempPathFactory) -> Iterator[zipfile.ZipFile]:
    out = tmp_path_factory.mktemp("wheel")
    source = checkout_without_links(out / "source")
    quiet = {**os.environ, "PIP_NO_INDEX": "1"}
    build = [sys.executable, "-m", "build", "--no-isolation", "--outdir", str(out), str(source)]
    # As for a user, the wheel is made from the source archive.
    ran = subprocess.run(build, cwd=out, env=quiet, capture_output=True, text=True, check=False)
    assert ran.returncode == 0, ran.stdout + ran.stderr
    (made,) = out.glob("*.whl")
    with zipfile.ZipFile(made) as archive:
        yield archive


def test_the_wheel_takes_one_name_and_has_no_hook_for_other_programs(wheel: zipfile.ZipFile) -> None:
    top = {name.partition("/")[0] for name in wheel.namelist()}
    (metadata,) = top - {"quorate"}
    assert metadata.startswith("quorate_clip-") and metadata.endswith(".dist-info")


def test_every_module_is_inside_and_nothing_that_is_not_ours(wheel: zipfile.ZipFile) -> None:
    ours = {file.relative_to(ROOT).as_posix() for file in product_files().values()}
    inside = {name for name in wheel.namelist() if name.endswith(".py")}
    assert inside == ours
    assert len(ours) > 800


def test_type_checkers_are_told_that_the_package_is_typed(wheel: zipfile.ZipFile) -> None:
    names = {"quorate/py.typed", *(f"quorate/{package}/py.typed" for package in PACKAGES)}
    assert names <= set(wheel.namelist())


def test_the_bundled_model_is_inside_byte_for_byte(wheel: zipfile.ZipFile) -> None:
    folder = ROOT / "quorate" / "models" / "weights"
    for name in ("tiny.safetensors", "tiny.json", "small.safetensors", "small.json", "small.words.bz2", "CREDITS.md"):
        assert wheel.read(f"quorate/models/weights/{name}") == (folder / name).read_bytes()
    json.loads(wheel.read("quorate/models/weights/tiny.json"))


def test_every_experiment_is_inside(wheel: zipfile.ZipFile) -> None:
    assert set(shipped.shipped_files().values()) == set(ROOT.resolve().glob("experiments/*.yaml"))
    for file in shipped.shipped_files().values():
        assert wheel.read(f"quorate/experiments/{file.name}") == file.read_bytes()


def test_images_tests_and_docs_stay_outside(wheel: zipfile.ZipFile) -> None:
    assert (ROOT / "infra" / "deploy" / "Dockerfile").exists()  # so there is something to leave out
    outside = ("quorate/infra/deploy/", "tests/", "experiments/", "scripts/", "benchmarks/", "docs/")
    assert [name for name in wheel.namelist() if name.startswith(outside)] == []
    assert [name for name in wheel.namelist() if "__pycache__" in name] == []


def test_the_command_is_declared(wheel: zipfile.ZipFile) -> None:
    (entry,) = (name for name in wheel.namelist() if name.endswith("entry_points.txt"))
    assert "quorate = quorate.cli.app:main" in wheel.read(entry).decode()


def test_the_bundled_weights_and_pictures_stay_small(wheel: zipfile.ZipFile) -> None:
    # The two CLIPs take 10.7 MB, because they barely compress, and the pictures 1.3. The code has no limit.
    endings = (".safetensors", ".bz2", ".xz", ".png", ".jpg")
    bundled = [file for file in wheel.infolist() if file.filename.endswith(endings)]
    assert 0 < sum(file.compress_size for file in bundled) < 12_500_000


PROJECT = """
import gc, site, sys
gc.disable()  # collections would slow the imports down
site.addsitedir(sys.argv[1])  # reads .pth files, as for an environment
import schemas, infra
from quorate.orchestrator.experiment import shipped
from quorate.cli import app
assert (schemas.OWNER, infra.OWNER) == ("me", "me")
assert app.__file__.startswith(sys.argv[1])
"""

NEW_USER = """
import pathlib, shutil, sys, quorate
from click.testing import CliRunner
from quorate.cli.app import quorate as command
assert quorate.__file__.startswith(sys.argv[1])

def typed(line):
    done = CliRunner().invoke(command, line, catch_exceptions=False)
    assert done.exit_code == 0, done.output
    return done.stdout

assert sys.argv[1] in typed("list examples")
typed("data shapes images --per-class 5")
for folder in pathlib.Path("images").glob("*/[d-z]*"):  # three classes are enough
    shutil.rmtree(folder)
typed("init images")
assert "ready to run" in typed("check images.yaml --set model=small")
assert "quorate serve images" in typed("run images.yaml --set model=small --set rounds.versions=2")
typed("report images --html")
file, label, *_ = typed("predict images images/photo/boat").split()

result = quorate.run(quorate.init("images"), model="small", rounds={"versions": 2})
assert result.history == quorate.load("images").history
assert result.predict(file) == [label]
result.export("exported")
"""


def test_commands_and_python_give_the_same_result_from_the_wheel_beside_packages_of_the_same_names(
    wheel: zipfile.ZipFile, tmp_path: Path
) -> None:
    wheel.extractall(tmp_path / "site")
    for name in ("schemas", "infra"):
        (tmp_path / name).mkdir()
        (tmp_path / name / "__init__.py").write_text("OWNER = 'me'")
    (tmp_path / "main.py").write_text(PROJECT + NEW_USER)  # one process, because each would import torch
    # The wheel comes before this checkout, which the environment has too.
    env = {**os.environ, "PYTHONPATH": str(tmp_path / "site"), "QUORATE_CACHE": str(tmp_path / "cache")}
    subprocess.run([sys.executable, "main.py", str(tmp_path / "site")], cwd=tmp_path, env=env, check=True)
    assert (tmp_path / "images.html").exists() and (tmp_path / "exported/load.py").exists()


BESIDE_AN_EDITABLE_INSTALL = """
import importlib.resources, importlib.util, os, site, sys
site.addsitedir("site")
import quorate.schemas
assert os.path.samefile(quorate.schemas.__path__[0], os.path.join(sys.argv[1], "schemas"))
assert importlib.resources.files("schemas").joinpath("order.json").read_text() == "mine"
assert not any(map(importlib.util.find_spec, ["infra", "workers", "orchestrator", "benchmarks", "scripts", "tests"]))
"""


def test_an_editable_install_takes_one_name_too_and_hides_no_folder_of_a_project(tmp_path: Path) -> None:
    (built,) = WheelBuilder(str(ROOT)).build(directory=str(tmp_path), versions=["editable"])
    shutil.unpack_archive(built, tmp_path / "site", "zip")
    (tmp_path / "schemas").mkdir()
    (tmp_path / "schemas" / "order.json").write_text("mine")
    (tmp_path / "main.py").write_text(BESIDE_AN_EDITABLE_INSTALL)
    subprocess.run([sys.executable, "-E", "-S", "main.py", ROOT], cwd=tmp_path, check=True)


@pytest.mark.parametrize(("file", "pattern"), [(".gitignore", "*.yaml.old*"), (".dockerignore", "**/*.yaml.old*")])
def test_the_old_copies_of_replaced_files_are_ignored_because_they_can_hold_tokens(file: str, pattern: str) -> None:
    assert pattern in (ROOT / file).read_text().splitlines()
