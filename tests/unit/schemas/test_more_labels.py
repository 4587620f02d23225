"""The number of labels that a small test lacks, checked by drawing that many."""

from collections.abc import Callable
from math import sqrt

import numpy as np
import pytest
import torch

from quorate.schemas.scores.headline import Headline
from quorate.schemas.scores.intervals import Estimate
from quorate.schemas.scores.more_labels import MARGIN, more_labels
from quorate.schemas.scores.noisy import NoisyShare
from quorate.workers.scoring._pairing import share

TRIALS = 60


def _share(is_right: np.ndarray, units: np.ndarray) -> Estimate:
    return share(torch.tensor(is_right), torch.tensor(units))


def _half(score) -> float:
    return (score.high - score.low) / 2


def _of_count(right: int, images: int) -> Headline:
    return Headline(score=_share(np.arange(images) < right, np.arange(images)), images=images, units=images)


def _assert_fits(trial: Callable[[np.random.Generator], float]) -> None:
    """Most trials reach the margin, and the usual one does not ask for twice the labels that it needs."""
    halves = np.array([trial(np.random.default_rng(seed)) for seed in range(TRIALS)])
    assert np.mean(halves <= 1.1 * MARGIN) >= 0.75
    assert MARGIN / sqrt(2) < np.median(halves) <= MARGIN


@pytest.mark.parametrize(("accuracy", "patients", "each"), [(0.88, 18, 1), (0.6, 40, 1), (0.8, 12, 8)])
def test_the_labels_that_it_asks_for_give_five_points(accuracy, patients, each):
    def trial(generator):
        units = np.repeat(np.arange(patients), each)
        is_right = (generator.random(patients) < accuracy)[units]
        added = more_labels(Headline(score=_share(is_right, units), images=len(units))).labels
        is_right = np.concatenate([is_right, generator.random(added) < accuracy])
        return _half(_share(is_right, np.concatenate([units, patients + np.arange(added)])))

    _assert_fits(trial)


def test_they_also_outweigh_the_noise():
    deviation = 12

    def counts(generator, images):
        right = generator.binomial(images, 0.85)
        return np.array([right, images - right]) + generator.normal(0, deviation, 2)

    def trial(generator):
        first = counts(generator, 100)
        score = Estimate(**dict(NoisyShare.of(*first, deviation**2)))
        added = more_labels(Headline(score=score, images=round(first.sum()), is_noisy=True, noise=deviation**2)).labels
        return _half(NoisyShare.of(*counts(generator, 100 + added), deviation**2))

    _assert_fits(trial)


def test_a_large_test_lacks_nothing():
    assert more_labels(_of_count(200, 400)) is None
    assert more_labels(_of_count(175, 350)).labels == 40  # 1.96² / (4 · 0.05²) - 1.96² is 380.3


def test_cross_validated_images_do_not_count():
    assert more_labels(_of_count(175, 350), is_cross_validated=True).labels == 390


def test_an_auc_needs_more_labels_if_each_image_tells_less():
    more = more_labels(Headline(measure="AUC", score=_of_count(50, 100).score, images=400, units=400))
    assert more.labels == pytest.approx(4 * 385 - 400, rel=0.05)
    assert more.command() is None


def test_of_the_missing_scores_only_a_noisy_one_needs_more_labels():
    small = _of_count(9, 18)
    assert more_labels(small.without_score("near_copies")) is None
    assert more_labels(Headline(images=18, is_noisy=True, noise=400, unstated="noise")).labels > 2 * 385 - 18


def test_the_sites_share_the_labels():
    more = more_labels(_of_count(175, 350))
    assert more.command("photos") == "quorate label photos --test 40"
    assert more.command(sites=3) == "quorate label FOLDER --test 14"
