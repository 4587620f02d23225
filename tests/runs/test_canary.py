"""The guarantee from outside: how far does a patient shift what the coordinator gets from a default federation?

An epsilon allows a shift of mu standard deviations over a whole run (Dong et al., arXiv 1905.02383). One canary would
need thousands of runs, so north gets many alike, and the shift is divided among them. They have a wrong label and
several images each, so they come close to the bound. The coordinator sends the same models in every run, and estimates
the noise from the runs without canaries. Nothing is read from the sites.
"""

import math
from collections import defaultdict
from dataclasses import dataclass, field
from pathlib import Path
from unittest.mock import patch

import pytest
import torch
from dp_accounting import get_sigma_gaussian
from PIL import Image

from quorate.compute.tensors import omit
from quorate.learning.method import NOISE
from quorate.learning.pipeline import read_label
from quorate.learning.privacy import noise
from quorate.plugin import State, Tensors
from tests.support.hospitals import BACKBONE, Federation
from tests.support.masked_sites import enrolment
from tests.support.product import ALL, FileBlobs, plan, read, unpack
from tests.support.toys import COLOURS, paint

CANARIES, IMAGES_EACH, REPEATS, VERSIONS = 60, 3, 3, 5
MARGIN = 1.2
"""The estimate has a relative standard error of about 3 %."""

UNSCORED = {"every": 0, "final": False}
CASES = {
    "logistic": {"method": "logistic"},
    "shared noise": {"method": "logistic", "secure_aggregation": True, "sites": ["north", "south", "east"]},
    "fedclip": {"method": "fedclip"},
}


def table(root: Path, site: str, per_class: int, canaries: int = 0) -> dict:
    """The data of a site, with a split of their own, so that every run trains on the same patients."""
    files = sorted(paint(root, domains=(site,), per_class=per_class).rglob("*.png"))
    rows = [f"{f},{f.parent.name},p{n},{'train' if n % per_class else 'test'}" for n, f in enumerate(files)]
    for number in range(canaries * IMAGES_EACH):
        image = Image.new("RGB", (8, 8), (200, 10, 240))
        image.putpixel((0, 0), (number, 0, 0))
        image.save(file := root / f"{number}.png")
        rows.append(f"{file},green,canary{number // IMAGES_EACH},train")
    (root / "images.csv").write_text("\n".join(["path,label,patient,split", *rows]))
    return {"name": "csv", "params": {"file": str(root / "images.csv"), "columns": {"group": "patient"}}}


@dataclass
class Coordinator:
    """It deletes nothing, and repeats the models of its first run. mu: what the report of the last run promises."""

    keys: dict
    models: list[State] = field(default_factory=list)
    mu: float = 0.0

    def run(self, root: Path, data: dict[str, dict]) -> list[Tensors]:
        """Return north's stored updates, each times its weight. With masks, return the sums."""
        asked = {"sites": ["north", "south"], "model": BACKBONE, "privacy": {"epsilon": 8}, "evaluate": UNSCORED}
        made, sums = read(asked | {"rounds": {"versions": VERSIONS}} | self.keys, "r", {}), list[Tensors]()
        kind = type(plan(made).method)
        merge = kind.merge

        def repeat(method, state, folded, server_lr):
            sums.append(omit(folded[ALL], NOISE))
            if len(self.models) < len(sums):
                self.models.append(merge(method, state, folded, server_lr))
            return self.models[len(sums) - 1]

        settings = {site: self._site(root, site, data[site]) for site in made.sites}
        sites = Federation(root, root, settings=settings, cache=root.with_name("cache"))
        with patch.object(FileBlobs, "delete"), patch.object(kind, "merge", repeat):
            spent = sites.run(made).report.privacy
        self.mu = 1 / get_sigma_gaussian(spent.epsilon, spent.delta)
        found = sums if made.secure_aggregation else stored_updates(sites)
        assert len(found) == spent.participations == VERSIONS
        return found

    def _site(self, root: Path, name: str, data: dict) -> dict:
        keys = {"data": data, "policy": {"protection": "noise"}, "classes": list(COLOURS)}
        return keys | (enrolment(root, name) if self.keys.get("secure_aggregation") else {})


def stored_updates(sites: Federation) -> list[Tensors]:
    tasks = [task for site, task in sites.done if (site, task.kind) == ("north", "train")]
    blobs = [(sites.root / "blobs" / task.clients[0].outputs["update"].key).read_bytes() for task in tasks]
    return [{name: read_label(blob).weight * t.double() for name, t in unpack(blob).items()} for blob in blobs]


def shift(without: list[list[Tensors]], planted: list[Tensors]) -> float:
    """How many standard deviations one run is from the mean of the others, less what chance alone would give."""
    variances, squares = defaultdict(list), defaultdict(list)
    for version, update in enumerate(planted):
        for name, tensor in update.items():
            others = torch.stack([run[version][name] for run in without])
            variances[name].append(others.var(dim=0).flatten())
            squares[name].append((tensor - others.mean(dim=0)).square().flatten())
    total = 0.0
    for name, own in squares.items():
        square, variance = torch.cat(own), torch.cat(variances[name]).mean()
        total += float((square / variance - 1 - 1 / len(without)).sum()) if square.any() else 0.0
    return math.sqrt(max(total, 0.0))


def relative_shift(root: Path, case: str) -> float:
    """The shift of one canary, divided by the accountant's figure."""
    sizes = {"north": 2, "south": 50, "east": 2}
    plain = {site: table(root / site, site, per_class) for site, per_class in sizes.items()}
    coordinator = Coordinator(CASES[case])
    without = [coordinator.run(root / str(n), plain) for n in range(REPEATS)]
    planted = coordinator.run(root / "planted", plain | {"north": table(root / "canaries", "north", 2, CANARIES)})
    return shift(without, planted) / CANARIES / coordinator.mu


@pytest.mark.parametrize("case", CASES)
def test_a_canary_shifts_the_updates_no_further_than_the_accountant_says(case: str, tmp_path: Path) -> None:
    assert relative_shift(tmp_path, case) < MARGIN


@pytest.mark.parametrize("case", CASES)
def test_that_fails_if_the_noise_is_halved(case: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    whole = noise.gaussian
    monkeypatch.setattr(noise, "gaussian", lambda length, std: whole(length, std / 2))
    assert relative_shift(tmp_path, case) > MARGIN
