"""The methods' defaults on features like those of a published CLIP, against the fixed steps of stored runs."""

from dataclasses import replace
from statistics import fmean

import pytest
import torch
from sklearn.linear_model import LogisticRegression
from torch.nn.functional import normalize

from quorate.learning.conditioning import DAMPING, whitened
from quorate.plugin import Choice, Examples
from tests.support.federation import Federation, Owners, pooled
from tests.support.product import fingerprint, load
from tests.support.toys import experiment, setting

Scene = tuple[torch.Tensor, Owners]
"""The class texts and the owners."""

FIXED_STEPS = ("steps",)
"""The stored fact that a run's steps do not follow its features."""


def photographs(dim: int = 128) -> Scene:
    """A large common mean, a few strong directions of noise, small differences between classes, misleading texts."""
    draw = torch.Generator().manual_seed(0)
    mean, looks, styles, words = normalize(torch.randn(17, dim, generator=draw)).split([1, 4, 8, 4])

    def images(shares: torch.Tensor, count: int) -> Examples:
        y = torch.multinomial(shares, count, replacement=True, generator=draw)
        noise = 0.08 * torch.randn(count, 8, generator=draw) @ styles + 0.015 * torch.randn(count, dim, generator=draw)
        return Examples(30 * (mean + 0.06 * looks[y] + noise), y)

    mixes = 1 + 4 * torch.eye(4)
    owners = {f"owner-{i}": (images(mixes[i], 96), images(mixes[i], 200)) for i in range(3)}
    return normalize(mean + 0.5 * words), owners


def icons(classes: int = 60, dim: int = 64) -> Scene:
    """Good texts and many classes, of which each owner has two images of only half."""
    draw = torch.Generator().manual_seed(0)
    words = torch.randn(classes, dim, generator=draw)
    texts = normalize(words - words.mean(dim=1, keepdim=True))

    def images(y: torch.Tensor) -> Examples:
        return Examples(0.5 + texts[y] + 0.3 * torch.randn(len(y), dim, generator=draw), y)

    return texts, {"owner": (images(torch.arange(classes // 2).repeat(2)), images(torch.arange(classes).repeat(10)))}


def federation(scene: Scene, method: str, legacy: tuple[str, ...] = (), **params: object) -> Federation:
    texts, owners = scene
    asked = experiment().model_copy(update={"legacy": legacy})
    of = replace(setting(asked, classes=len(texts)), texts=texts, dim=texts.shape[1], scale=100)
    return Federation(load("quorate.learning.methods", Choice(name=method, params=params)), of, owners)


def logistic_regression(owners: Owners) -> float:
    train = pooled(owners)
    model = LogisticRegression(alpha=1e-3, max_iter=500).fit(normalize(train.x).numpy(), train.y.numpy())
    return fmean(model.score(normalize(test.x).numpy(), test.y.numpy()) for _, test in owners.values())


@pytest.mark.parametrize("method", ["fedavg", "fedprox", "centralised", "gda", "ridge", "fedclip"])
def test_it_comes_within_3_points_of_pooled_logistic_regression(method: str) -> None:
    scene = photographs()
    goal = logistic_regression(scene[1]) - 0.03
    before, now = (federation(scene, method, legacy).accuracy_after(20) for legacy in (FIXED_STEPS, ()))
    assert before < goal < now


def test_local_only_comes_within_3_points_of_logistic_regression_alone() -> None:
    scene = photographs()
    goal = fmean(logistic_regression({name: parts}) for name, parts in scene[1].items()) - 0.03
    before, now = (federation(scene, "local_only", legacy).accuracy_after(20) for legacy in (FIXED_STEPS, ()))
    assert before < goal < now


@pytest.mark.parametrize("method", ["fedins", "zoopfl", "fedlalr", "ridge"])
def test_few_images_of_many_classes_do_not_ruin_zero_shot(method: str) -> None:
    goal = federation(icons(), "zero_shot").accuracy_after(0) - 0.03
    before, now = (federation(icons(), method, legacy).accuracy_after(20) for legacy in (FIXED_STEPS, ()))
    assert before < goal < now


@pytest.mark.parametrize(
    ("method", "params"),
    [
        ("fedclip", {"preset": "paper"}),
        ("fedclip", {"lr": 3e-3}),
        ("fedavg", {"optimiser": "sgd"}),
        ("fedavg", {"auto_steps": False}),
        ("gda", {"strength": 0.5}),
        ("ridge", {"penalty": 1}),
    ],
)
def test_given_values_mean_the_same_in_a_stored_run(method: str, params: dict[str, object]) -> None:
    before, now = (federation(photographs(), method, legacy, **params) for legacy in (FIXED_STEPS, ()))
    assert before.accuracy_after(1) == now.accuracy_after(1)
    assert fingerprint(before.state.tensors["all"]) == fingerprint(now.state.tensors["all"])


@pytest.mark.parametrize("count", [5, 40])
def test_whitened_rows_times_the_damped_moments_are_the_rows(count: int) -> None:
    rows = 3 + torch.randn(count, 10, generator=torch.Generator().manual_seed(0), dtype=torch.float64)
    z = torch.cat([rows, torch.ones(count, 1)], dim=1)
    moments = z.T @ z / count + DAMPING * rows.var(dim=0, correction=0).sum() * torch.eye(11).double()
    torch.testing.assert_close(whitened(rows, 32) @ moments, z)


def test_balanced_class_weights_find_more_of_a_rare_class() -> None:
    draw = torch.Generator().manual_seed(0)
    y = torch.cat([torch.zeros(190), torch.ones(110)]).long()
    x = 10 + torch.randn(300, 4, generator=draw) + 1.5 * torch.eye(4)[0] * y[:, None]
    scene = normalize(torch.ones(2, 4)), {"owner": (Examples(x[:200], y[:200]), Examples(x[200:], y[200:]))}
    plain, balanced = (federation(scene, "fedavg", class_weight=w).accuracy_after(5) for w in ("none", "balanced"))
    assert balanced > plain + 0.2
