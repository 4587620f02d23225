"""The server's limit on the noisy steps of FedCLIP admits every honest one, and none that is far too long."""

import pytest
import torch

from quorate.compute.tensors import norm
from quorate.learning.method import with_limits
from quorate.learning.opening import load_method
from quorate.plugin import Examples, State, Tensors
from quorate.protection.steps.noisy_training import with_noise
from tests.support.hospitals import BACKBONE
from tests.support.noisy_steps import labelled
from tests.support.product import ALL
from tests.support.toys import client, experiment, setting


class Run:
    """Private FedCLIP after its opening."""

    def __init__(self, **changes: object) -> None:
        privacy = {"epsilon": 8, "unit": "image", "participations": 6}
        self.setting = setting(experiment(privacy=privacy, rounds={"versions": 6}, **changes))
        self.method = load_method(self.setting.experiment)
        self.state = self.method.init(self.setting)
        self.merge(self.update(labelled(self.setting, 200, 0), 0.1))

    def update(self, train: Examples, multiplier: float) -> Tensors:
        owner = client(self.setting, "a", self.state.tensors[ALL], train=train, base=1)
        return self.method.train(with_noise(owner, multiplier)).tensors

    def merge(self, update: Tensors) -> None:
        self.state = self.method.merge(self.state, {ALL: update}, 1.0)

    def rejects(self, update: Tensors, factor: float = 1.0) -> bool:
        sent = {name: factor * t for name, t in update.items()}
        return bool(self.method.implausible(sent, with_limits(self.state, ALL)))


@pytest.mark.parametrize(("images", "multiplier"), [(1, 0.01), (1, 50.0), (300, 0.01), (300, 2.0)])
@pytest.mark.parametrize(
    "changes", [{}, {"objective": "multi_label"}, {"method": {"name": "fedclip", "params": {"epochs": 3}}}]
)
def test_an_honest_step_counts_and_a_thousandfold_one_does_not(changes, images: int, multiplier: float) -> None:
    run = Run(**changes)
    update = run.update(labelled(run.setting, images, 1), multiplier)
    assert not run.rejects(update)
    assert run.rejects(update, -1000)


def test_the_step_of_an_owner_whose_images_all_pull_one_way_counts_and_is_near_the_limit() -> None:
    run = Run()
    one = labelled(run.setting, 1, 1)
    update = run.update(Examples(one.x.repeat(300, 1), (one.y.repeat(300) + 1) % 3), 0.01)
    assert not run.rejects(update)
    assert run.rejects(update, 5)


def test_a_late_step_counts_although_later_models_take_shorter_ones() -> None:
    run = Run()
    late = run.update(labelled(run.setting, 1, 1), 2.0)
    model = run.state.tensors[ALL]
    run.merge({name: 100 * model[name] if name == "gate.weight" else torch.zeros_like(t) for name, t in late.items()})
    assert norm(run.update(labelled(run.setting, 1, 1), 2.0)) < norm(late) / 10
    assert not run.rejects(late)


@pytest.mark.parametrize(
    "changes",
    [
        {
            "method": {"name": "fedclip", "params": {"lr": 0.1}},
            "model": {"backbone": {"name": BACKBONE}, "standardise": True},
        },
        {"method": {"name": "fedclip", "params": {"weight_decay": 0.1}}},
        {"codec": {"name": "sparse"}},
    ],
)
def test_steps_of_an_unknown_length_all_count(changes) -> None:
    run = Run(**changes)
    assert not run.rejects(run.update(labelled(run.setting, 20, 1), 2.0), 1e6)


def test_a_server_without_the_class_texts_goes_on_without_a_limit() -> None:
    run = Run()
    run.state = State(run.state.tensors)
    update = run.update(labelled(run.setting, 20, 1), 2.0)
    run.merge(update)
    assert not run.rejects(update, 1e6)
