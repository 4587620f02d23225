"""A masked sum of parts with few possible values shows the parts. A site at the level `masks` refuses it."""

import itertools
from fractions import Fraction
from pathlib import Path

import pytest
import torch

import quorate
from quorate.data.splitting.owners import Owner
from quorate.data.train_test_split import predefined
from quorate.infra.formats.yaml_files import Document
from quorate.learning.linear.frozen_probe import Moments
from quorate.learning.methods.lora import FOR_HEAD
from quorate.orchestrator.experiment import loader
from quorate.plugin import ListedImage, build_images
from quorate.protection.kinds.masks import ExactSums
from quorate.protection.steps.wide import WideScale
from quorate.schemas.experiment import SiteData
from quorate.workers.governance import masks
from tests.support.masked_sites import MASKS
from tests.support.objectives import command

SITES = ["north", "south", "west"]
MASKED = {"name": "r", "model": "tiny", "secure_aggregation": True}
ONCE = {"epochs": 1}
GATE = {"preset": "default"}
WEIGHTED = {"secure_aggregation": {"running_sum": True}}
STANDARDISED = {"model": {"backbone": "tiny", "standardise": True}}
EQUAL = {"secure_aggregation": {"running_sum": False}}


def method(name, **params):
    return {"method": {"name": name, "params": params}}


def plan_of(changes):
    document = MASKED | {"sites": SITES} | changes
    return loader.plan(loader.parse_experiment(Document(document, "the test"), Path.cwd()))


def refusals(changes, images=7):
    """Why a site at the level `masks` with so many training images refuses this run."""
    plan = plan_of(changes)
    owner = Owner("north", build_images([ListedImage("all", "cat", Path("0.png"))]), predefined(["train"] * images))
    sums = masks.MaskedSums(SiteData(data={"params": {}}, private=Path("no-such-folder"), policy=MASKS))
    of_method = sums.of_method(plan.experiment, plan.method, [owner])
    return " ".join(map(str, [*masks.of_experiment(plan.experiment, is_enrolled=True), *of_method]))


@pytest.mark.parametrize(
    ("changes", "images", "refuses"),
    [
        (method("fedclip", **GATE, **ONCE), 7, True),
        (method("fedclip", **GATE, epochs=2), 7, True),
        (method("fedclip", **GATE, epochs=3), 7, False),
        (method("fedclip", **GATE, **ONCE, weight="uniform"), 7, False),
        (method("fedclip", **GATE, **ONCE) | EQUAL, 7, False),
        (method("fedclip", **GATE, **ONCE), 64, True),
        (method("fedclip", **GATE, **ONCE), 65, False),
        (method("fedclip", preset="narrow", **ONCE), 7, True),
        (method("lora"), 16, True),
        (method("lora"), 17, False),
        (method("lora", epochs=3), 7, False),
        (method("promptfl", **ONCE), 7, True),
        (method("tripleplay", **ONCE) | WEIGHTED, 7, True),
        (method("fedavg", optimiser="adamw", **ONCE) | WEIGHTED, 7, True),
        (method("fedavg", **ONCE) | WEIGHTED, 7, False),
        (method("fedavg", adapter="gate", **ONCE) | WEIGHTED, 7, True),
        (method("fedavg", adapter="gate", **ONCE) | WEIGHTED | STANDARDISED, 7, False),
        (method("logistic"), 7, False),
    ],
)
def test_a_site_refuses_few_steps_of_adam_in_a_weighted_sum(changes, images, refuses):
    assert ("epochs: 3" in refusals(changes, images)) == refuses


@pytest.mark.parametrize(
    "changes",
    [
        method("fedclip", **GATE),
        method("fedclip", preset="narrow"),
        method("promptfl"),
        method("tripleplay"),
        method("fedavg", adapter="gate"),
    ],
)
def test_the_default_steps_suit_the_smallest_site(changes):
    assert not refusals(changes, images=5)


@pytest.mark.parametrize(
    ("changes", "refuses"),
    [(method("lora") | EQUAL, True), (method("lora"), False), (method("fedclip") | EQUAL, False)],
)
def test_a_site_refuses_only_class_shares_with_equal_weights(changes, refuses):
    assert ("running_sum: true" in refusals(changes, images=100)) == refuses


@pytest.fixture(scope="module")
def simulation(tmp_path_factory):
    """A masked version of three small owners with different sizes."""
    root = tmp_path_factory.mktemp("shapes") / "images"
    command("data", "shapes", str(root), "--per-class", "4")
    for pattern in ("painting/*/*.png", "photo/*/0003.png", "sketch/*/000[23].png"):
        for file in root.glob(pattern):
            file.unlink()
    data = {"params": {"root": str(root)}, "partition": "by_domain"}
    return MASKED | {"data": data, "rounds": {"versions": 1}, "evaluate": {"alone": False, "every": 0}}


@pytest.fixture
def updates(tmp_path, monkeypatch):
    """Collects each owner's weight and update before they are masked."""
    monkeypatch.chdir(tmp_path)
    collected, protect = [], ExactSums.protect

    def collect(sums, job, outgoing):
        share = sums.share(job, outgoing)
        collected.append((share.factor if share else 1.0, outgoing.update.tensors))
        return protect(sums, job, outgoing)

    monkeypatch.setattr(ExactSums, "protect", collect)
    return collected


def share_of_signs_read(updates):
    """How many of the owners' signs follow from the weighted sum and the length of a step."""
    weights = torch.tensor([weight for weight, _ in updates]).double()
    steps = torch.stack([tensors["gate.weight"].flatten().double() for _, tensors in updates], dim=1)
    choices = torch.tensor(list(itertools.product((-1.0, 1.0), repeat=len(updates)))).double()
    distances = (steps @ weights)[:, None] - steps.abs().median() * choices @ weights
    return float((choices[distances.abs().argmin(dim=1)] == steps.sign()).double().mean())


@pytest.mark.parametrize("cure", [{}, {"epochs": 3}, {"weight": "uniform"}])
def test_a_site_refuses_while_a_sum_gives_the_signs_of_each_update(simulation, updates, cure):
    asked = method("fedclip", **GATE, batch=256, **ONCE | cure)
    quorate.run(simulation | asked, verbose=False)
    assert (share_of_signs_read(updates) > 0.9) == bool(refusals(asked)) == (not cure)


def test_class_shares_with_equal_weights_keep_their_denominators(simulation, updates, monkeypatch):
    sums, total = [], WideScale.total

    def unmask(*arguments):
        sums.append(total(*arguments))
        return sums[-1]

    monkeypatch.setattr(WideScale, "total", unmask)
    quorate.run(simulation | method("lora") | EQUAL, verbose=False)
    shares = [Fraction(float(Moments.of(FOR_HEAD, tensors).shares[0])).limit_denominator(999) for _, tensors in updates]
    assert Fraction(float(Moments.of(FOR_HEAD, sums[0]).shares[0])).limit_denominator(99_999) == sum(shares)
