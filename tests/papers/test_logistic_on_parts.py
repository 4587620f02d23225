"""`logistic` and an owner's own model on features with statistics of inner blocks, against scikit-learn."""

from dataclasses import replace

import pytest
import torch
from sklearn.linear_model import LogisticRegression
from torch.nn import functional

from quorate.data.encoding._statistics import UnitParts
from quorate.learning.linear import own_model
from quorate.learning.linear.admm import VARIANCE_FLOOR
from quorate.learning.linear.model_tensors import ModelTensors
from quorate.learning.linear.own_model import fit_alone
from quorate.learning.linear.visitors import visitors_model
from quorate.learning.method import added
from quorate.plugin import Client, Examples
from tests.support import toys
from tests.support.product import ALL, Logistic, generator

DIM, STATISTICS, CLASSES = 16, (24,) * 4, 3
WIDTHS = (DIM, *STATISTICS)
CENTRES = torch.randn(CLASSES, sum(WIDTHS), generator=generator(0))
MIXING = torch.randn(5, sum(WIDTHS), generator=generator(1))
SPREADS = torch.logspace(-1, 0, sum(WIDTHS))[torch.randperm(sum(WIDTHS), generator=generator(2))]
ONE = {"penalties": [0.3], "whitened_penalties": [], "inner_penalties": [0.3], "priors": [0]}


def drawn(count, seed, in_embedding=0.1, in_statistics=0.25):
    """The parts share a large mean and five factors, and their numbers differ tenfold in spread."""
    y = torch.randint(CLASSES, (count,), generator=generator(seed, "y"))
    signal = torch.tensor([in_embedding] * DIM + [in_statistics] * sum(STATISTICS))
    noise = torch.randn(count, sum(WIDTHS), generator=generator(seed, "x"))
    shared = torch.randn(count, len(MIXING), generator=generator(seed, "factors")) @ MIXING
    return Examples(UnitParts(WIDTHS)(3 + SPREADS * (signal * CENTRES[y] + noise + 0.5 * shared)), y)


def embedding(examples):
    return Examples(examples.x[:, :DIM], examples.y)


def setting(statistics=STATISTICS):
    return replace(toys.setting(classes=CLASSES), statistics=statistics)


def federated(train, val, versions=20, is_away=lambda owner, version: False, owners=4, **params):
    """The tensors after a run of some owners, who each have a stretch of the images sorted by class."""
    method, agreed = Logistic(Logistic.Params(**params)), setting(STATISTICS if train.x.shape[1] > DIM else ())
    state, private = method.init(agreed), {}
    shares = [[Examples(e.x[i], e.y[i]) for i in e.y.argsort(stable=True).tensor_split(owners)] for e in (train, val)]
    for version in range(versions):
        total = {}
        for owner, (own, own_val) in enumerate(zip(*shares, strict=True)):
            if not is_away(owner, version):
                client = Client("c", version, agreed, state.tensors[ALL], own, own_val, private.get(owner, {}))
                update = method.train(client)
                total, private[owner] = added(total, update.tensors), update.private
        state = method.merge(state, {ALL: total}, 1.0)
    return state.tensors[ALL]


def probabilities(tensors, x, **params):
    return Logistic(Logistic.Params(**params)).restore(setting(), ALL, tensors)(x).detach().softmax(dim=1)


def accuracy(scores, examples):
    return float((scores.argmax(dim=1) == examples.y).float().mean())


def pooled(train, test, penalty):
    """scikit-learn on the whole feature. The embedding has the total variance 1, and so has each standardised part."""
    variances = torch.split(train.x.double().var(dim=0, correction=0), WIDTHS)
    standardised = (len(v) * v + VARIANCE_FLOOR * v.sum() for v in variances[1:])
    scale = (len(WIDTHS) * torch.cat([variances[0].sum().expand(DIM), *standardised])).rsqrt()
    model = LogisticRegression(alpha=penalty, tol=1e-9, max_iter=5000).fit((train.x * scale).numpy(), train.y.numpy())
    return torch.from_numpy(model.predict_proba((test.x * scale).numpy()))


@pytest.mark.parametrize("images", [60, 1500], ids=["fewer images than features", "many more"])
def test_moments_within_each_part_lead_to_the_regression_on_the_whole_feature(images):
    train, test = drawn(images, 2), drawn(500, 3)
    found = probabilities(federated(train, drawn(200, 9), versions=80, owners=2, **ONE), test.x, **ONE)
    assert (found - pooled(train, test, 0.3)).abs().max() < 0.02


@pytest.mark.parametrize("is_away", [lambda owner, version: False, lambda owner, version: owner == version % 4])
def test_twenty_rounds_reach_the_pooled_accuracy_also_with_owners_away_in_turn(is_away):
    train, test = drawn(1500, 2), drawn(3000, 3)
    found = probabilities(federated(train, drawn(200, 9), is_away=is_away), test.x)
    assert accuracy(found, test) > accuracy(pooled(train, test, 0.3), test) - 0.015


def test_visitors_get_the_model_of_a_run_without_inner_blocks():
    train, val, test = drawn(200, 2), drawn(200, 9), drawn(500, 3)
    both, narrow = federated(train, val, 5), federated(embedding(train), embedding(val), 5)
    torch.testing.assert_close(ModelTensors(both).on_embedding(), narrow)
    visitors = visitors_model(Logistic(Logistic.Params()), setting(), ALL, both)
    assert accuracy(visitors(test.x), test) < accuracy(probabilities(both, test.x), test) - 0.15


def test_owners_get_that_model_too_if_the_statistics_validate_worse():
    train, val = (drawn(count, count, in_embedding=1.0, in_statistics=0.0) for count in (40, 200))
    assert not federated(train, val)["inner_blocks.weight"].any()


def test_the_first_update_has_no_moments_between_parts():
    method = Logistic(Logistic.Params())
    form = method.form(method.init(setting()).tensors[ALL])
    assert (
        sum(t.numel() for name, t in form.items() if name in method.traits.once)
        == 17 * 18 // 2 + 4 * (25 * 26 // 2) + CLASSES
    )


def test_impossible_moments_of_the_statistics_are_refused():
    method = Logistic(Logistic.Params())
    model = method.init(setting()).tensors[ALL]
    update = method.train(Client("c", 0, setting(), model, drawn(20, 2), drawn(5, 3))).tensors
    assert method.implausible(update, model) == ""
    assert "impossible" in method.implausible(update | {"inner_blocks.gram": 2 * update["inner_blocks.gram"]}, model)


@pytest.mark.parametrize("few", [1024, 30], ids=["all images give axes", "a sample does"])
def test_an_owner_alone_gains_as_much_from_the_statistics_as_scikit_learn(monkeypatch, few):
    monkeypatch.setattr(own_model, "_FEW", few)
    monkeypatch.setattr("quorate.learning.linear.inputs.AXES_FROM", few)
    train, val, test = drawn(400, 2), drawn(130, 9), drawn(3000, 3)
    own = fit_alone(train, val, functional.normalize(setting().texts))
    best = max(accuracy(pooled(train, test, penalty), test) for penalty in (0.3, 0.03, 0.003))
    assert accuracy(own.head(test.x), test) > best - 0.015


def test_an_owner_alone_keeps_to_the_embedding_if_the_statistics_say_nothing():
    train, val, test = (drawn(count, count, in_embedding=1.0, in_statistics=0.0) for count in (30, 300, 500))
    wide, narrow = fit_alone(train, val, setting().texts), fit_alone(embedding(train), embedding(val), setting().texts)
    torch.testing.assert_close(wide.head(test.x).softmax(1), narrow.head(test.x[:, :DIM]).softmax(1), atol=0.02, rtol=0)
