"""Opens and checks a sample of `tests/releases` that was made on the shapes with the backbone `tiny`.

It has the runs `finished` and `interrupted`, the export of the first, boat.png, and in expected.json what its release
said of them. Left out are the drawn images, lock files, and the backbone's weights, which the package holds too.
"""

import functools
import json
import os
import tarfile
from pathlib import Path

import pytest
from safetensors.torch import load_file, save_file

import quorate
from quorate.data.datasets.shapes import Shapes
from quorate.models._bundled import WEIGHTS
from quorate.orchestrator.launching.launcher import launch
from tests.support.objectives import command
from tests.support.sources import ROOT

DRAWN = ((0, 3), (0, 5), (77, 3))
"""The `seed` and `per_class` of each set of `shapes` that a sample has."""


def unpack(name, folder, only=("",)):
    """Unpack the files of a sample whose names begin with one of `only`."""
    for member, content in members(name):
        if member.name.startswith(only):
            path = os.path.join(folder, member.name)
            os.makedirs(path if member.isdir() else os.path.dirname(path), exist_ok=True)
            if not member.isdir():
                with open(path, "wb") as file:
                    file.write(content)
                os.chmod(path, member.mode)
                os.utime(path, (member.mtime, member.mtime))


@functools.cache
def members(name):
    """The files of a sample with their contents, and its folders. Reading it takes longer than most of its tests."""
    with tarfile.open(ROOT / "tests/releases" / name) as sample:
        return [(member, None if member.isdir() else sample.extractfile(member).read()) for member in sample]


def restore_drawings(cache):
    """Give a sample's cache its images of `shapes`. Today's Pillow would write other bytes for the same pixels."""
    for seed, per_class in DRAWN:
        folder = Shapes(Shapes.Params(per_class=per_class, seed=seed)).folder(cache)
        for member, content in members("drawings.txz"):
            of_seed, domain, thing, name = member.name.split("/")
            if int(of_seed) == seed and int(name.removesuffix(".png")) < per_class:
                os.makedirs(f"{folder}/{domain}/{thing}", exist_ok=True)
                with open(f"{folder}/{domain}/{thing}/{name}", "wb") as file:
                    file.write(content)


def open_sample(name, folder, monkeypatch):
    """Unpack a sample, and work in its folder with its cache. Returns expected.json."""
    unpack(name, folder)
    restore_drawings(folder / "cache")
    monkeypatch.chdir(folder)
    monkeypatch.setenv("QUORATE_CACHE", str(folder / "cache"))
    weights = {key: t.float() for key, t in load_file(WEIGHTS / "tiny.safetensors").items()}
    save_file(weights, "exported/backbone/open_clip_model.safetensors")
    return json.loads(Path("expected.json").read_text())


def assert_runs_say_what_they_did(expected):
    assert quorate.load("finished").accuracy == expected["accuracy"]
    listed = {run["run"]: (run["status"], run["version"]) for run in json.loads(command("runs", "--json"))}
    assert listed == {"finished": ("finished", 3), "interrupted": ("unfinished", 2)}
    assert "none missing" in command("audit", "finished")


def assert_answers(model, expected_top):
    (image,) = json.loads(command("predict", model, "boat.png", "--json"))["images"]
    found, then = ({top["class"]: top["probability"] for top in ranks} for ranks in (image["top"], expected_top))
    assert found == pytest.approx(then, abs=1e-3)


def resume_until(run, version):
    """Continue a run by its name alone, and interrupt it at this version. Its file can then take it to its end."""

    def interrupt(progress):
        if progress.version == version:
            raise TimeoutError

    with pytest.raises(TimeoutError):
        launch(None, name=None, resume=run, quiet=True, callback=interrupt)


def assert_ends_without_encoding(expected, *arguments):
    """Continue the interrupted run with these arguments of `quorate run`."""
    report = json.loads(command("run", *arguments, "--json"))
    assert (report["status"], report["ledger"], report["encodes"]) == ("finished", expected["ledger"], 0)
    assert quorate.load("interrupted").accuracy == pytest.approx(expected["resumed"], abs=0.05)
    assert "none missing" in command("audit", "interrupted")
