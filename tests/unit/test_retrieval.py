"""Recall of retrieval against plain sorting, and models with a text side of their own."""

import math

import pytest
import torch
from torch import nn

from quorate.learning import retrieval
from quorate.learning.captions import Captions
from quorate.learning.method import Examples
from quorate.learning.retrieval import recalls
from quorate.learning.training import accuracy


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
