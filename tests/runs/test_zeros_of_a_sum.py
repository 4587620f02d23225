"""The zeros at the end of one masked sum show no owner's mean feature. A stored run says so if it has left some."""

from pathlib import Path

import pytest
import torch

import quorate
from quorate.learning.methods._moments import mean_and_covariance, symmetric
from quorate.plugin import Client
from quorate.protection.choice import promise_of
from quorate.protection.steps import last_bits
from quorate.protection.steps.wide import WideScale
from quorate.reports import run_screen
from quorate.schemas.events import COARSE_NUMBERS, StartedEvent
from tests.support import card_data
from tests.support.four_sites import NARROW, images, joint, sites
from tests.support.objectives import command
from tests.support.product import Logistic, model_card, run_folder

__all__ = ["images", "sites"]

SIDE, AXES, ENTRIES, STARTS, STEPS = 257, 24, 8000, 6, 120


@pytest.fixture(scope="module")
def shapes(tmp_path_factory):
    """Three owners, each with a style and a size of its own."""
    root = tmp_path_factory.mktemp("shapes") / "images"
    command("data", "shapes", str(root), "--per-class", "20")
    for pattern in ("painting/*/*.png", "photo/*/001[5-9].png", "sketch/*/001?.png"):
        for file in root.glob(pattern):
            file.unlink()
    return root


def first_sum(root, monkeypatch):
    """The unmasked integers of the second moments, their step, and each owner's true moments."""
    sums, owners = [], []
    total, train = WideScale.total, Logistic.train

    def unmask(scale, *arguments):
        sums.append((total(scale, *arguments), scale.step("gram")))
        return sums[-1][0]

    def send(method, client):
        owners.append(train(method, client))
        return owners[-1]

    monkeypatch.setattr(WideScale, "total", unmask)
    monkeypatch.setattr(Logistic, "train", send)
    document = {
        "name": "masked", "model": "small", "method": "logistic", "secure_aggregation": True,
        "data": {"params": {"root": str(root)}, "partition": "by_domain"}, "rounds": {"versions": 1},
        "evaluate": {"alone": False, "personal": False, "every": 0, "final": False},
    }  # fmt: skip
    quorate.run(document, verbose=False)
    ((summed, step),) = sums
    return symmetric(summed["gram"], SIDE), step, [symmetric(u.tensors["gram"].double(), SIDE) for u in owners]


def means_from_zeros(gram, step, sizes):
    """The centred mean feature of each owner that best explains the zeros, as a mix of the main axes of all images.

    An integer has k zeros if all its parts have that many, or else by chance. A float32 of 2^(24 + k) steps has more.
    """
    draw = torch.Generator().manual_seed(0)
    mean, covariance = (t.float() for t in mean_and_covariance(gram))
    variances, vectors = torch.linalg.eigh(covariance)
    axes = (vectors * variances.clamp(min=0).sqrt()).T[-AXES:]
    pairs = torch.triu_indices(SIDE - 1, SIDE - 1)
    a, b = pairs[:, torch.randperm(pairs.shape[1], generator=draw)[:ENTRIES]]
    integers = (gram[a, b] / step).round().long()
    zeros = (integers & -integers).clamp(min=1).log2().round()[:, None] - torch.arange(4)
    limits = step * 2 ** (24 + zeros)
    shares = sizes[:, None] / sizes.sum()
    spread = 0.1 * sizes[:, None] * (covariance[a, a] * covariance[b, b]).sqrt()
    guess = (0.3 * torch.randn(STARTS, len(sizes), AXES, generator=draw)).requires_grad_()
    speed = power = 0
    for done in range(STEPS):
        mix = guess - (shares * guess).sum(dim=1, keepdim=True)
        products = (mean[a] + mix @ axes[:, a]) * (mean[b] + mix @ axes[:, b])
        within = gram[a, b].float() / sizes.sum() - (shares * products).sum(dim=1, keepdim=True)
        parts = (sizes[:, None] * (products + within)).abs()
        all_are_above = ((parts[..., None] - limits) / spread[..., None]).sigmoid().prod(dim=1)
        chances = ((1 - all_are_above) * (zeros >= 0)) @ torch.tensor([1 / 2, -1 / 4, -1 / 8, -1 / 16])
        losses = -(chances.clamp(min=0) + 1e-3).log().mean(dim=1)
        (slope,) = torch.autograd.grad(losses.sum(), guess)
        speed = 0.8 * speed + 0.2 * slope
        power = 0.95 * power + 0.05 * slope**2
        guess.data -= 0.1 * (1 - done / STEPS) * speed / (power.sqrt() + 1e-12)
    return mix[losses.argmin()].detach() @ axes


@pytest.mark.parametrize("rounds_to_float32", [False, True])
def test_only_rounded_moments_show_the_mean_feature_of_each_owner(shapes, tmp_path, monkeypatch, rounds_to_float32):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(last_bits, "filled", lambda update, *_: (update, []))
    if rounds_to_float32:
        monkeypatch.setattr(Client, "update_dtype", torch.float32)
    gram, step, owners = first_sum(shapes, monkeypatch)
    true = torch.stack([mean_and_covariance(own)[0] for own in owners]) - mean_and_covariance(gram)[0]
    sizes = torch.tensor([float(own[-1, -1]) for own in owners])
    cosines = torch.cosine_similarity(means_from_zeros(gram, step, sizes), true.float())
    assert cosines.min() > 0.9 if rounds_to_float32 else cosines.min() < 0.5


def masked(method="logistic", versions=1):
    return joint(secure_aggregation=True, method=method, rounds={"versions": versions, "quorum": 3, "floor": 3})


def test_a_stored_warning_of_rounded_numbers_is_shown_among_many(sites):
    report = sites.run(masked()).report
    assert report.status == "finished" and not any(COARSE_NUMBERS in warning for warning in report.warnings)
    stored = f"this run gets rounded numbers from older workers, so {COARSE_NUMBERS}"
    crowded = report.model_copy(update={"warnings": (*(f"worry {n}" for n in range(30)), stored)})
    assert COARSE_NUMBERS in " ".join(" ".join(run_screen.summary_lines(crowded, Path("elsewhere"), 40)).split())


@pytest.mark.parametrize(
    ("release", "changes", "is_coarse"),
    [
        ("0.38.0", {}, True),
        ("0.38.0", {"method": NARROW}, True),
        ("0.38.0", {"method": {"name": "lora"}}, True),
        ("0.38.0", {"method": {"name": "cca"}}, True),
        ("0.38.0", {"method": {"name": "fedavg"}, "model": {"standardise": True}}, True),
        ("0.38.0", {"method": {"name": "fedavg"}}, False),
        ("0.38.0", {"privacy": {"epsilon": 3, "delta": 1e-5, "unit": "image"}}, False),
        ("0.38.0", {"secure_aggregation": None}, False),
        ("0.37.0", {}, False),
        ("0.39.0", {}, False),
    ],
)
def test_the_protection_of_a_stored_run_says_whether_its_release_rounded(release, changes, is_coarse):
    started = StartedEvent(experiment=masked().model_dump(mode="json") | changes, code_version=release)
    assert (COARSE_NUMBERS in promise_of(started)) == is_coarse


def test_the_model_card_says_whether_the_release_of_its_run_rounded(shapes, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    data = {"params": {"root": str(shapes)}, "partition": "by_domain"}
    document = {"name": "card", "model": "tiny", "method": "logistic", "data": data}
    result = quorate.run(document | {"secure_aggregation": True, "rounds": {"versions": 2}}, verbose=False)
    facts = run_folder.read_run_adapter(result.folder).facts
    for release, is_coarse in (("0.38.0", True), ("0.39.0", False)):
        started = card_data.event("started", experiment=masked().model_dump(mode="json"), code_version=release)
        card = model_card.write(model_card.CardData(facts, result.details, [started], None, 1))
        assert (COARSE_NUMBERS in card) == is_coarse
