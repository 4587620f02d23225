"""The masked runs that releases 0.37.0 and 0.38.0 stored in `runs_of_0_37.tar.xz` and `runs_of_0_38.tar.xz`.

Each has a folder `masked/NAME` with the stores, the key holder and the sites' private folders, and is called `r` there.
They share the images in `masked/images`. Of the four sites of 0.37.0, only south has green ones, and it is also the
late or slow site. Each of the three sites of 0.38.0 has one green image. Left out are the sites' cache and lock files.
"""

import json
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from quorate.api.functions import read
from quorate.orchestrator.storage.run_folder import Outcome
from quorate.schemas.experiment import Experiment
from quorate.schemas.messages import Task
from quorate.schemas.migrations.messages import without
from tests.support.hospitals import Federation
from tests.support.stored_samples import unpack

RUNS = {
    "logistic-all-sites": "has 48-bit sums of all four sites",
    "logistic-slow-site": "has a later sum without south",
    "logistic-early": "has trained on secret halves while south encodes",
    "fedclip-early": "has trained on secret halves while south encodes",
    "logistic-early-0": "has updates from secret halves, but no sum yet",
    "fedclip-early-0": "has updates from secret halves, but no sum yet",
    "fedclip-anew": "has started anew with south, and lacks the second sum of constants",
    "fedclip-anew-finished": "has started anew with south, and is the only finished one",
    "fedavg-short-task": "has an opening round, and a short task of south",
}

RUNS_OF_0_38 = {
    "logistic-rare-class": "has folds that isolate the green images, and a record of the members of its sums",
    "logistic-rare-class-finished": "is the same, but has made all its three versions",
}


@dataclass(frozen=True)
class StoredRun:
    """An unpacked run.

    sites: all are ready and fast, unless you set their `troubles` or `seconds`. Their `queues` are as at the stop.
    values: the keys of the experiment that started the run.
    expected: what its release said of the stored run, and under `resumed` of its end.
    """

    sites: Federation
    values: dict[str, Any]
    expected: dict[str, Any]

    @property
    def experiment(self) -> Experiment:
        return read(self.values, "r", {})

    def resume(self, **options: Any) -> Outcome:
        """Continue the run to its end, and audit it. options: of `Federation.run`."""
        return self.sites.run(self.experiment, **options)


def open_masked_run(name: str, folder: Path, monkeypatch: pytest.MonkeyPatch) -> StoredRun:
    """Unpack one of these runs, and work in its folder, so that commands find it as `r`."""
    sample = "runs_of_0_38.tar.xz" if name in RUNS_OF_0_38 else "runs_of_0_37.tar.xz"
    unpack(sample, folder, only=("masked/images/", f"masked/{name}/"))
    root = folder / "masked" / name
    monkeypatch.chdir(root)
    monkeypatch.setenv("QUORATE_BLOBS", f"file:{root / 'blobs'}")
    monkeypatch.setenv("QUORATE_STATE", f"file:{root / 'state'}")
    values = json.loads((root / "values.json").read_text())
    expected = json.loads((root / "expected.json").read_text())
    online = dict.fromkeys(values["sites"], 0.0)
    sites = Federation(root, folder / "masked/images", seconds=online, plugins=(values["model"]["backbone"],))
    fill_queues(sites)
    return StoredRun(sites, values, expected)


def fill_queues(sites: Federation) -> None:
    """Give the sites the tasks that a broker would have kept. In their grants, $ROOT stands for the run's folder."""
    for site, text, expires in json.loads((sites.root / "queues.json").read_text()):
        task = json.loads(text.replace("$ROOT", str(sites.root)))
        task["protection"] = without(task.get("protection"), "bits", "packing")  # a worker refuses it unread
        sites.queues[site].append((Task.model_validate(task), expires))
