"""A masked sum of parts with few possible values shows the parts. The run and `check` warn of that."""

import itertools
from fractions import Fraction
from pathlib import Path

import pytest
import torch
import yaml

import quorate
from quorate.infra.formats.yaml_files import Document
from quorate.learning.linear.frozen_probe import Moments
from quorate.learning.methods.lora import FOR_HEAD
from quorate.learning.privacy.wide import WideScale
from quorate.orchestrator.experiment import loader, vote_rules
from quorate.orchestrator.experiment.privacy_rules import privacy_warnings
from quorate.orchestrator.experiment.vote_rules import Voter
from quorate.workers.privacy.protected_update import Protect
from tests.support.objectives import command

SMALL = {"north": 7, "south": 11, "west": 13}
MASKED = {"name": "r", "model": "tiny", "secure_aggregation": True}
GATE = {"preset": "default"}
WEIGHTED = {"secure_aggregation": {"running_sum": True}}
STANDARDISED = {"model": {"backbone": "tiny", "standardise": True}}
EQUAL = {"secure_aggregation": {"running_sum": False}}


def method(name, **params):
    return {"method": {"name": name, "params": params}}


def plan_of(changes):
    document = MASKED | {"sites": list(SMALL)} | changes
    return loader.plan(loader.parse_experiment(Document(document, "the test"), Path.cwd()))


def voters(sizes):
    return [Voter(images, ("cat", "dog"), name=name) for name, images in sizes.items()]


@pytest.mark.parametrize(
    ("changes", "sizes", "warns"),
    [
        (method("fedclip", **GATE), SMALL, True),
        (method("fedclip", **GATE, epochs=2), SMALL, True),
        (method("fedclip", **GATE, epochs=3), SMALL, False),
        (method("fedclip", **GATE, weight="uniform"), SMALL, False),
        (method("fedclip", **GATE) | EQUAL, SMALL, False),
        (method("fedclip", **GATE) | {"secure_aggregation": None}, SMALL, False),
        (method("fedclip", **GATE), dict.fromkeys(SMALL, 9), False),
        (method("fedclip", **GATE), SMALL | {"west": 65}, False),
        (method("fedclip", **GATE), SMALL | {"large": 500}, True),
        (method("fedclip", preset="narrow"), SMALL, False),
        (method("fedclip", preset="narrow", epochs=1), SMALL, True),
        (method("lora"), SMALL, True),
        (method("lora", epochs=3), SMALL, False),
        (method("promptfl"), SMALL, True),
        (method("tripleplay") | WEIGHTED, SMALL, True),
        (method("fedavg", optimiser="adamw") | WEIGHTED, SMALL, True),
        (method("fedavg") | WEIGHTED, SMALL, False),
        (method("fedavg", adapter="gate") | WEIGHTED, SMALL, True),
        (method("fedavg", adapter="gate") | WEIGHTED | STANDARDISED, SMALL, False),
        (method("logistic"), SMALL, False),
    ],
)
def test_a_warning_names_the_owners_whose_few_steps_of_adam_can_fill_a_weighted_sum(changes, sizes, warns):
    plan = plan_of(changes)
    warnings = list(vote_rules.warnings(plan, voters(sizes)))
    assert len(warnings) == warns
    for warning in warnings:
        assert all(name in warning for name in SMALL) and "large" not in warning and "epochs: 3" in warning
        assert "uniform" not in warning, "another weighting than in earlier runs would single sites out"
    assert not list(vote_rules.warnings(plan, voters(sizes | {"late": 500}), voters(sizes)))


@pytest.mark.parametrize(
    ("changes", "warns"),
    [(method("lora") | EQUAL, True), (method("lora"), False), (method("fedclip") | EQUAL, False)],
)
def test_only_class_shares_with_equal_weights_give_a_warning(changes, warns):
    assert ["running_sum: true" in warning for warning in privacy_warnings(plan_of(changes))] == [True] * warns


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
    collected, on_client = [], Protect.on_client

    def collect(protect, tensors, *more):
        collected.append((protect.share.factor if protect.share else 1.0, tensors))
        return on_client(protect, tensors, *more)

    monkeypatch.setattr(Protect, "on_client", collect)
    return collected


def share_of_signs_read(updates):
    """How many of the owners' signs follow from the weighted sum and the length of a step."""
    weights = torch.tensor([weight for weight, _ in updates]).double()
    steps = torch.stack([tensors["gate.weight"].flatten().double() for _, tensors in updates], dim=1)
    choices = torch.tensor(list(itertools.product((-1.0, 1.0), repeat=len(updates)))).double()
    distances = (steps @ weights)[:, None] - steps.abs().median() * choices @ weights
    return float((choices[distances.abs().argmin(dim=1)] == steps.sign()).double().mean())


@pytest.mark.slow
@pytest.mark.parametrize("cure", [{}, {"epochs": 3}, {"weight": "uniform"}])
def test_the_run_and_check_warn_while_a_sum_gives_the_signs_of_each_update(simulation, updates, cure):
    document = simulation | method("fedclip", **GATE, batch=256, **cure)
    Path("r.yaml").write_text(yaml.safe_dump(document))
    checked = " ".join(command("check", "r.yaml").split())
    warnings = " ".join(quorate.run(document, verbose=False).details.warnings)
    assert (share_of_signs_read(updates) > 0.9) == ("Adam" in warnings) == ("Adam" in checked) == (not cure)


@pytest.mark.slow
def test_the_run_warns_that_class_shares_with_equal_weights_keep_their_denominators(simulation, updates, monkeypatch):
    sums, total = [], WideScale.total

    def unmask(*arguments):
        sums.append(total(*arguments))
        return sums[-1]

    monkeypatch.setattr(WideScale, "total", unmask)
    report = quorate.run(simulation | method("lora") | EQUAL, verbose=False).details
    shares = [Fraction(float(Moments.of(FOR_HEAD, tensors).shares[0])).limit_denominator(999) for _, tensors in updates]
    assert Fraction(float(Moments.of(FOR_HEAD, sums[0]).shares[0])).limit_denominator(99_999) == sum(shares)
    assert any("running_sum: true" in warning for warning in report.warnings)
