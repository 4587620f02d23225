"""The adaptive private head, and the intervals of noisy counts."""

import numpy as np
import pytest
import torch
from torch.nn import functional

from quorate.compute.tensors import flatten, generator
from quorate.learning.linear.visitors import visitors_model
from quorate.learning.method import NOISE, Client, Examples
from quorate.learning.methods.clipped_logistic import ClippedLogistic
from quorate.learning.privacy.units import clipped_sum
from quorate.learning.setting import Setting
from quorate.schemas.errors import Refused
from quorate.schemas.scores.noisy import NoisyCounts, NoisyScores
from quorate.workers.privacy.noisy_counts import ExactCounts
from tests.support.toys import experiment

WIDTH, ROUNDS = 8, 20
MADE = experiment(
    sites=["a"], rounds={"versions": ROUNDS}, privacy={"epsilon": 3, "unit": "image", "participations": ROUNDS}
)
SETTING = Setting(MADE, ("a", "b"), torch.eye(WIDTH)[[0, 0]], 10.0, WIDTH, "", statistics=(WIDTH,) * 6)


def examples(part, every=2, gap=0.6):
    """Only one of the seven parts of a feature tells the classes apart."""
    x, y = 1 + 0.1 * torch.randn(600, 7, WIDTH, generator=generator(0)), (torch.arange(600) % every == 0).long()
    x[:, part, 1] += gap * y
    return Examples(functional.normalize(x, dim=2).flatten(1), y)


def trained(own, noise, **params):
    """Return the method and each version."""
    method, draw = ClippedLogistic(ClippedLogistic.Params(adaptive=True, **params)), generator(1)
    states = [method.init(SETTING)]
    for base in range(ROUNDS):
        sums = method.train(Client("a", base, SETTING, states[-1].tensors["all"], own, own)).tensors
        noised = {name: t + noise * torch.randn(t.shape, generator=draw) for name, t in sums.items()}
        states.append(method.merge(states[-1], {"all": noised | {NOISE: torch.tensor(noise)}}, 1))
    return method, [state.tensors["all"] for state in states]


def right(model, own):
    return (model(own.x).argmax(dim=1) == own.y).float()


@pytest.mark.parametrize(("noise", "reads_blocks"), [(0.0, True), (4.0, True), (60.0, False)])
def test_inner_blocks_are_read_only_if_the_noise_allows(noise, reads_blocks):
    method, models = trained(own := examples(part=5), noise)
    assert bool(models[-1]["inner_blocks.weight"].any()) == reads_blocks
    assert (right(method.restore(SETTING, "all", models[-1]), own).mean() > 0.95) == reads_blocks


def test_the_head_for_visitors_works_without_the_inner_blocks():
    method, models = trained(own := examples(part=0), 4.0)
    assert right(visitors_model(method, SETTING, "all", models[-1]), own).mean() > 0.95


def test_balanced_classes_find_a_rare_one():
    own, recall = examples(part=0, every=20, gap=0.15), {}
    for weight in "none", "balanced":
        method, models = trained(own, 6.0, class_weight=weight)
        recall[weight] = right(method.restore(SETTING, "all", models[-1]), own)[own.y == 1].mean()
    assert recall["none"] < 0.3 and recall["balanced"] > 0.6


@pytest.mark.parametrize("size", [1, 30])
def test_no_unit_moves_a_sum_by_more_than_1_whatever_the_model(size):
    method, models = trained(own := examples(part=3), 4.0, class_weight="balanced")

    def update(model, start):
        some, groups = Examples(own.x[start:60], own.y[start:60]), torch.arange(60 - start) // size
        client = Client("a", 0, SETTING, model, some, some, groups=groups if size > 1 else None)
        return flatten(method.train(client).tensors)

    hostile = [{}, *({"solver.radius": torch.full((3,), value)} for value in (0.0, 1e-4, torch.nan))]
    moves = [(update(m | more, 0) - update(m | more, size)).norm() for m in models[:7] for more in hostile]
    assert all(move <= 1 + 1e-9 for move in moves) and max(moves) > 0.99


def test_counts_get_the_noise_that_they_state():
    sent = ExactCounts(torch.zeros(4), torch.zeros(4000)).noised(3.0, per_class=True)
    assert sent.noise == pytest.approx(3 * 2**0.5) and np.std(sent.classes) == pytest.approx(sent.noise, rel=0.07)


@pytest.mark.parametrize(("images", "noise"), [(30, 3.4), (90, 3.4), (90, 10), (2000, 3.4)])
def test_the_intervals_cover_the_images_and_the_noise(images, noise):
    draw, covered = np.random.default_rng(0), []
    for _ in range(300):
        cells = draw.multinomial(images, [0.15, 0.05, 0.3, 0.5]) + draw.normal(0, noise, 4)
        found = NoisyScores.of({"a": NoisyCounts(outcomes=tuple(cells), noise=noise)}, ())
        covered.append((found.accuracy.low <= 0.8 <= found.accuracy.high, abs(found.gain - 0.25) <= found.margin))
    assert all(0.92 <= share < 0.999 for share in np.mean(covered, axis=0))


def test_a_model_of_another_form_is_refused_because_broadcasting_would_undo_the_clipping():
    method, models = trained(own := examples(part=0), 4.0)
    hostile = models[-1] | {"solver.columns": models[-1]["solver.columns"][None]}
    with pytest.raises(Refused, match="form of version 0"):
        method.train(Client("a", 0, SETTING, hostile, own, own))
    with pytest.raises(ValueError, match="one row"):
        clipped_sum(torch.ones(3, 3), torch.ones(3, 1, 3))
