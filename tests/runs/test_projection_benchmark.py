"""The projection finds an absent owner's constants where sums span the others' features, and not in the controls."""

from pathlib import Path

import numpy as np
import pytest
import torch
from PIL import Image
from torch.nn import functional

from benchmarks.photos.projection import CASES, TROUBLES, Seen, attack, observe

PRESENT, SLOW, DEAD = TROUBLES


@pytest.fixture
def experiment(tmp_path, monkeypatch):
    """Four owners, who together have fewer images than a feature has numbers."""
    monkeypatch.chdir(tmp_path)
    draw = np.random.default_rng(0)
    for owner in ("east", "north", "south", "west"):
        for number in range(6):
            file = Path("images", owner, ("circle", "square", "star")[number % 3], f"{number}.png")
            file.parent.mkdir(parents=True, exist_ok=True)
            Image.fromarray(draw.integers(0, 256, (8, 8, 3), dtype=np.uint8)).save(file)
    return {
        "name": "toy",
        "data": {"params": {"root": "images"}, "partition": "by_domain"},
        "model": {"backbone": "small"},
        "method": "logistic",
        "secure_aggregation": False,
    }


@pytest.mark.parametrize("has_gram", [True, False])
def test_only_sums_of_the_others_features_take_the_others_out(has_gram):
    draw = torch.Generator().manual_seed(0)
    features = functional.pad(torch.randn(20, 64, generator=draw).double(), (0, 1), value=1)
    own, others, weights = features[:5], features[5:], torch.randn(40, 20, generator=draw).double()
    assert attack(Seen(weights[:, 5:] @ others, own, others, has_gram))[1] < 1e-6
    assert attack(Seen(weights @ features, own, others, has_gram))[1] > 0.5


@pytest.mark.parametrize("trouble", [SLOW, DEAD])
def test_sums_of_logistic_without_an_owner_give_its_mean_feature(experiment, trouble):
    assert attack(observe(experiment, "south-0", trouble)) == pytest.approx((1, 0), abs=0.001)


def test_sums_of_all_owners_do_not(experiment):
    cosine, residue = attack(observe(experiment, "south-0", PRESENT))
    assert cosine < 0.9 and residue > 0.5


def test_sgd_after_an_opening_round_takes_the_others_out(experiment):
    name, params = CASES["fedavg-gate-sgd"]
    experiment |= {"method": {"name": name, "params": params}, "model": {"backbone": "small", "standardise": True}}
    assert attack(observe(experiment, "south-0", DEAD))[1] < 0.01


def test_masked_sums_of_narrow_gates_leave_much_of_the_others(experiment):
    experiment |= {"method": {"name": "fedclip", "params": {"preset": "narrow"}}, "secure_aggregation": True}
    assert attack(observe(experiment, "south-0", DEAD))[1] > 0.1
