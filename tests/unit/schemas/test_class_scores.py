"""Scores of classes: against scikit-learn on the predictions of all owners together, and by hand."""

import pytest
import torch
from hypothesis import given, settings
from hypothesis import strategies as st
from pydantic import ValidationError
from sklearn import metrics
from sklearn.metrics import f1_score, precision_score, recall_score, roc_auc_score

from quorate.schemas.scores.class_scores import Predictions, add_up, class_scores, macro, pooled_histograms
from quorate.schemas.scores.thresholds import ThresholdTest, decisions
from quorate.workers.scoring import predictions
from quorate.workers.scoring.predictions import count_predictions

NAMES = ("ant", "bee", "cow", "dog")


def test_the_scores_of_one_owner_are_those_of_scikit_learn(monkeypatch: pytest.MonkeyPatch) -> None:
    generator = torch.Generator().manual_seed(0)
    y = torch.randint(3, (200,), generator=generator)  # no dog is there, but some are seen
    logits = torch.randn(200, 4, generator=generator).round(decimals=1) + torch.eye(4)[y]  # rounded, for equal ones
    logits[:20] = logits[0]
    monkeypatch.setattr(predictions, "COMPARISONS", 7 * len(y))  # several parts, and the last one smaller
    classes, predicted = class_scores(NAMES, [count_predictions(logits, y)]), logits.argmax(dim=1)
    options = {"average": None, "labels": [0, 1, 2], "zero_division": 0}
    assert [c.recall for c in classes[:3]] == pytest.approx(recall_score(y, predicted, **options))
    assert [c.precision for c in classes[:3]] == pytest.approx(precision_score(y, predicted, **options))
    assert [c.f1 for c in classes[:3]] == pytest.approx(f1_score(y, predicted, **options))
    probabilities = logits.double().softmax(dim=1)
    aucs = [roc_auc_score(y == c, probabilities[:, c]) for c in range(3)]
    assert [c.auc for c in classes[:3]] == pytest.approx(aucs, abs=5e-5)  # four digits are kept
    assert (classes[3].images, classes[3].recall, classes[3].auc, classes[3].f1) == (0, None, None, 0)
    means = macro(classes)
    assert means.f1 == pytest.approx(f1_score(y, predicted, average="macro", labels=[0, 1, 2]))
    assert means.auc == pytest.approx(sum(aucs) / 3, abs=5e-5)


def test_without_histograms_the_aucs_of_owners_are_weighted_by_pairs() -> None:
    # Ann has 2 ants and 1 bee: 2 pairs. Bob has 1 ant and 4 bees: 4 pairs. Cleo has only ants, so nothing to compare.
    ann = Predictions(cells=((0, 0, 1), (0, 1, 1), (1, 1, 1)), auc={0: 0.5, 1: 1.0})
    bob = Predictions(cells=((0, 1, 1), (1, 1, 4)), auc={0: 0.8, 1: 0.25})
    cleo = Predictions(cells=((0, 0, 2),))
    assert add_up([ann, bob, cleo]) == ((0, 0, 3), (0, 1, 2), (1, 1, 5))
    ant, bee, *absent = class_scores(NAMES, [ann, bob, cleo], zero_shot=[cleo])
    assert (ant.images, ant.recall, ant.precision, ant.zero_shot) == (5, 3 / 5, 1, 1)
    assert (bee.images, bee.recall, bee.precision, bee.zero_shot) == (5, 1, 5 / 7, None)
    assert ant.auc == pytest.approx((0.5 * 2 + 0.8 * 4) / 6) and bee.auc == pytest.approx((1.0 * 2 + 0.25 * 4) / 6)
    assert all(c.f1 is None for c in absent)
    assert macro([ant, bee, *absent]).recall == pytest.approx(0.8)


def test_without_predictions_nothing_is_known() -> None:
    assert count_predictions(torch.zeros(0, 1), torch.zeros(0, dtype=torch.int64)) == Predictions()
    assert class_scores(NAMES, []) == () and macro([]).f1 is None


@pytest.mark.parametrize("cell", [(-1, 0, 1), (0, 2**20, 1), (0, 0, 0), (0, 0), (0, 0, 1, 1)])
def test_a_cell_that_cannot_be_is_refused(cell: tuple[int, ...]) -> None:
    with pytest.raises(ValidationError):
        Predictions.model_validate({"cells": [cell]})


def test_the_stored_form_of_many_classes_is_small() -> None:
    # 345 classes have 119,025 cells. Of 3,450 images at most 3,450 cells are not 0.
    y = torch.arange(3450) % 345
    logits = torch.randn(3450, 345, generator=torch.Generator().manual_seed(0)) + 5 * torch.eye(345)[y]
    assert len(count_predictions(logits, y, with_histograms=False).model_dump_json()) < 20_000
    assert len(count_predictions(logits, y).model_dump_json()) < 150_000  # once per task, for 1,190,250 logits


@settings(max_examples=25, deadline=None)
@given(st.integers(0, 999), st.integers(2, 4), st.integers(1, 9), st.sampled_from([0.3, 3, 300]), st.booleans())
def test_every_score_of_several_owners_is_that_of_scikit_learn(
    seed: int, count: int, owners: int, scale: float, several_labels: bool
) -> None:
    generator = torch.Generator().manual_seed(seed)
    y = torch.randint(count, (120,), generator=generator).sort().values  # so most owners have a single class
    logits = scale * (torch.randn(120, count, generator=generator) + torch.eye(count)[y])
    has, taken = torch.eye(count)[y].bool(), torch.eye(count)[logits.argmax(dim=1)].bool()
    odds = torch.stack([logits[:, c] - logits[:, torch.arange(count) != c].logsumexp(dim=1) for c in range(count)], 1)
    if several_labels:
        y = has = has[:, :-1] ^ (torch.rand(120, count - 1, generator=generator) < 0.1)
        odds = logits[:, :-1] - logits[:, -1:]
        taken = odds > 0
    sent = [
        count_predictions(*own).model_dump_json() for own in zip(logits.chunk(owners), y.chunk(owners), strict=True)
    ]
    for c, found in enumerate(class_scores(NAMES[: has.shape[1]], list(map(Predictions.model_validate_json, sent)))):
        expected = metrics.precision_recall_fscore_support(has[:, c], taken[:, c], average="binary", zero_division=0)
        assert (found.precision or 0, found.recall, found.f1) == pytest.approx(expected[:3])
        assert found.auc_error is not None and found.auc_error < 0.002
        assert found.auc == pytest.approx(roc_auc_score(has[:, c], odds[:, c]), abs=found.auc_error + 1e-9)
        if several_labels:
            precision = metrics.average_precision_score(has[:, c], odds[:, c])
            assert found.average_precision == pytest.approx(precision, abs=0.02)


def test_an_auc_is_not_called_pooled_if_an_owner_sends_no_histograms() -> None:
    new, old = (count_predictions(torch.eye(2), torch.arange(2), with_histograms=sends) for sends in (True, False))
    assert [macro(class_scores(NAMES[:2], [new, other])).auc_error for other in (new, old)] == [0, None]


@pytest.mark.parametrize("score", ["f1", "balanced_accuracy"])
def test_a_threshold_is_the_best_on_validation_images_and_is_scored_on_test_images(score: str) -> None:
    y = (torch.arange(60) % 6 == 0).long()
    noise = torch.randn(2, 60, 2, generator=torch.Generator().manual_seed(0))
    val, test = noise + torch.eye(2)[y] - torch.tensor([0, 6])  # the rare class is never the likeliest
    counted = ThresholdTest(
        validation=pooled_histograms([count_predictions(val, y)]), test=pooled_histograms([count_predictions(test, y)])
    )
    _, rare = (decided.scores for decided in decisions(score, 2, [counted]))
    measure, chances = getattr(metrics, f"{score}_score"), val.softmax(dim=1)[:, 1]
    assert measure(y, chances > rare.probability) == pytest.approx(max(measure(y, chances >= p) for p in chances[::6]))
    taken = test.softmax(dim=1)[:, 1] > rare.probability
    assert taken.any() and (rare.recall, rare.precision) == (recall_score(y, taken), precision_score(y, taken))
