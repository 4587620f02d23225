"""Losses and scores of several labels and of captions, against scikit-learn, open_clip and small examples."""

import pytest
import torch
from open_clip.loss import ClipLoss
from pydantic import ValidationError
from sklearn import metrics

from quorate.learning import objectives
from quorate.schemas.scores.class_scores import Predictions, mean_scores
from quorate.workers.scoring.predictions import count_predictions


def test_the_scores_of_several_labels_are_those_of_scikit_learn():
    draw = torch.Generator().manual_seed(0)
    y = torch.rand(60, 3, generator=draw) < 0.3
    odds = (torch.randn(60, 3, generator=draw) + y).round()  # with ties
    logits = torch.cat([odds, torch.zeros(60, 1)], dim=1) + 20
    scores = mean_scores("abc", [count_predictions(logits, y)])
    expected = metrics.precision_recall_fscore_support(y, odds > 0, average="macro")[:3]
    assert (scores.precision, scores.recall, scores.f1) == pytest.approx(expected)
    assert scores.average_precision == pytest.approx(metrics.average_precision_score(y, odds), abs=1e-4)
    assert scores.auc == pytest.approx(metrics.roc_auc_score(y, odds), abs=1e-4)
    assert float(objectives.loss(logits, y)) == pytest.approx(3 * metrics.log_loss(y.ravel(), odds.sigmoid().ravel()))


def test_the_likeliest_class_must_be_a_label_and_an_image_without_labels_must_get_none():
    logits = torch.tensor([[2.0, 1, 5], [2, 1, 0], [2, 1, 5], [2, 1, 0]])
    y = torch.tensor([[1, 1], [0, 1], [0, 0], [0, 0]]).bool()
    assert objectives.is_right(logits, y).tolist() == [True, False, True, False]


def test_the_loss_of_captions_is_that_of_open_clip():
    images, y = torch.randn(6, 9, generator=torch.Generator().manual_seed(0)).split([4, 5], dim=1)
    torch.testing.assert_close(objectives.loss(3 * images, y), ClipLoss()(images, y[:, :-1], 3.0))


def test_images_with_the_same_caption_do_not_compete(monkeypatch):
    monkeypatch.setattr(objectives, "PAIRS", 2)
    y = torch.tensor([[0.0, 1, 7], [0, 1, 7], [1, 0, 8]])
    of_images, of_captions = objectives.retrieval_ranks(torch.tensor([[0.0, 5], [4, 3], [2, 1]]), y)
    assert (of_images.tolist(), of_captions.tolist()) == ([1, 2, 1], [1, 2])  # the second image fits the other caption


def test_captions_that_the_backbone_cannot_distinguish_are_not_found():
    assert not objectives.is_right(torch.eye(2), torch.tensor([[1.0, 0, 7], [1, 0, 8]])).any()


@pytest.mark.parametrize(("images", "taken", "right"), [(1, 2, 2), (2, 1, 2), (9, 1, 1), (3, 3, 0)])
def test_impossible_counts_of_a_label_are_refused(images, taken, right):
    with pytest.raises(ValidationError, match="contradict"):
        Predictions(images=4, labels={0: {"images": images, "taken": taken, "right": right}})


@pytest.mark.parametrize("cell", ["('bag', 'hat')", "{'bag', 'hat'}", "{bag,hat}", "()"])
def test_tuples_and_sets_do_not_become_classes(cell):
    from quorate.data.reading.cells import split_labels
    from quorate.schemas.errors import DataError

    with pytest.raises(DataError, match="is a tuple or a set"):
        split_labels(cell, None, "")
