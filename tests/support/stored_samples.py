"""Opens and checks a sample of `tests/releases` that was made on the shapes with the backbone `tiny`.

It has the runs `finished` and `interrupted`, the export of the first, boat.png, and in expected.json what its release
said of them. Left out are the drawn images, lock files, and the backbone's weights, which the package holds too.
"""

import functools
import json
import tarfile
from pathlib import Path

import pytest
from safetensors.torch import load_file, save_file

import quorate
from quorate.data.datasets.shapes import Shapes
from quorate.models._bundled import WEIGHTS
from tests.support.objectives import command
from tests.support.sources import ROOT

DRAWN = ((0, 3), (0, 5), (77, 3))
"""The `seed` and `per_class` of each set of `shapes` that a sample has."""


def unpack(name, folder, only=("",)):
    """Unpack the files of a sample whose names begin with one of `only`."""
    with tarfile.open(ROOT / "tests/releases" / name) as sample:
        sample.extractall(folder, (member for member in sample if member.name.startswith(only)))


def restore_drawings(cache):
    """Give a sample's cache its images of `shapes`. Today's Pillow would write other bytes for the same pixels."""
    for seed, per_class in DRAWN:
        folder = Shapes(Shapes.Params(per_class=per_class, seed=seed)).folder(cache)
        for name, content in _drawings().items():
            if name.is_relative_to(str(seed)) and int(name.stem) < per_class:
                file = folder / name.relative_to(str(seed))
                file.parent.mkdir(parents=True, exist_ok=True)
                file.write_bytes(content)


@functools.cache
def _drawings():
    with tarfile.open(ROOT / "tests/releases/drawings.txz") as sample:
        return {Path(member.name): sample.extractfile(member).read() for member in sample}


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


def assert_ends_without_encoding(expected, *arguments):
    """Continue the interrupted run with these arguments of `quorate run`."""
    report = json.loads(command("run", *arguments, "--json"))
    assert (report["status"], report["ledger"], report["encodes"]) == ("finished", expected["ledger"], 0)
    assert quorate.load("interrupted").accuracy == pytest.approx(expected["resumed"], abs=0.05)
    assert "none missing" in command("audit", "interrupted")
