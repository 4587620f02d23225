"""Recall of retrieval against plain sorting, its intervals, and what a site says of it."""

import math

import pytest
import torch
from torch import nn

from quorate.learning import retrieval
from quorate.learning.captions import Captions
from quorate.learning.retrieval import recalls
from quorate.plugin import Examples
from quorate.schemas.from_events.retrieval import mean_recalls
from quorate.schemas.scores.retrieval import LONG_CAPTIONS
from quorate.workers.governance.withheld_scores import allowed_part
from quorate.workers.scoring.owner_scores import Scored
from tests.support.product import ClientResult, Policy, accuracy


def by_sorting(scores, of):
    is_own = torch.arange(len(scores))[:, None] == of
    found = [own.gather(1, s.argsort(descending=True)) for own, s in ((is_own, scores), (is_own.T, scores.T))]
    of_images, of_texts = (torch.stack([f[:, :k].any(dim=1) for k in (1, 5, 10)], dim=1).float() for f in found)
    return torch.cat([of_images, is_own.float() @ of_texts / is_own.sum(dim=1, keepdim=True)], dim=1)


def drawn(images=20):
    draw = torch.Generator().manual_seed(0)
    of = torch.repeat_interleave(1 + torch.arange(images) % 4)
    x = torch.randn(images, 3, generator=draw)
    return x, x[of] + torch.randn(len(of), 3, generator=draw), of


@pytest.mark.parametrize("pairs", [1, 150, 2**22])
def test_recalls_are_those_of_sorting_in_chunks_of_any_size(pairs, monkeypatch):
    monkeypatch.setattr(retrieval, "PAIRS", pairs)
    images, texts, of = drawn()
    torch.testing.assert_close(recalls(images, texts, of), by_sorting(images @ texts.T, of))


def test_ties_count_as_in_a_random_order():
    images, texts, of = drawn()
    images, texts = images.sign(), texts.sign()
    noise = torch.rand(1000, len(images), len(texts), generator=torch.Generator().manual_seed(1))
    expected = torch.stack([by_sorting(images @ texts.T + one, of) for one in noise]).mean(dim=0)
    torch.testing.assert_close(recalls(images, texts, of), expected, atol=0.05, rtol=0)


def test_a_constant_model_is_chance_and_a_broken_one_finds_nothing():
    texts, of = torch.eye(20), torch.arange(20)
    assert recalls(0 * texts, texts, of).mean(dim=0).tolist() == pytest.approx([0.05, 0.25, 0.5] * 2)
    assert not recalls(math.nan * texts, texts, of).any()


def test_accuracy_uses_the_text_side_of_a_model():
    model = nn.Linear(3, 4, bias=False)
    model.text_side = nn.Linear(3, 4, bias=False)
    model.weight.data, model.text_side.weight.data = torch.eye(4, 3), torch.eye(4, 3).flip(1)
    texts = torch.eye(3).flip(0)
    captions = Captions(texts, torch.arange(3), torch.ones(3, dtype=torch.int64))
    assert accuracy(model, Examples(torch.eye(3), torch.cat([texts, torch.arange(3)[:, None]], dim=1), captions)) == 1


def reported(seed=0, copies=1, units=None):
    images, noise = torch.randn(2, 60, 8, generator=torch.Generator().manual_seed(seed))
    counts = copies * (1 + torch.arange(60) % 4)
    captions = Captions(images + 1.5 * noise, torch.repeat_interleave(counts), counts)
    return Scored(images, images, units, captions=captions).recalls(None)


def test_the_intervals_cover_the_recall_of_other_samples():
    found = [mean_recalls([reported(seed)], [60]).final for seed in range(400)]
    for name in found[0]:
        true = sum(one[name].value for one in found) / len(found)
        assert 0.92 < sum(one[name].low < true < one[name].high for one in found) / len(found) < 0.995, name


def test_more_captions_do_not_narrow_an_interval_and_one_patient_widens_it():
    assert reported(copies=5).variances[3:6] == pytest.approx(reported().variances[3:6], rel=1e-4)
    mean = mean_recalls([reported(units=torch.zeros(60, dtype=torch.int64))], [1]).final["mean"]
    assert mean.high - mean.low > 0.8


def evaluated(long=(9, 9, 90), **metrics):
    metrics = {"examples": 60, **dict(zip(LONG_CAPTIONS, long, strict=True)), **metrics}
    baselines = dict.fromkeys(("zero_shot", "alone", "joint", "variance"), 0.1)
    return ClientResult(client="a", metrics=metrics, recalls=reported(), pooled_recalls=reported(), baselines=baselines)


@pytest.mark.parametrize(
    ("counts", "privacy", "has_recalls", "has_long"),
    [
        ({}, None, True, True),
        ({"examples": 4}, None, False, True),
        ({"grouped_pairs": 870}, None, False, True),
        ({"long": (9, 2, 97)}, None, True, False),
        ({"long": (97, 97, 2)}, None, True, False),
        ({}, {"unit": "client"}, True, False),
        ({}, {"unit": "image"}, False, False),
    ],
)
def test_small_counts_and_private_scores_stay_at_a_site(counts, privacy, has_recalls, has_long):
    sent = allowed_part(
        evaluated(**counts), Policy(protection="none", min_count=5), {"objective": "captions", "privacy": privacy}
    )
    assert bool(sent.recalls) == bool(sent.baselines) == has_recalls and not sent.pooled_recalls
    assert [name in sent.metrics for name in LONG_CAPTIONS] == [has_long] * 3
