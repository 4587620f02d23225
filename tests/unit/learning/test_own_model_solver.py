"""The solver of an owner's own model: its results against a plain regression, and the work that it does."""

import math
from collections import Counter

import pytest
import torch
from torch.nn import functional

from quorate.learning.linear import inputs, own_model
from quorate.learning.linear.own_model import fit_alone, image_weights
from quorate.plugin import Examples
from tests.support.product import generator

DIM, PARTS, CLASSES = 24, 3, 3
ZERO_SHOT = 3 * functional.normalize(torch.randn(CLASSES, DIM, generator=generator(1)))
CANDIDATES = torch.tensor([[0.003, 1, 1], [0.003, 0, 1], [0.3, 1, 1], [0.03, 0, 0], [3, 1, 0]])


def drawn(count, seed):
    centres = 0.4 * torch.randn(CLASSES, PARTS, DIM, generator=generator(0))
    y = torch.multinomial(torch.tensor([0.6, 0.3, 0.1]), count, replacement=True, generator=generator(seed, "y"))
    raw = 2 + centres[y] + torch.randn(count, PARTS, DIM, generator=generator(seed, "x"))
    return Examples(functional.normalize(raw, dim=2).flatten(1), y)


def with_labels(examples):
    return Examples(examples.x, functional.one_hot(examples.y, CLASSES).bool())


def with_copies(examples):
    """Each image occurs twice, often with two different labels."""
    return Examples(examples.x[: len(examples) // 2].repeat(2, 1), examples.y)


def scores_of_candidates(train, new, balanced=False):
    return own_model._fit_both_kinds([train], CANDIDATES, zero_shot=ZERO_SHOT, balanced=balanced, until=math.inf)(new)


def scores_of_plain_regression(train, new, candidate, balanced):
    """Minimise the loss as it is defined, in float64 and with automatic gradients."""
    penalty, prior, takes_statistics = candidate.tolist()
    both = torch.cat([train.x, new]).double()
    zero_shot = prior * both[:, :DIM] @ ZERO_SHOT.double().T
    x = functional.normalize(both if takes_statistics else both[:, :DIM])
    x -= x[: len(train)].mean(dim=0)
    variances = x[: len(train)].square().mean(dim=0)
    x *= inputs.standardising(variances, DIM) if takes_statistics else variances.sum().rsqrt()
    x = functional.pad(x, (0, 1), value=inputs.BIAS_INPUT)
    w = torch.zeros(x.shape[1], CLASSES, dtype=torch.float64, requires_grad=True)
    search = torch.optim.LBFGS([w], max_iter=300, history_size=20, line_search_fn="strong_wolfe")

    def loss():
        search.zero_grad()
        scores = (zero_shot + x @ w)[: len(train)]
        if train.y.dim() == 1:
            each = functional.cross_entropy(scores, train.y, reduction="none")
        else:
            each = functional.binary_cross_entropy_with_logits(scores, train.y.double(), reduction="none").sum(dim=1)
        total = each @ image_weights(train.y, balanced).double() + penalty * w.square().sum() / 2
        total.backward()
        return total

    search.step(loss)
    return (zero_shot + x @ w.detach())[len(train) :].float()


@pytest.mark.parametrize(
    ("train", "balanced", "few"),
    [
        pytest.param(drawn(20, 1), False, 100, id="fewer images than features"),
        pytest.param(drawn(60, 1), True, 100, id="balanced"),
        pytest.param(with_copies(drawn(20, 1)), False, 100, id="copies"),
        pytest.param(with_labels(drawn(20, 1)), True, 100, id="several labels"),
        pytest.param(drawn(90, 1), False, 100, id="more images than features"),
        pytest.param(drawn(90, 1), False, 10, id="too many for a Gram matrix"),
    ],
)
def test_each_candidate_is_the_plain_regression(monkeypatch, train, balanced, few):
    monkeypatch.setattr(own_model, "_FEW", few)
    monkeypatch.setattr(own_model, "TOLERANCE", 1e-7)
    monkeypatch.setattr(own_model, "STEPS", 300)
    new = drawn(50, 2).x
    expected = torch.stack([scores_of_plain_regression(train, new, one, balanced) for one in CANDIDATES])
    torch.testing.assert_close(scores_of_candidates(train, new, balanced), expected, atol=0.03, rtol=0)


def test_few_images_need_one_gram_matrix_for_each_kind_one_factor_for_each_penalty_and_no_axes(monkeypatch):
    calls = Counter()

    def count(module, name):
        function = getattr(module, name)
        monkeypatch.setattr(module, name, lambda *given, **keys: calls.update([name]) or function(*given, **keys))

    count(inputs, "lower_gram")
    for name in ("cholesky", "eigh", "svd"):
        count(torch.linalg, name)
    scores_of_candidates(drawn(20, 1), drawn(1, 2).x)
    assert calls == {"lower_gram": 2, "cholesky": len(CANDIDATES[:, 0].unique())}


def test_settled_candidates_take_no_more_steps_and_the_model_stays_the_same(monkeypatch):
    advance, steps, new = own_model._Search.advance, [], drawn(200, 3).x

    def counting(search, *arguments):
        steps.append(len(search.places))
        advance(search, *arguments)

    def probabilities_and_steps():
        steps.clear()
        return fit_alone(drawn(60, 1), drawn(20, 2), ZERO_SHOT).head(new).softmax(dim=1), sum(steps)

    monkeypatch.setattr(own_model._Search, "advance", counting)
    found, taken = probabilities_and_steps()
    monkeypatch.setattr(own_model, "SETTLED", -1.0)
    expected, most = probabilities_and_steps()
    assert taken < 0.7 * most
    torch.testing.assert_close(found, expected, atol=0.01, rtol=0)


def test_one_short_step_does_not_stop_a_candidate(monkeypatch):
    advance, train, new = own_model._Search.advance, drawn(20, 1), drawn(50, 2).x
    expected = scores_of_candidates(train, new)

    def with_a_short_first_step(search, *arguments):
        advance(search, *arguments)
        if search.earlier_gain.isinf().all():
            search.gain[0] = 0

    monkeypatch.setattr(own_model._Search, "advance", with_a_short_first_step)
    assert torch.equal(scores_of_candidates(train, new), expected)


def test_the_lower_triangle_of_a_gram_matrix_is_whole(monkeypatch):
    monkeypatch.setattr(inputs, "GRAM_ROWS", 7)
    x = drawn(20, 1).x
    torch.testing.assert_close(inputs.lower_gram(x).tril(), (x @ x.T).tril())


@pytest.mark.parametrize("validating", [0, 10])
def test_images_beside_the_validation_images_train_the_model_but_take_no_part_in_its_validation(validating):
    train, val, beside = drawn(15, 1), drawn(10, 2).select(torch.arange(validating)), drawn(15, 3)
    beside = Examples(beside.x, (beside.y + 1) % CLASSES)
    without, own = fit_alone(train, val, ZERO_SHOT), fit_alone(train, val, ZERO_SHOT, beside_val=beside)
    assert torch.equal(own.validation, without.validation)
    right = [(model.head(beside.x).argmax(dim=1) == beside.y).float().mean() for model in (without, own)]
    assert right[0] < 0.4 and right[1] > 0.8
