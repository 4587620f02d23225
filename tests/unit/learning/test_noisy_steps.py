"""The parts of a noisy local step: clipped sums, the task's budget, and the gradients of single images."""

import math

import pytest
import torch
from torch import nn
from torch.nn import functional

from quorate.compute.tensors import flatten, norm
from quorate.learning import objectives
from quorate.learning.adapters.gate import AttentionGate
from quorate.learning.adapters.linear import LinearHead
from quorate.learning.penalties import Proximal
from quorate.learning.privacy.image_gradients import ImageGradients
from quorate.learning.privacy.task_noise import COUNT_SHARE, Noise
from quorate.learning.privacy.unit_sums import unit_sums
from quorate.learning.training import fit, image_loss
from quorate.plugin import Choice, Examples, Recipe
from quorate.schemas.errors import Refused
from tests.support.noisy_steps import labelled, releases, seeded_noise
from tests.support.product import accuracy, load
from tests.support.toys import examples, setting, written


def random(*shape: int, seed: int = 0) -> torch.Tensor:
    return torch.randn(shape, generator=torch.Generator().manual_seed(seed))


def clipped(vector: torch.Tensor) -> torch.Tensor:
    return vector / vector.norm().clamp(min=1)


@pytest.mark.parametrize("most", [1, 4, 100])
def test_the_whole_addend_of_each_unit_is_clipped_whatever_the_size_of_a_pass(most: int) -> None:
    units = torch.tensor([3, 0, 3, 3, 7, 0, 3, 3, 3, 9])
    lengths = torch.logspace(-1.5, 0.5, 10)[:, None]
    factors = {"a": (lengths * random(10, 2), random(10, 3, seed=1)), "b": (lengths * random(10, 4), torch.ones(10, 1))}
    whole = torch.cat([(a[:, :, None].double() * b[:, None]).flatten(1) for a, b in factors.values()], dim=1)
    expected = sum(clipped(sum(map(clipped, whole[units == unit]))) for unit in units.unique())
    found = unit_sums(lambda chosen: {k: (a[chosen], b[chosen]) for k, (a, b) in factors.items()}, units, most)
    assert torch.allclose(torch.cat([found["a"].flatten(), found["b"].flatten()]), expected, atol=1e-12)


def test_huge_addends_that_nearly_cancel_do_not_hide_the_norm_of_their_unit() -> None:
    left = torch.tensor([[1e30, 0.0], [-1e30, 1e20]])
    assert norm(unit_sums(lambda i: {"": (left[i], torch.ones(2, 1)[i])}, torch.zeros(2).long(), 8)) <= 1


def test_a_sum_has_the_noise_of_its_share() -> None:
    noise = Noise.of_task(2.0, torch.arange(3))
    found = noise.sum(torch.zeros(3, 20_000), share=0.25)
    assert float(found.std()) == pytest.approx(2.0 / math.sqrt(0.25 * (1 - COUNT_SHARE)), rel=0.03)  # six errors


def test_the_rows_of_a_unit_are_averaged() -> None:
    noise = Noise.of_task(1e-9, torch.tensor([0, 0, 1]))
    found = noise.mean(torch.tensor([[0.2], [30.0], [0.4]]), share=1)
    assert (noise.count, float(found)) == pytest.approx((2, ((0.2 + 1) / 2 + 0.4) / 2))


def test_nobody_gets_more_than_the_cost_of_the_task() -> None:
    noise, rows = Noise.of_task(1.0, torch.arange(2)), torch.ones(2, 1)
    part = noise.part(0.4)
    for spender, shares in ((part, [1 / 3] * 3), (noise, [0.1] * 6)):
        for share in shares:
            spender.sum(rows, share)
        for share in (1e-6, 0.0, -1.0, math.nan):
            with pytest.raises(Refused):
                spender.sum(rows, share)


@pytest.mark.parametrize("multiplier", [0.0, math.nan])
def test_a_task_without_noise_is_refused(multiplier: float) -> None:
    with pytest.raises(Refused):
        Noise.of_task(multiplier, torch.arange(2))


class Tangled(nn.Module):
    """Uses one matrix twice and one also outside its layer, and centres its batch."""

    def __init__(self, dim: int) -> None:
        super().__init__()
        self.twice, self.also, self.plain = nn.Linear(dim, dim), nn.Linear(dim, dim), nn.Linear(dim, 3)
        self.unused = nn.Parameter(torch.ones(2, 2))

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        x = self.twice(self.twice(x - x.mean(dim=0) / 2).tanh())
        return self.plain(self.also(x) + x @ self.also.weight)


@pytest.mark.parametrize("kind", ["head", "gate", "tangled"])
def test_each_image_gets_the_gradient_that_it_has_alone(kind: str) -> None:
    of = setting(written())
    gate, train = AttentionGate(of.texts, of.scale, torch.Generator().manual_seed(0)), examples(of, 5, 0)
    module = {"head": LinearHead(of.texts, of.scale), "gate": gate, "tangled": Tangled(of.dim)}[kind]
    found = ImageGradients(module, torch.zeros(1, of.dim)).of(train.x, -train.y % 3, image_loss)
    for i in range(5):
        loss = functional.cross_entropy(module(train.x[i : i + 1]), -train.y[i : i + 1] % 3)
        exact = torch.autograd.grad(loss, list(module.parameters()), materialize_grads=True)
        for (left, right), gradient in zip(found.values(), exact, strict=True):
            assert torch.allclose(left[i].outer(right[i]).view_as(gradient), gradient, atol=1e-4)
    matrix = {"head": "weight", "gate": "gate.weight", "tangled": "plain.weight"}[kind]
    assert found[matrix][1].shape == (5, of.dim)  # two vectors, and no copy of the matrix


def test_the_loss_of_several_labels_is_the_usual_one() -> None:
    y = labelled(setting(written(objective="multi_label")), 10, 0).y
    logits = random(10, 3)
    assert float(image_loss(logits, y)) == pytest.approx(10 * float(objectives.loss(logits, y)))


def test_captions_are_refused() -> None:
    with pytest.raises(Refused):
        image_loss(torch.zeros(1, 2), torch.zeros(1, 3))


@seeded_noise()
def test_noisy_steps_learn() -> None:
    of = setting(written())
    train = examples(of, 300, 0)
    module = LinearHead(of.texts.roll(1, dims=0) / 50, of.scale)
    before = accuracy(module, train)
    fit(module, train, Recipe(epochs=10), torch.Generator(), noise=Noise.of_task(0.3, torch.arange(300)))
    assert before < 0.2
    assert accuracy(module, train) > 0.8


def test_a_penalty_is_neither_clipped_nor_noised() -> None:
    of, recipe = setting(written()), Recipe(optimiser="sgd", lr=0.1)

    def trained(strength: float) -> torch.Tensor:
        module = LinearHead(of.texts, of.scale)
        penalty = Proximal([p.detach() + 100 for p in module.parameters()], strength, "weights")
        fit(module, examples(of, 9, 0), recipe, torch.Generator(), penalty, noise=Noise.of_task(1, torch.arange(9)))
        return flatten(module.state_dict())

    with releases() as first:
        free = trained(0.0)
    with releases(first):
        assert torch.allclose(trained(0.5) - free, torch.tensor(0.1 * 0.5 * 100).double(), atol=1e-4)


def test_a_step_on_a_part_of_the_examples_is_refused() -> None:
    of = setting(written())
    part = Examples(torch.zeros(2, of.dim), torch.zeros(2).long())
    with pytest.raises(ValueError, match="all training examples"):
        fit(LinearHead(of.texts, 1), part, Recipe(), torch.Generator(), noise=Noise.of_task(1, torch.arange(3)))


@pytest.mark.parametrize("adapter", ["prompt", "lora", "tower"])
def test_adapters_in_a_tower_have_no_noisy_steps(adapter: str) -> None:
    assert not load("quorate.learning.methods", Choice(name="fedavg", params={"adapter": adapter})).traits.noisy_steps
