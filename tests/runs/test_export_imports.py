"""The modules of an export clash neither with those of a program, nor with those of a second export."""

import importlib
import pickle
import runpy
import shutil
import sys
from pathlib import Path

import pytest

import quorate
from quorate.use.export import _self_check
from tests.support.scenes import draw_scenes, scenes_experiment

OWN = ("encoder", "decoding", "towers")


@pytest.fixture(scope="module")
def project(tmp_path_factory):
    """A folder with two exports, whose decoders differ, and a folder `lib` with modules of the same names."""
    folder = tmp_path_factory.mktemp("project")
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(folder)
        patch.setenv("QUORATE_CACHE", str(folder / "cache"))
        quorate.run(scenes_experiment(draw_scenes(folder), "captions", "fedavg", 1)).export("one")
    decoder = shutil.copytree(folder / "one", folder / "two") / "decoding/__init__.py"
    decoder.write_text(decoder.read_text().replace("\nMIN_SIDE = 0\n", "\nMIN_SIDE = 99\n"))
    (folder / "lib").mkdir()
    for name in OWN:
        (folder / f"lib/{name}.py").write_text("OWNER = 'me'")
    return folder


@pytest.fixture(autouse=True)
def program(project, monkeypatch):
    """Each test is a new program in that folder."""
    monkeypatch.chdir(project)
    monkeypatch.syspath_prepend(project)
    monkeypatch.setattr(sys, "meta_path", [f for f in sys.meta_path if type(f).__name__ != "ShortNames"])
    with _self_check._as_a_program("the test", ["load.py", "0.png"]):
        yield
    for name in [name for name in sys.modules if name.partition(".")[0] in ("one", "two")]:
        del sys.modules[name]


def imported(export):
    return vars(importlib.import_module(f"{export}.vectors"))


def by_path(export):
    return runpy.run_path(f"{export}/vectors.py")


def owners():
    sys.path.append(str(Path("lib").absolute()))
    return [importlib.import_module(name).OWNER for name in OWN]


@pytest.mark.parametrize("load", [imported, by_path])
@pytest.mark.parametrize("is_program_first", [True, False])
def test_a_program_keeps_its_modules_in_either_order(load, is_program_first):
    if is_program_first:
        owners()
    path = sys.path[:]
    vectors = load("one")
    assert sys.path == path
    assert owners() == ["me"] * len(OWN)
    assert vectors["embed_images"](["0.png"]).shape == vectors["embed_texts"](["a boat"]).shape


def test_load_py_runs_inside_a_program_with_such_modules():
    owners()
    sys.argv += ["--text", "a boat", "--text", "a tree"]
    assert sum(runpy.run_path("one/load.py")["probabilities"]) == pytest.approx(1)
    assert owners() == ["me"] * len(OWN)


@pytest.mark.parametrize("load", [imported, by_path])
def test_each_of_two_exports_has_its_own_decoder(load):
    decoders = [load(export)["decode"] for export in ("one", "two")]
    assert [decode.__globals__["MIN_SIDE"] for decode in decoders] == [0, 99]
    assert pickle.loads(pickle.dumps(decoders)) == decoders


def test_a_program_for_an_earlier_export_finds_the_modules_by_their_short_names(project):
    imported("one")
    for name in ("encoder", "decoding.image_transform"):
        assert Path(importlib.import_module(name).__file__).is_relative_to(project.resolve() / "one")


def test_a_program_may_put_the_export_on_its_path(project):
    sys.path.insert(0, str(project / "one"))
    vectors = runpy.run_module("vectors")
    assert len(vectors["embed_images"](["0.png"])) == 1
