"""However the owners come and go, no linear combination of the unmasked sums gives a constant of one owner."""

import json
from pathlib import Path

import numpy as np
import pytest
import torch

from quorate import ConfigError
from quorate.learning.linear.moments import GRAM
from quorate.learning.method import ONCE
from quorate.learning.methods.fedclip import FedClip
from quorate.learning.methods.lora import FOR_HEAD, FOR_PROBE
from quorate.orchestrator.experiment.plan import Plan
from quorate.orchestrator.experiment.plugin_list import FAMILIES
from quorate.plugin import Choice, Setting
from tests.support.embedded import run
from tests.support.four_sites import FOUR
from tests.support.hospitals import BACKBONE, Federation, Trouble
from tests.support.objectives import FOR_CLASSES
from tests.support.product import Stop, load, plan, read
from tests.support.slow_encoder import SlowToy, as_written
from tests.support.small_runs import PARAMS, events
from tests.support.sum_observer import Observer
from tests.support.toys import COLOURS, paint

NARROW = {"name": "fedclip", "params": {"preset": "narrow", "epochs": 3}}
"""A single step of Adam is only a pattern of signs, which can repeat by chance. The preset itself takes ten."""
METHODS = {name: {"name": name, "params": PARAMS.get(name, {})} for name in FOR_CLASSES}
METHODS["fedclip"]["params"] = {"epochs": 3}  # as a masked run at small sites has it
OWNERS = ("a", "b", "c", "dies", "late", "slow")
WIDE = f"{__name__}:WideToy"
READY = {"east", "north", "west"}
MOMENTS = {"logistic": [GRAM], "fedclip": [ONCE + "moments"], "lora": [FOR_HEAD + "squares", FOR_PROBE + "squares"]}


@pytest.fixture(scope="module")
def images(tmp_path_factory):
    """Each class has two images of another colour, or else some methods would have nothing to learn."""
    root = paint(tmp_path_factory.mktemp("images"), domains=OWNERS, per_class=4)
    for owner in OWNERS:
        classes = sorted((root / owner).iterdir())
        for place, folder in enumerate(classes):
            for file in sorted(folder.glob("0*.png"))[:2]:
                file.rename(classes[place - 1] / f"odd-{file.name}")
    return root


def restless(images: Path, folder: Path, method, deadline_s: float = 60):
    """Each task takes a second. One owner misses every other round, one joins late, and one leaves for good."""
    (folder / "trace.json").write_text(json.dumps({"slow-0": 1.9}))
    simulate = {
        "latency": {"name": "trace", "params": {"file": str(folder / "trace.json")}},
        "presence": {"name": "sessions", "params": {"comes": {"late-0": 1.5}, "goes": {"dies-0": 3.5}}},
    }
    rounds = {"in_flight": 6, "quorum": 3, "floor": 3, "grace_s": 0.1, "min_updates": 0, "max_staleness": 2}
    document = {
        "data": {"params": {"root": str(images)}, "partition": "by_domain"}, "method": method,
        "model": "tiny" if method["name"] == "promptfl" else BACKBONE, "secure_aggregation": True,
        "rounds": rounds | {"versions": 6, "tolerance": 0, "deadline_s": deadline_s}, "simulate": simulate,
        "use_all_labels": False, "evaluate": {"every": 0, "final": False},
    }  # fmt: skip
    return read(document, "r", {})


@pytest.mark.parametrize("name", ["narrow", *METHODS])
def test_a_method_hides_each_owner_or_refuses_masks(name, images, tmp_path, monkeypatch):
    method = METHODS.get(name, NARROW)
    if not load(FAMILIES["method"], Choice(**method)).traits.trains:
        return
    try:
        experiment = plan(restless(images, tmp_path, method)).experiment
    except ConfigError as error:
        assert "secure_aggregation can only add up" in str(error)
        return
    observer = Observer(monkeypatch)
    report = run(experiment, tmp_path).report
    members = [{owner for owner, _ in keys} for keys in observer.sums]
    if name == "logistic":  # it waits for everybody, and ends when an owner has left
        assert members == [{f"{owner}-0" for owner in OWNERS}] * report.version
        assert (report.status, report.reason) == ("finished", Stop.MEMBER_GONE.words())
    else:
        assert report.version == len(members) == 6
        assert {"dies-0", "slow-0"} <= set.union(*members) - set.intersection(*members)
        assert "late-0" in members[-1] - members[0]
    assert observer.exposed() == set()


def test_the_observer_finds_the_leak_of_repeated_means(images, tmp_path, monkeypatch):
    monkeypatch.setattr(Plan, "constants_once", False)
    monkeypatch.setattr(Setting, "constants_once", False)
    observer = Observer(monkeypatch)
    run(restless(images, tmp_path, NARROW), tmp_path)
    assert "mean" in observer.exposed()


def test_all_versions_have_the_moments_of_the_first_sum(images, tmp_path, monkeypatch):
    clients, train = [], FedClip.train
    monkeypatch.setattr(FedClip, "train", lambda self, client: clients.append(client) or train(self, client))
    outcome = run(restless(images, tmp_path, NARROW, deadline_s=0.14), tmp_path)  # the slow owner times out
    first = [client.train.x for client in clients if not client.base and client.name != "slow-0"]
    pooled = torch.nn.functional.normalize(torch.cat(first), dim=1)
    for name, expected in {"mean": pooled.mean(dim=0), "deviation": pooled.std(dim=0, correction=0)}.items():
        (downloaded,) = torch.stack([client.incoming[name] for client in clients if client.base]).unique(dim=0)
        torch.testing.assert_close(downloaded, expected)
    late = events(outcome.events, "rejected")[0]
    assert (late.client, late.facts["reason"]) == ("slow-0", "first update")


class WideToy(SlowToy):
    """Its feature is the pixels. They are more than the images of all sites, so no row is in the span of the others."""

    dim = 3 * 8 * 8

    def preprocess(self, image):
        return torch.from_numpy(np.asarray(image.resize((8, 8)), dtype=np.float32) / 255 - 0.5).permute(2, 0, 1)

    def image_tower(self):
        linear = torch.nn.utils.skip_init(torch.nn.Linear, self.dim, self.dim, bias=False)
        linear.weight.data = torch.eye(self.dim)
        return torch.nn.Sequential(torch.nn.Flatten(), linear).eval().requires_grad_(False)

    def _project(self, pixels):
        return pixels.flatten()


@pytest.fixture(scope="module")
def site_images(tmp_path_factory):
    return paint(tmp_path_factory.mktemp("sites"), domains=FOUR, per_class=10)


def run_with_late_south(images, folder, method, kind):
    """South answers no task of this kind for five minutes, or until version 2. West is a little slow."""
    model, trouble = {"backbone": WIDE, "classes": list(COLOURS)}, Trouble("south", kind, seconds=300.0)
    changes = {"model": model, "use_all_labels": method == "logistic", "evaluate": {"every": 0, "final": False}}
    rounds = {"versions": 2 if method == "logistic" else 4, "min_updates": 2}
    made = as_written(method, masks=True, rounds=rounds, **changes)

    def let_south_answer(event):
        if (event.event, event.version) == ("committed", 2):
            trouble.until = event.at

    seconds = {"west": 2.0} | ({"south": 0.0} if kind == "encode" else {})
    Federation(folder, images, [trouble], seconds=seconds, plugins=(WIDE,)).run(made, watch=let_south_answer)
    return made.rounds.floor


@pytest.mark.parametrize("kind", ["encode", "describe"])
@pytest.mark.parametrize("method", MOMENTS)
def test_constants_are_summed_once_beside_a_late_site(method, kind, site_images, tmp_path, monkeypatch):
    is_awaited = method == "logistic" or kind == "encode"
    observer = Observer(monkeypatch)
    floor = run_with_late_south(site_images, tmp_path, method, kind)
    assert {owner for owner, _ in observer.sums[0]} == (set(FOUR) if is_awaited else READY) and floor == len(READY)
    assert observer.exposed() == set()
    entry = next(dict(keys) for keys in observer.sums if "south" in dict(keys))
    bases = {owner: observer.clients[owner, task].base for owner, task in entry.items()}
    assert len([owner for owner in READY if bases.get(owner) == bases["south"]]) >= floor
    for name in MOMENTS[method]:
        assert len(observer.sums_with(name)) == 1
