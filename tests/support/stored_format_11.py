"""Opens `runs_of_0_39.tar.xz`, which commit 6aef4b13 wrote. That is format 11.

Each NAME.yaml of `FILES` was run twice: as NAME-finished, and as NAME-interrupted until version 2 of 4. A name begins
with the file's `defaults`, or with `plain` if it has none. `images` has four owners, and `copied` also has copies of
some of their images. The runs store relative paths. `exported` is the export of plain-logistic-finished, the only run
on the backbone `tiny`. `archive` has a table of `label`. expected.json has what that commit said of all these.

Each `sites/NAME` of `SITES` has the stores of a run `r` that was interrupted after version 2 of 4, the folders and
files of its three sites, and its own expected.json. Every site has approved the experiment. With masks or privacy there
is also a key holder or a spent budget, and a run `finished` of the same experiment. In `0.39`, north has refused the
experiment with seed 1. All keys were made for this sample.

Left out are lock files, cached listings, and the backbone's weights, which the package holds too.
"""

import json
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.support.hospitals import BACKBONE, Federation
from tests.support.objectives import command
from tests.support.stored_masked_runs import StoredRun, fill_queues
from tests.support.stored_samples import unpack

SAMPLE = "runs_of_0_39.tar.xz"
FILES = (
    "plain", "plain-logistic", "plain-masked", "plain-private", "0.3", "0.3-logistic", "0.4", "0.29", "0.31", "0.32",
    "0.36", "0.38", "0.39", "0.39-fedclip", "0.39-masked", "0.39-private",
)  # fmt: skip
SITES = ("plain", "plain-private", "0.3", "0.39", "0.39-masked", "0.39-private")
IMAGE = "images/south/blue/000.png"


def open_simulations(names: Iterable[str], folder: Path, monkeypatch: pytest.MonkeyPatch) -> dict[str, Any]:
    """Unpack the runs of some `FILES`, and work in their folder, which they then name. Returns expected.json."""
    runs = [f"{name}-{kind}" for name in names for kind in ("finished", "interrupted")]
    own = [place + run for place in ("runs/", ".quorate/blobs/runs/", ".quorate/state/") for run in runs]
    unpack(SAMPLE, folder, only=(*own, *(f"{name}.yaml" for name in FILES), "images", "copied", "cache", "expected"))
    monkeypatch.chdir(folder)
    monkeypatch.setenv("QUORATE_CACHE", str(folder / "cache"))
    for stored in folder.glob(".quorate/blobs/runs/*/experiment.json"):
        stored.write_text(stored.read_text().replace('"root":"', f'"root":"{folder}/'))
    return json.loads((folder / "expected.json").read_text())


def open_sites(name: str, folder: Path, monkeypatch: pytest.MonkeyPatch) -> StoredRun:
    """Unpack one of `SITES`, and work in its folder. It has north.yaml, east.yaml and south.yaml."""
    unpack(SAMPLE, folder, only=("images/", f"sites/{name}/"))
    root = folder / "sites" / name
    monkeypatch.chdir(root)
    monkeypatch.setenv("QUORATE_BLOBS", f"file:{root / 'blobs'}")
    monkeypatch.setenv("QUORATE_STATE", f"file:{root / 'state'}")
    values = json.loads((root / "values.json").read_text())
    settings = {site: _settings(root / f"{site}.yaml") for site in values["sites"]}
    sites = Federation(root, folder / "images", seconds=dict.fromkeys(settings, 0.0), settings=settings)
    fill_queues(sites)
    return StoredRun(sites, values, json.loads((root / "expected.json").read_text()))


def assert_answers(model: str, expected: dict[str, float], image: str = IMAGE) -> None:
    """Every model is sure of the image, so only the tiny probabilities tell the models apart."""
    (answer,) = json.loads(command("predict", model, image, "--json", "--plugin", BACKBONE))["images"]
    assert {rank["class"]: rank["probability"] for rank in answer["top"]} == pytest.approx(expected, rel=0.01, abs=0)


def assert_says(found, then, path="report"):
    """Every value of then is still there. Later releases may add keys, and reword warnings."""
    if isinstance(then, dict):
        for key in then.keys() - {"warnings"}:
            assert_says(found[key], then[key], f"{path}.{key}")
    elif isinstance(then, list):
        assert len(found) == len(then), path
        for number, pair in enumerate(zip(found, then, strict=True)):
            assert_says(*pair, f"{path}.{number}")
    else:
        assert found == (pytest.approx(then, abs=1e-6) if isinstance(then, float) else then), path


def spent(line):
    return [line["run"], line["experiment"], line["charged"], line["sent"].get("update"), line["sent"].get("refusal")]


def fail_if_paused(event):
    """The run would wait for a week."""
    assert event.event != "paused", event.facts


def _settings(file: Path) -> dict[str, Any]:
    return {key: value for key, value in yaml.safe_load(file.read_text()).items() if key in ("policy", "key_holder")}
