"""Gaussian discriminant analysis beside zero-shot (arXiv 2402.04087), from the sums of all clients."""

import numpy as np
import pytest
import torch
from torch.nn import functional

from quorate.learning.methods.gda import Gda
from quorate.orchestrator.aggregators.mean import Mean
from quorate.plugin import Client, Examples, Setting
from tests.support.product import ALL, accuracy
from tests.support.toys import examples, setting


def merged(of: Setting, *parts: Examples, strength: float = 1.0) -> torch.nn.Module:
    """The model after one round of clients with these examples."""
    method = Gda(Gda.Params(strength=strength))
    state = method.init(of)
    fold = method.fold(Mean(Mean.Params()), state, ALL)
    for i, part in enumerate(parts):
        update = method.train(Client(f"c{i}", 0, of, state.tensors[ALL], part, examples(of, 0, 0)))
        fold.add(f"c{i}", update.tensors, 1.0, 1.0)
    return method.restore(of, ALL, method.merge(state, {ALL: fold.result()}, 1.0).tensors[ALL])


def test_the_logits_are_zero_shot_plus_the_log_densities_of_the_gaussians() -> None:
    of, new = setting(), examples(setting(), 20, 1)
    data = examples(of, 60, 0)
    x, y = functional.normalize(data.x.double(), dim=1).numpy(), data.y.numpy()
    means = np.stack([x[y == k].mean(axis=0) for k in range(3)])
    within = (x - means[y]).T @ (x - means[y]) / len(x)
    covariance = within + np.eye(x.shape[1]) * np.trace(np.cov(x.T, bias=True)) / len(x)
    f = functional.normalize(new.x.double(), dim=1).numpy()
    away = f[:, None] - means
    densities = (
        -np.einsum(
            "nkd,nkd->nk", away, np.linalg.solve(covariance, away.reshape(-1, f.shape[1]).T).T.reshape(away.shape)
        )
        / 2
    )
    expected = densities + of.scale * f @ of.texts.double().numpy().T
    with torch.no_grad():
        found = merged(of, Examples(data.x[:25], data.y[:25]), Examples(data.x[25:], data.y[25:]))(new.x).numpy()
    assert found - found[:, :1] == pytest.approx(expected - expected[:, :1], abs=2e-3)  # the same up to a constant


def test_version_0_is_zero_shot() -> None:
    of, new = setting(), examples(setting(), 20, 1)
    method = Gda(Gda.Params())
    with torch.no_grad():
        logits = method.restore(of, ALL, method.init(of).tensors[ALL])(new.x)
    assert torch.allclose(logits, of.scale * functional.normalize(new.x, dim=1) @ of.texts.T)


def test_a_class_without_images_is_still_found() -> None:
    count, dim, draw = 30, 48, torch.Generator().manual_seed(0)
    texts = functional.normalize(torch.randn(count, dim, generator=draw), dim=1)
    of = setting(classes=count)
    of = type(of)(**{**vars(of), "texts": texts, "dim": dim})
    looks = texts + 1.2 * torch.randn(count, dim, generator=draw) / dim**0.5  # not quite what the texts say

    def pictures(labels: torch.Tensor) -> Examples:
        return Examples(looks[labels] + 2.0 * torch.randn(len(labels), dim, generator=draw) / dim**0.5, labels)

    seen, unseen = pictures(torch.arange(25).repeat(8)), pictures(torch.arange(25, count).repeat(40))
    model, known = merged(of, seen, strength=0.5), pictures(torch.arange(25).repeat(20))
    before = merged(of, seen, strength=1e-9)
    assert accuracy(model, known) > accuracy(before, known) + 0.05
    assert accuracy(model, unseen) > accuracy(before, unseen) / 2


def test_one_image_of_each_class_is_enough() -> None:
    of = setting()
    one = examples(of, 60, 0)
    first = torch.stack([(one.y == k).nonzero()[0, 0] for k in range(3)])
    with torch.no_grad():
        assert merged(of, Examples(one.x[first], one.y[first]))(one.x).isfinite().all()
