"""The models that `logistic` trains for cross-validation, against runs that never get the left-out images."""

from dataclasses import replace

import pytest
import torch
from torch.nn import functional

from quorate.learning.linear import folds, moments, stand_ins
from quorate.learning.methods import logistic
from quorate.plugin import Client, Examples
from tests.support import toys
from tests.support.product import ALL, Logistic, generator

CLASSES, DIM, COUNT = 3, 16, 100
ONE = {"penalties": [0.3], "whitened_penalties": [], "priors": [0.5]}
FOLD_OF = torch.arange(COUNT) % 5


def drawn(count, seed, parts=1):
    centres = torch.randn(CLASSES, parts * DIM, generator=generator(0)) * 0.5
    y = torch.randint(CLASSES, (count,), generator=generator(seed, "y"))
    x = 3 + centres[y] + torch.randn(count, parts * DIM, generator=generator(seed, "x"))
    return Examples(functional.normalize(x.view(count, parts, DIM), dim=2).flatten(1), y)


def trained(train, fold_of=None, val=None, versions=20, *, has_folds=True, **params):
    """The method, its setting and its last model. The features' width says whether they have statistics."""
    setting = toys.setting(toys.experiment(method={"name": "logistic"}, use_all_labels=has_folds), classes=CLASSES)
    setting = replace(setting, statistics=(DIM,) * (train.x.shape[1] // DIM - 1))
    method, val = Logistic(Logistic.Params(**params)), Examples(train.x[:0], train.y[:0]) if val is None else val
    state, private = method.init(setting), {}
    for version in range(versions):
        update = method.train(Client("c", version, setting, state.tensors[ALL], train, val, private, folds=fold_of))
        state, private = method.merge(state, {ALL: update.tensors}, 1.0), update.private
    return method, setting, state.tensors[ALL]


def probabilities(run, without=(), parts=1):
    method, setting, model = run
    module = method.restore(setting, ALL, method.without(model, without) if without else model)
    return module.requires_grad_(False)(drawn(300, 7, parts).x).softmax(dim=1)


def test_the_delivered_model_is_the_regression_on_all_images():
    train = drawn(COUNT, 1)
    with_folds, plain = trained(train, FOLD_OF, **ONE), trained(train, has_folds=False, **ONE)
    assert (probabilities(with_folds) - probabilities(plain)).abs().max() < 1e-4


def test_a_model_without_two_folds_is_nearly_the_regression_on_the_other_three():
    """Only the scale of the penalty comes from the features of all images."""
    train, others = drawn(COUNT, 1), FOLD_OF < 3
    left_out = probabilities(trained(train, FOLD_OF, **ONE), without=(3, 4))
    plain = probabilities(trained(Examples(train.x[others], train.y[others]), has_folds=False, **ONE))
    everything = probabilities(trained(train, has_folds=False, **ONE))
    assert (left_out - plain).abs().max() < 0.02
    assert (everything - plain).abs().max() > 0.1


@pytest.mark.parametrize("parts", [1, 3])
def test_no_label_of_a_fold_has_any_part_in_the_model_that_it_tests(parts):
    """Neither in its weights nor in the choice of its settings. The labels do change every other model."""
    train = drawn(COUNT, 1, parts)
    changed = Examples(train.x, torch.where(FOLD_OF == 2, (train.y + 1) % CLASSES, train.y))
    one, other = (trained(examples, FOLD_OF, versions=6) for examples in (train, changed))
    assert torch.equal(probabilities(one, (2,), parts), probabilities(other, (2,), parts))
    for without in ((), (0,), (1,), (3,), (4,)):
        assert (probabilities(one, without, parts) - probabilities(other, without, parts)).abs().max() > 0.05


def test_the_folds_choose_a_strong_penalty_for_random_labels_and_a_weak_one_for_clear_ones():
    params = ONE | {"penalties": [30.0, 0.003], "priors": [0]}
    train = drawn(COUNT, 1)
    for labels, penalty in ((train.y, 0.003), (drawn(COUNT, 2).y, 30.0)):
        clear = Examples(train.x + 0.3 * functional.one_hot(train.y, DIM), labels)
        method, _, model = trained(clear, FOLD_OF, versions=8, **params)
        chosen = [found["solver.chosen"][0] for found in (model, *(method.without(model, [k]) for k in range(5)))]
        assert chosen == pytest.approx([penalty] * 6)


def test_a_client_without_folds_trains_all_models_and_chooses_with_its_validation_images():
    train, val = drawn(COUNT, 1), drawn(40, 2)
    with_folds, plain = trained(train, None, val, 6), trained(train, None, val, 6, has_folds=False)
    for without in ((), (1,)):
        assert (probabilities(with_folds, without) - probabilities(plain)).abs().max() < 1e-4


def test_each_fold_is_left_out_by_two_models_and_chooses_only_with_these():
    numbers = torch.arange(folds.VALIDATION + 1)
    assert (~folds.learns(numbers)).sum(dim=1).tolist() == [2, 2, 2, 2, 2, 0, 6]
    assert not (folds.votes(numbers).amax(dim=1).bool() & folds.learns(numbers)).any()
    assert folds.votes(numbers).sum(dim=2)[2].tolist() == [1, 0, 1, 0, 1, 0]  # the delivered model, and both neighbours


def test_the_outline_has_not_seen_the_folds_that_set_and_test_its_flag(monkeypatch):
    monkeypatch.setattr(logistic, "first_outline", lambda _: {"familiar.mean": torch.zeros(DIM)})
    monkeypatch.setattr(
        toys, "setting", lambda *given, _made=toys.setting, **more: replace(_made(*given, **more), _flags=True)
    )
    train, other = drawn(COUNT, 1), functional.normalize(torch.randn(COUNT, DIM, generator=generator(3)), dim=1)

    def outline(changed):
        examples = Examples(torch.where(changed[:, None], other, train.x), train.y)
        return trained(examples, FOLD_OF, versions=1, **ONE)[2]["familiar.spreads"]

    assert outline(FOLD_OF < 2) == outline(FOLD_OF < 0) < outline(FOLD_OF == 2)


def test_a_sketch_of_a_sixth_of_the_columns_keeps_the_mean_the_variance_and_the_main_direction():
    main = functional.normalize(torch.randn(384, generator=generator(0)), dim=0)
    x = 1 + 0.3 * torch.randn(500, 384, generator=generator(1)) + 4 * torch.randn(500, 1, generator=generator(2)) * main
    (columns,) = moments.sketches(Examples(x, torch.zeros(500)), [384])
    gram, x = moments.estimated_gram(columns.double()) / 500, functional.normalize(x, dim=1).double()
    covariance = gram[:-1, :-1] - torch.outer(gram[-1, :-1], gram[-1, :-1])
    assert columns.shape == (385, 65) and torch.allclose(gram[-1, :-1], x.mean(dim=0), atol=1e-6)
    assert float(covariance.trace()) == pytest.approx(float(x.var(dim=0, correction=0).sum()), rel=1e-3)
    assert abs(torch.linalg.eigh(covariance).eigenvectors[:, -1].float() @ main) > 0.95


def test_stand_ins_for_a_class_that_still_has_images_train_only_the_delivered_model():
    """Their mean comes from the earlier images of that class, which the folds test again."""
    solver = Logistic(Logistic.Params(**ONE))._solvers((DIM,), folds.MODELS)[0]
    server = {stand_ins.FEATURES: drawn(4, 1).x, stand_ins.LABELS: torch.tensor([1.0, 1, 2, 2])}
    heads = [torch.zeros(CLASSES, folds.MODELS, DIM + 1)]
    moved = stand_ins.advanced(server, torch.tensor([50.0, 2, 0]), solver, heads, torch.ones(CLASSES))
    is_trained = moved[stand_ins.OWN + "targets"].any(dim=2)
    assert is_trained.tolist() == [[True] + [False] * 5] * 2 + [[True] * 6] * 2
