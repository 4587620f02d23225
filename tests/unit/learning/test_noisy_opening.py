"""The opening of a run with noisy steps, and the gate that it aims."""

from dataclasses import replace

import pytest
import torch
from torch.nn import functional

from quorate.learning.method import SOLVER
from quorate.learning.objectives import log_odds
from quorate.learning.opening import load_method, with_opening
from quorate.learning.privacy.routes import adds_own_noise
from quorate.learning.standardised import OF_EMBEDDING, variance_of
from quorate.plugin import Choice, Examples, Method, Setting, Tensors
from quorate.protection.steps.noisy_training import with_noise
from tests.support.noisy_steps import seeded_noise
from tests.support.product import ALL, accuracy, load
from tests.support.toys import client, setting, written

DIM, CLASSES, OPENING = 96, 3, 4
MEAN = load("quorate.orchestrator.aggregators", Choice(name="mean"))


def random(*shape: int, seed: int) -> torch.Tensor:
    return functional.normalize(torch.randn(shape, generator=torch.Generator().manual_seed(seed)), dim=-1)


def alike(count: int, seed: int) -> Examples:
    """Features that share most of their length. The class texts say nothing of their classes."""
    y = torch.arange(count) % CLASSES
    return Examples(
        15 * (random(DIM, seed=1) + 0.2 * random(CLASSES, DIM, seed=2)[y] + 0.3 * random(count, DIM, seed=seed)), y
    )


def private(name: str, objective: str = "single_label") -> tuple[Method, Setting]:
    model = {"backbone": {"name": "tests.support.toys:ToyBackbone"}, "standardise": True}
    keys = {"privacy": {"epsilon": 8, "participations": 20}, "rounds": {"versions": 20}}
    asked = written(method={"name": name}, model=model, objective=objective, **keys)
    texts = random(CLASSES + (objective == "multi_label"), DIM, seed=3)
    return load_method(asked), replace(setting(asked), texts=texts, dim=DIM, scale=100.0)


@seeded_noise()
def after(rounds: int, method: Method, of: Setting, train: Examples) -> Tensors:
    state = method.init(of)
    for base in range(rounds):
        update = method.train(with_noise(client(of, "a", state.tensors[ALL], train=train, val=train, base=base), 1.0))
        fold = method.fold(MEAN, state, ALL)
        fold.add("a", update.tensors, update.weight, 1.0)
        state = method.merge(state, {ALL: fold.result()}, 1.0)
    return state.tensors[ALL]


def test_the_opening_finds_the_mean_better_than_one_release_could() -> None:
    (method, of), train = private("fedavg"), alike(200, 4)
    model, units = after(OPENING, method, of, train), functional.normalize(train.x, dim=1)
    assert not [name for name in model if name.startswith(SOLVER)]
    error_of_one_release = (DIM / OPENING) ** 0.5 / len(train)  # with the cost of all four
    assert float((model[OF_EMBEDDING][0] - units.mean(dim=0)).norm()) < 0.8 * error_of_one_release
    assert float(variance_of(model[OF_EMBEDDING]).sum()) == pytest.approx(float(units.var(dim=0).sum()), rel=0.4)


def test_the_aimed_gate_learns_classes_that_zero_shot_does_not_know() -> None:
    (method, of), train, test = private("fedclip"), alike(120, 4), alike(300, 5)
    before, trained = (method.restore(of, ALL, after(rounds, method, of, train)) for rounds in (0, OPENING + 8))
    assert accuracy(before, test) < 0.6
    assert accuracy(trained, test) > 0.9


def labelled(count: int, seed: int) -> Examples:
    """Each image has each label with a chance of one in four."""
    y = torch.rand(count, CLASSES, generator=torch.Generator().manual_seed(seed)) < 0.25
    own = 0.2 * y.float() @ random(CLASSES, DIM, seed=2) + 0.3 * random(count, DIM, seed=seed)
    return Examples(15 * (random(DIM, seed=1) + own), y)


@pytest.mark.parametrize("name", ["fedavg", "fedclip"])
def test_noisy_steps_learn_several_labels(name: str) -> None:
    (method, of), train, test = private(name, "multi_label"), labelled(120, 4), labelled(300, 5)
    models = (method.restore(of, ALL, after(rounds, method, of, train)) for rounds in (0, OPENING + 8))
    before, trained = (float(((log_odds(model(test.x)) > 0) == test.y).float().mean()) for model in models)
    assert before < 0.8
    assert trained > 0.9


def test_exact_steps_go_on_from_an_aimed_gate_without_spoiling_it() -> None:
    (method, of), train, test = private("fedclip"), alike(120, 4), alike(300, 5)
    model, exact = after(OPENING + 8, method, of, train), with_opening(method.unwrapped)
    update = exact.train(client(of, "a", model, train=train, val=train, base=1))
    model |= {name: model[name] + change for name, change in update.tensors.items()}
    assert accuracy(exact.restore(of, ALL, model), test) > 0.9


def test_the_exact_opening_never_counts_as_noisy() -> None:
    method, of = private("fedavg")
    assert adds_own_noise(method, of.experiment)
    assert not adds_own_noise(with_opening(method.unwrapped), of.experiment)
