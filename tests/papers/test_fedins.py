"""FedIns (arXiv 2308.06051) against its invariants, numbers derived here."""

from typing import Any

import pytest
import torch
from pydantic import ValidationError
from torch.nn import functional

from quorate import ConfigError
from quorate.learning.methods.fedins import FedIns, Pool
from quorate.plugin import Choice, Cosine
from tests.support.product import ALL, load
from tests.support.toys import client, examples, experiment, setting

OF = setting(experiment(seed=3), classes=4)
X, Y = examples(OF, 60, 7).x, examples(OF, 60, 7).y


def fedins(**params: Any) -> FedIns:
    made: FedIns = load("quorate.learning.methods", Choice(name="fedins", params={"slots": 6, "chosen": 2, **params}))
    return made


def pool(method: FedIns) -> Pool:
    made = method.restore(OF, ALL, method.init(OF).tensors[ALL])
    assert isinstance(made, Pool)
    return made


def test_with_neutral_scales_and_shifts_it_is_zero_shot() -> None:
    made = pool(fedins())
    with torch.no_grad():
        made.scales.fill_(1)
        made.shifts.zero_()
        assert torch.allclose(made(X), Cosine(OF.texts, OF.scale)(X), atol=1e-4)


def test_the_logits_of_an_image_are_those_of_its_own_slots_whatever_else_is_in_the_batch() -> None:
    made = pool(fedins())
    with torch.no_grad():
        together = made(X)
        for x, logits in zip(X[:10], together[:10], strict=True):
            best = functional.cosine_similarity(x[None], made.keys).topk(2).indices
            scale, shift = made.scales[best].mean(0), made.shifts[best].mean(0)
            adapted = scale * x / x.norm() * OF.dim**0.5 + shift
            expected = (OF.scale / OF.dim**0.5 * made.heads[best] @ adapted + made.biases[best]).mean(0)
            assert torch.allclose(logits, expected, atol=1e-3)
            assert torch.allclose(made(x[None])[0], logits, atol=1e-4)
    assert len({tuple(row.nonzero().flatten().tolist()) for row in made.weights(X)[0]}) > 2, "images choose differently"


def test_only_chosen_slots_get_gradients() -> None:
    made = pool(fedins(slots=20))
    loss = functional.cross_entropy(made(X[:3]), Y[:3]) + 1 - made.matched
    loss.backward()  # type: ignore[no-untyped-call]
    chosen = made.weights(X[:3])[0].sum(dim=0) > 0
    assert 0 < int(chosen.sum()) <= 6
    for name, parameter in made.named_parameters():
        assert parameter.grad is not None
        used = parameter.grad.flatten(1).abs().sum(dim=1) > 0
        assert torch.equal(used, chosen), name


def test_the_choice_depends_on_the_keys_alone() -> None:
    made = pool(fedins())
    before = made.weights(X)[0]
    with torch.no_grad():
        for parameter in (made.scales, made.shifts, made.heads, made.biases):
            parameter.add_(torch.randn(parameter.shape))
    assert torch.equal(made.weights(X)[0], before)


def test_training_brings_the_keys_nearer_and_reports_how_evenly_the_slots_are_used() -> None:
    method = fedins(epochs=10)
    asked = client(OF, "ann", method.init(OF).tensors[ALL])
    update = method.train(asked)
    trained = method.restore(OF, ALL, {k: t + update.tensors[k] for k, t in asked.incoming.items()})
    assert isinstance(trained, Pool)
    with torch.no_grad():
        before, after = (float(p.weights(asked.train.x)[1].mean()) for p in (pool(method), trained))
    assert after > before + 0.1
    assert 0 < update.metrics["usage"] <= 1


def test_an_update_has_as_many_numbers_as_the_slots_need() -> None:
    method = fedins()
    update = method.train(client(OF, "ann", method.init(OF).tensors[ALL]))
    assert sum(t.numel() for t in update.tensors.values()) == 6 * (3 * OF.dim + 4 * OF.dim + 4)


def test_more_chosen_than_there_are_is_an_error() -> None:
    with pytest.raises((ConfigError, ValidationError), match="chosen is 7, but there are 6 slots"):
        fedins(chosen=7)
