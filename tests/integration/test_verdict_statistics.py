"""How often the verdict claims a difference, in simulations in which the truth is known."""

import random
from statistics import NormalDist

import numpy as np
import pytest
import torch

from benchmarks import false_claims
from quorate.learning.linear.own_model import image_weights
from quorate.schemas.scores._paired import difference, of_folds
from quorate.schemas.scores.benefit import Baselines
from quorate.schemas.scores.intervals import share_interval, wilson
from quorate.workers.scoring import owner_scores
from quorate.workers.scoring._pairing import grouped_pairs, paired
from tests.support.product import Evaluations

RUNS = 500


def simulated_owner(draw, patients, most_frames, alone, joint, *, alike=0.5):
    """What an owner reports. Its frames of one patient are mostly right or wrong together.

    alone, joint: the true accuracies, or one for each of two classes. alike: how much all models agree on a patient.
    """
    units = np.repeat(np.arange(patients), draw.integers(1, most_frames + 1, patients))
    y, hard = (draw.random(patients) < 0.2)[units].astype(int), draw.normal(size=patients)

    def right(accuracy):
        patient = alike**0.5 * hard + (1 - alike) ** 0.5 * draw.normal(size=patients)
        frame = 0.8**0.5 * patient[units] + 0.2**0.5 * draw.normal(size=len(units))
        limits = np.array([NormalDist().inv_cdf(share) for share in np.broadcast_to(accuracy, 2)])
        return torch.from_numpy(frame < limits[y]).double()

    together, numbers = right(joint), torch.from_numpy(units)
    first = paired(right(alone), together, numbers)
    comparisons = {
        "own_images": first,
        "equal_classes": paired(right(alone), together, numbers, image_weights(torch.from_numpy(y), True)),
        "other_owners": paired(sum(right(alone) for _ in range(4)) / 4, together, numbers),
    }
    baselines = Baselines(zero_shot=0, alone=first.before, joint=first.after, variance=first.variance)
    return {"baselines": baselines, "comparisons": comparisons}


def questions(owners):
    evaluations = Evaluations()
    evaluations.facts[1] = {f"owner-{i}": facts for i, facts in enumerate(owners)}
    evaluations.clients = {name: {} for name in evaluations.facts[1]}
    benefit = evaluations.benefit(1)
    return benefit.own_images, benefit.equal_classes, benefit.other_owners


@pytest.mark.parametrize(("patients", "most_frames"), [(100, 1), (15, 40), (100, 10)])
def test_without_a_true_difference_at_most_5_percent_of_runs_claim_any(patients, most_frames):
    draw, choose = np.random.default_rng(0), random.Random(0)
    population = [simulated_owner(draw, patients, most_frames, 0.8, 0.8) for _ in range(1500)]
    for owners in (2, 12, 50):
        runs = (questions(choose.sample(population, owners)) for _ in range(RUNS))
        claims = sum(any(d.sign for q in asked for d in (q.mean, *q.owners.values())) for asked in runs)
        assert claims <= 0.05 * RUNS, owners


@pytest.mark.parametrize(("owners", "most_frames", "alike"), [(2, 1, 0.0), (10, 1, 0.5), (4, 10, 0.5)])
def test_a_gain_of_15_points_on_200_patients_is_found_in_80_percent_of_runs(owners, most_frames, alike):
    draw = np.random.default_rng(0)
    runs = (
        [simulated_owner(draw, 200 // owners, most_frames, 0.7, 0.85, alike=alike) for _ in range(owners)]
        for _ in range(200)
    )
    found = sum(questions(run)[0].mean.sign > 0 for run in runs)
    assert found >= 0.8 * 200


def test_a_loss_on_a_rare_class_that_its_few_images_happen_to_hide_makes_no_gain():
    draw = np.random.default_rng(0)
    runs = ([simulated_owner(draw, 40, 1, (0.75, 0.95), (0.95, 0.75)) for _ in range(2)] for _ in range(RUNS))
    claims = sum(abs(questions(run)[1].mean.sign) for run in runs)
    assert claims <= 0.05 * RUNS


def test_more_frames_of_the_same_patients_change_no_interval():
    before, after, patients = torch.tensor([1, 0, 0, 1, 0]), torch.tensor([1, 1, 1, 0, 0]), torch.arange(5)
    frames = [values.repeat_interleave(25) for values in (before, after, patients)]
    for pair in (paired(before, after, patients), paired(*frames)):
        # The models differ on 3 of 5 patients, and two more are added: sqrt(3 + 2) / 5.
        assert difference([pair], z=1).margin == pytest.approx(5**0.5 / 5)
        assert (pair.before, pair.after) == (0.4, 0.6)
    found = share_interval(75, 125, grouped_pairs(frames[2]))
    assert (found.low, found.high) == pytest.approx(wilson(3, 5))


def cross_validated(draw, patients, most_frames):
    """Two ridge regressions on labels without signal, each with features of its own, trained again for each fold."""
    units = np.repeat(np.arange(patients), draw.integers(1, most_frames + 1, patients))
    y = draw.choice([-1.0, 1.0], patients)[units]

    def right():
        x = draw.normal(size=(patients, 20))[units] + 0.3 * draw.normal(size=(len(units), 20))
        found = np.zeros(len(units))
        for fold in (units % 5 == k for k in range(5)):
            found[fold] = x[fold] @ np.linalg.solve(x[~fold].T @ x[~fold] + 100 * np.eye(20), x[~fold].T @ y[~fold])
        return torch.from_numpy(found * y > 0)

    return paired(right(), right(), torch.from_numpy(units))


@pytest.mark.parametrize(("patients", "most_frames"), [(200, 1), (100, 6)])
def test_folds_that_share_training_images_need_their_wider_intervals(patients, most_frames):
    draw = np.random.default_rng(0)
    pairs = [cross_validated(draw, patients, most_frames) for _ in range(1000)]
    plain, widened = (sum(abs(difference([p], 1.96).sign) for p in found) for found in (pairs, map(of_folds, pairs)))
    assert widened <= 0.05 * len(pairs) < plain


def test_the_simulation_of_whole_runs_claims_nothing_and_doubles_the_variance(monkeypatch):
    world = false_claims.World(owners=2, patients=20, most_frames=3, signal=0.0)
    widened = false_claims.verdict(world, seed=0)
    monkeypatch.setattr(owner_scores, "of_folds", lambda pair: pair)
    plain = false_claims.verdict(world, seed=0)
    assert not false_claims.claims(widened)
    for name in ("own_images", "equal_classes", "other_owners", "personal"):
        assert 1.2 < getattr(widened, name).mean.margin / getattr(plain, name).mean.margin <= 2**0.5
