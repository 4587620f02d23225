"""Differential privacy per client: the accounting, the sensitivity, the noise, and adaptive clipping."""

from math import exp, sqrt

import pytest
import torch
from scipy import stats

from quorate import ConfigError
from quorate.compute.tensors import norm
from quorate.learning.privacy import noise
from quorate.protection.budget import Budget, epsilon
from quorate.protection.kinds.noise_per_owner import CLIP
from quorate.protection.steps import clipping
from quorate.protection.steps.masked_sum import unmasked_sum
from quorate.schemas.privacy import LEVELS, AdaptiveClip, Privacy, Terms
from tests.support.protected_round import QUIET, Round, random_update

RARE = 1e-9
"""The noise has no seed, so a right implementation fails a statistical test with this probability."""


@pytest.mark.parametrize(
    ("sigma", "releases", "expected"),
    [(1, 1, 4.3772), (2, 4, 4.3772), (10, 100, 4.3772), (5, 50, 6.5730), (4, 4, 1.993), (8, 10, 1.535)],
)
def test_epsilon_is_that_of_the_pld_accountant(sigma, releases, expected):
    found = epsilon(sigma, releases, 1e-5)
    assert found == pytest.approx(expected, abs=5e-4)
    mu = sqrt(releases) / sigma  # the exact delta of a Gaussian mechanism (Balle and Wang, arXiv 1805.06530)
    delta = stats.norm.cdf(mu / 2 - found / mu) - exp(found) * stats.norm.cdf(-mu / 2 - found / mu)
    assert delta == pytest.approx(1e-5)


@pytest.mark.parametrize("budget", [0.01, 1, 8, 10_000])
@pytest.mark.parametrize(("participations", "delta"), [(1, 1e-15), (7, 1e-5), (100_000, 0.1)])
def test_calibrated_noise_spends_the_whole_budget_and_no_more(budget, participations, delta):
    found = Budget.of(Privacy(epsilon=budget, participations=participations, delta=delta))
    assert found.participations == participations
    assert 0.999 * budget < found.spent(participations, 1).epsilon <= budget


def test_a_given_noise_allows_as_many_updates_as_the_budget_pays_for():
    assert Budget.of(Privacy(epsilon=2, noise_multiplier=4)).participations == 4  # 1.993
    assert Budget.of(Privacy(epsilon=1.99, noise_multiplier=4)).participations == 3
    assert Budget.of(Privacy(epsilon=2, noise_multiplier=4, participations=2)).participations == 2
    with pytest.raises(ConfigError, match=r"a single update costs epsilon 4\.38, but the budget is 4"):
        Budget.of(Privacy(epsilon=4, noise_multiplier=1))


@pytest.mark.parametrize("adaptive", [None, AdaptiveClip(budget_share=0.3)])
@pytest.mark.parametrize("length", [0, 0.2, 0.5, 7, 1e30])
def test_a_contribution_has_norm_1_at_most_and_stands_for_the_clipped_update(length, adaptive):
    update = random_update(0, length)
    contribution = clipping.to_contribution(update, 0.5, adaptive)
    assert norm(contribution) <= 1 + 1e-6
    torch.testing.assert_close(clipping.to_update(contribution, 0.5, adaptive), random_update(0, min(length, 0.5)))


def test_rounding_under_a_mask_never_lengthens_a_contribution(tmp_path, monkeypatch):
    monkeypatch.setattr(noise, "gaussian", lambda length, _: torch.zeros(length))
    round_ = Round(tmp_path, privacy=QUIET | {"clip": 1}, masked=True)
    step = round_.mechanism.max_value(QUIET["noise_multiplier"]) / LEVELS
    sent = [round_.send(client, {"w": torch.tensor([1.6, -1.6]) * step}) for client in "abc"]
    assert list(unmasked_sum(sent, Terms(run="r", length=2, threshold=3), round_.key_holder.holder)) == [3, -3]


def test_the_server_clips_the_update_of_a_client_that_did_not(tmp_path):
    round_ = Round(tmp_path, privacy=QUIET | {"clip": 2}, quorum=4)
    sent = [("a", "t", {"w": torch.tensor([3e6, 4e6])}), ("b", "t", {"w": torch.tensor([0.5, 0.0])})]
    step, _ = round_.open(sent, {"w": torch.zeros(2)})
    bound = 1 + 0.01 * (sqrt(2) + 10)  # a clipped update and its noise
    # times clip 2 / quorum 4, although only two have arrived; the server adds no noise
    assert step["w"].tolist() == pytest.approx([(0.6 * bound + 0.5) / 2, 0.8 * bound / 2])


def test_an_update_without_a_mask_leaves_its_owner_with_all_the_noise(tmp_path):
    round_ = Round(tmp_path, privacy=QUIET | {"noise_multiplier": 2})
    *_, sent = round_.send("a", {"w": torch.zeros(100_000)})
    assert RARE < stats.chi2.cdf(float((sent["w"] / 2).square().sum()), 100_000) < 1 - RARE


def test_the_noise_is_normal_and_ignores_seeds():
    with torch.random.fork_rng():
        first, second = (torch.manual_seed(0) and noise.gaussian(100_000, 3.0) for _ in range(2))
    assert stats.kstest(first / 3, "norm").pvalue > RARE
    assert stats.pearsonr(first, second).pvalue > RARE


@pytest.mark.parametrize(
    ("masked", "more", "clients", "factor"),
    [
        (False, {}, 3, sqrt(3)),  # without masks, each owner adds all of it
        (False, {}, 5, sqrt(5)),
        (True, {"noise_multiplier": 2e5}, 3, 1e5),
        (True, {}, 3, 1),
        (True, {}, 5, sqrt(5 / 3)),  # shares are made for the floor of 3
        (False, {"adaptive_clip": {"budget_share": 0.36}}, 3, sqrt(3) / 0.8),
    ],
)
def test_the_noise_on_the_sum_is_multiplier_times_clip(tmp_path, masked, more, clients, factor):
    privacy = {"epsilon": 8, "unit": "client", "noise_multiplier": 2, "clip": 0.25} | more
    step, _ = Round(tmp_path, privacy=privacy, masked=masked, quorum=5).step([{"w": torch.zeros(100_000)}] * clients)
    chi_square = float((5 * step["w"] / (2 * 0.25 * factor)).square().sum())
    assert RARE < stats.chi2.cdf(chi_square, 100_000) < 1 - RARE


@pytest.mark.parametrize("masked", [False, True])
def test_the_adaptive_norm_follows_the_quantile(tmp_path, masked):
    adaptive = {"quantile": 0.5, "lr": 0.5, "budget_share": 0.5}
    round_ = Round(tmp_path, privacy=QUIET | {"clip": 1.5, "adaptive_clip": adaptive}, masked=masked)
    updates = [random_update(i, length) for i, length in enumerate((1, 10, 12, 40))]
    _, server = round_.step(updates)
    assert float(server[CLIP]) == pytest.approx(1.5 * exp(-0.5 * (1 / 4 - 0.5)), rel=0.01)
    for _ in range(20):
        _, server = round_.step(updates, server)
    assert 9.9 < float(server[CLIP]) < 12.1
