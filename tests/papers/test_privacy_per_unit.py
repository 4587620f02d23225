"""Differential privacy per image and per group: sensitivity, noise and the split, with numbers derived by hand."""

from dataclasses import replace
from math import sqrt
from pathlib import Path

import dp_accounting
import numpy as np
import pytest
import torch
from dp_accounting.pld import PLDAccountant

from quorate import ConfigError
from quorate.compute.tensors import norm
from quorate.data.splitting.run_split import Splitter
from quorate.data.train_test_split import with_independent_parts
from quorate.learning.method import NOISE
from quorate.learning.methods.clipped_logistic import ClippedLogistic
from quorate.learning.privacy.units import clipped_sum
from quorate.orchestrator.experiment.earlier_privacy import privacy_warnings
from quorate.plugin import Examples, Images
from quorate.protection.budget import Budget
from quorate.schemas.errors import MaskRefused
from quorate.schemas.privacy import Privacy, SecureAggregation
from tests.support.product import ALL, accuracy, generator, plan, read, read_images, settings
from tests.support.protected_round import Round
from tests.support.toys import client, examples, experiment, setting

PRIVACY = {"epsilon": 3, "unit": "image"}
FILE = {"data": "shapes", "model": "small", "method": "logistic", "privacy": PRIVACY}
METHOD, OF = ClippedLogistic(ClippedLogistic.Params()), setting(experiment(privacy=PRIVACY | {"participations": 20}))


def test_an_image_adds_a_norm_of_at_most_1() -> None:
    # (3, 4) x (2) has the norm 10 and becomes (0.6, 0.8). (0.1, 0) x (1) is short enough.
    left, right = torch.tensor([[3.0, 4.0], [0.1, 0.0]]), torch.tensor([[2.0], [1.0]])
    assert clipped_sum(left, right).flatten().tolist() == pytest.approx([0.7, 0.8])


def test_a_group_adds_a_norm_of_at_most_1() -> None:
    # Group 0 has the sum (1.2, 0.9), of norm 1.5. Group 1 has (0, 0.5), which is short enough.
    left = torch.tensor([[0.6, 0.0], [0.0, 0.5], [0.6, 0.0], [0.0, 0.9]])
    found = clipped_sum(left, torch.ones(4, 1), torch.tensor([0, 1, 0, 0]))
    assert found.flatten().tolist() == pytest.approx([1.2 / 1.5, 0.9 / 1.5 + 0.5])


def test_an_image_that_is_not_finite_adds_nothing() -> None:
    left, right = torch.tensor([[torch.nan], [1.0], [0.0], [0.5]]), torch.tensor([[1], [torch.inf], [torch.inf], [1]])
    assert clipped_sum(left, right).tolist() == [[0.5]]


@pytest.mark.parametrize("done", [0, 3, 1000])
@pytest.mark.parametrize("centre", [0.2, 1e30, torch.nan])
@pytest.mark.parametrize("size", [1, 7])
def test_a_unit_moves_an_update_by_at_most_1_whatever_the_model(done: int, centre: float, size: int) -> None:
    model = METHOD.init(OF).tensors[ALL]
    model |= {"solver.done": torch.tensor([float(done)]), "solver.centre": model["solver.centre"] + centre}
    model["solver.shares"] += 0.5  # as if the classes had been counted
    others = examples(OF, 30, 0)
    canary = Examples(1e6 * OF.texts[:1].expand(size, -1), torch.ones(size, dtype=torch.int64))  # wrongly labelled

    def update(train: Examples) -> dict[str, torch.Tensor]:
        groups = torch.arange(len(train)).clamp(max=30) if size > 1 else None
        return METHOD.train(client(OF, "a", model, train=train, groups=groups)).tensors

    without, both = update(others), update(Examples(torch.cat([others.x, canary.x]), torch.cat([others.y, canary.y])))
    moved = norm({name: both[name] - without[name] for name in both})
    assert moved == pytest.approx(1, abs=1e-6) if centre == 0.2 else moved <= 1 + 1e-9


@pytest.mark.parametrize("epsilon", [1, 3, 8])
def test_all_versions_spend_the_budget_by_the_accountant(epsilon: float) -> None:
    budget = plan(read(FILE | {"privacy": PRIVACY | {"epsilon": epsilon}}, None, {})).protection.budget
    assert budget is not None and budget.participations == 20
    accountant = PLDAccountant(value_discretization_interval=1e-3)
    accountant.compose(dp_accounting.GaussianDpEvent(budget.noise_multiplier), 20)
    assert accountant.get_epsilon(1e-5) == pytest.approx(epsilon, abs=1e-3)


@pytest.mark.parametrize(("masked", "clients", "variance"), [(False, 4, 4), (True, 3, 1), (True, 4, 4 / 3)])
def test_the_smallest_sum_has_the_whole_noise(tmp_path: Path, masked: bool, clients: int, variance: float) -> None:
    # The floor is 3, so a masked client adds a third of the variance. Without masks each adds all of it.
    exact = {"w": torch.full((100, 200), 5000.0)}  # far above the clipping norm, as a sum over images may be
    privacy = PRIVACY | {"participations": 10}
    total, _ = Round(tmp_path, privacy=privacy, masked=masked).step([exact] * clients)
    std, noise = Budget.of(Privacy(**privacy)).noise_multiplier * sqrt(variance), total["w"] - 5000 * clients
    assert float(total[NOISE]) == pytest.approx(std)
    assert float(noise.std()) == pytest.approx(std, rel=0.03)  # six standard errors, as is the next
    assert abs(float(noise.mean())) < 6 * std / sqrt(20_000)


def test_updates_without_noise_cannot_fill_a_sum(tmp_path: Path) -> None:
    noised, plain = Round(tmp_path, privacy=PRIVACY, masked=True), Round(tmp_path, masked=True)
    zeros = {"w": torch.zeros(5)}
    sent = [noised.send("a", zeros), plain.send("b", zeros), plain.send("c", zeros)]
    for round_ in (noised, plain):
        with pytest.raises(MaskRefused, match="was not sealed for"):
            round_.open(sent, zeros)


def test_an_impossibly_large_sum_is_rejected(tmp_path: Path) -> None:
    round_ = Round(tmp_path, privacy=PRIVACY)
    assert round_.rejection("a", "t", {"w": torch.tensor([1e30])}).reason == "implausible"
    assert round_.rejection("a", "t", {"w": torch.tensor([1e6])}) is None


def test_it_learns_alike_images_whose_class_names_mislead() -> None:
    def alike(seed: int) -> Examples:
        drawn = examples(OF, 600, seed)
        return Examples(drawn.x + 10, (drawn.y + 1) % 3)

    state, noise, draw = METHOD.init(OF), 6.2, generator(0)  # epsilon 3 in 20 rounds
    assert accuracy(METHOD.restore(OF, ALL, state.tensors[ALL]), alike(1)) < 0.4
    for _ in range(20):
        sums = METHOD.train(client(OF, "a", state.tensors[ALL], train=alike(0))).tensors
        sums = {name: t + noise * torch.randn(t.shape, generator=draw) for name, t in sums.items()}
        state = METHOD.merge(state, {ALL: sums | {NOISE: torch.tensor(noise)}}, 1)
    assert accuracy(METHOD.restore(OF, ALL, state.tensors[ALL]), alike(1)) > 0.95


def test_no_image_affects_the_part_of_another() -> None:
    names = tuple(map(str, range(1000)))
    images = Images(tuple(map(Path, names)), np.arange(1000) % 2, ("all",) * 1000, ("a", "b"), contents=names)
    parts = with_independent_parts(images, 0).parts
    assert [parts.count(part) for part in ("train", "val", "test")] == pytest.approx([600, 200, 200], abs=50)
    fewer = replace(images.take(np.arange(1, 1000)), labels=np.zeros(999, dtype=np.int64))
    assert with_independent_parts(fewer, 0).parts == parts[1:]
    by_patient = with_independent_parts(replace(images, groups=tuple(f"p{i // 10}" for i in range(1000))), 0).parts
    assert all(len(set(by_patient[i : i + 10])) == 1 for i in range(0, 1000, 10))
    given = replace(images, parts=("test",) * 500 + ("train", "val") * 250)
    assert with_independent_parts(given, 0).parts == given.parts
    redrawn = with_independent_parts(replace(given, is_val_added=True), 0).parts
    assert redrawn == ("test",) * 500 + tuple("val" if part == "val" else "train" for part in parts[500:])


def test_a_smaller_test_share_takes_its_images_from_the_larger_one_and_trains_on_all_others() -> None:
    names = tuple(map(str, range(2000)))
    images = Images(tuple(map(Path, names)), np.arange(2000) % 2, ("all",) * 2000, ("a", "b"), contents=names)
    eighth, fifth, plain = (np.array(with_independent_parts(images, 0, share).parts) for share in (0.125, 0.2, None))
    assert set(eighth) == {"train", "test"} and (eighth == "test").sum() == pytest.approx(250, abs=45)
    assert (fifth[eighth == "test"] == "test").all() and ((fifth == "test") == (plain == "test")).all()
    assert with_independent_parts(images.take(np.arange(1, 2000)), 0, 0.125).parts == tuple(eighth[1:])


@pytest.mark.parametrize(("changes", "share"), [({}, 0.125), ({"use_all_labels": False}, None)])
def test_a_private_run_on_a_published_backbone_tests_on_an_eighth(changes: dict[str, object], share: float) -> None:
    backbone = {"name": "open_clip", "params": {"model": "ViT-B-32", "pretrained": "openai"}}
    made = read(FILE | {"model": {"backbone": backbone}} | changes, None, {})
    assert made.evaluate.test_share == share
    owners = Splitter.of(made, made.data).owners(read_images(made.data, settings.read().cache), None).clients.values()
    sizes = np.array([sum(len(getattr(owner.parts, part)) for owner in owners) for part in ("train", "val", "test")])
    assert sizes / sizes.sum() == pytest.approx([0.875, 0, 0.125] if share else [0.6, 0.2, 0.2], abs=0.04)


def test_one_line_turns_logistic_into_its_private_form() -> None:
    data = {"name": "shapes", "partition": {"name": "iid", "params": {"clients": 4}}}
    made = read(FILE | {"data": data, "rounds": {"versions": 7, "in_flight": 4, "quorum": 3, "floor": 2}}, None, {})
    assert (made.method.name, made.privacy.participations) == ("clipped_logistic", 7)
    assert not any("times the noise" in warning for warning in privacy_warnings(plan(made)))
    masked = made.model_copy(update={"secure_aggregation": SecureAggregation()})
    assert any("4 owners add 1.4 times the noise" in warning for warning in privacy_warnings(plan(masked)))


@pytest.mark.parametrize(
    ("changes", "said"),
    [
        ({"method": "ridge"}, "needs a method that clips each image"),
        ({"method": {"name": "logistic", "params": {"priors": [1]}}}, "leave out method.params"),
        ({"privacy": PRIVACY | {"noise_by": "server"}}, "leave out noise_by"),
        ({"privacy": PRIVACY | {"adaptive_clip": {}}}, "adaptive_clip"),
        ({"privacy": {"epsilon": 3, "unit": "client"}}, "privacy.unit"),
        ({"transforms": ["momentum"]}, "leave out transforms"),
        ({"evaluate": {"patience": 2}}, "evaluate.patience"),
    ],
)
def test_what_the_guarantee_does_not_cover_is_refused(changes: dict[str, object], said: str) -> None:
    with pytest.raises(ConfigError, match=said):
        plan(read(FILE | changes, None, {}))
