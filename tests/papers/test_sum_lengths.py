"""A sum that is longer than its noisy count and its noise explain does not reach the model. Honest ones all do."""

from dataclasses import replace

import pytest
import torch

from quorate.learning.method import NOISE
from quorate.learning.methods.clipped_logistic import ClippedLogistic
from quorate.learning.privacy.private_head import GRADIENT
from quorate.learning.privacy.sum_lengths import excess
from quorate.plugin import Examples
from tests.support.product import ALL, generator
from tests.support.toys import client, examples, experiment, setting

OF = setting(experiment(method={"name": "logistic"}, privacy={"epsilon": 8, "unit": "image"}, rounds={"versions": 8}))
METHOD = ClippedLogistic(ClippedLogistic.Params())
DEVIATION = 2.684
"""Of the noise at epsilon 8 in 20 rounds."""


def exact_sums(train, groups=None):
    """Those of all rounds."""
    state = METHOD.init(OF)
    for _ in range(8):
        sums = METHOD.train(replace(client(OF, "a", state.tensors[ALL], train=train), groups=groups)).tensors
        state = METHOD.merge(state, {ALL: sums | {NOISE: torch.tensor(DEVIATION)}}, 1)
        yield sums


def noisy(sums, draw, deviation=DEVIATION):
    return {name: (t + deviation * torch.randn(t.shape, generator=draw)).float() for name, t in sums.items()}


@pytest.mark.parametrize("images", [1, 40, 4000])
@pytest.mark.parametrize("deviation", [0, DEVIATION, 100])
def test_honest_sums_pass_even_if_all_units_point_the_same_way(images, deviation):
    one, draw = examples(OF, 3, 0), generator(0)
    same = Examples(one.x[:1].repeat(images, 1), (one.y[:1].repeat(images) + 1) % 3)  # so the other classes are rare
    for sums in (*exact_sums(same), *exact_sums(same, groups=torch.arange(images) // 4)):
        for _ in range(10):
            assert not excess(noisy(sums, draw, deviation) | {NOISE: torch.tensor(deviation)})


@pytest.mark.parametrize("factor", [-1000, -10, -1, 10, 1000])
def test_a_multiple_of_an_update_is_found_in_every_round(factor):
    draw = generator(0)
    for sums in exact_sums(examples(OF, 400, 0)):
        broken = {name: factor * t for name, t in noisy(sums, draw).items()}
        assert excess(broken | {NOISE: torch.tensor(DEVIATION)})


def test_a_long_gradient_with_an_honest_count_is_found():
    *_, sums = exact_sums(examples(OF, 400, 0))
    sent = noisy(sums, generator(0)) | {NOISE: torch.tensor(DEVIATION)}
    assert excess(sent | {GRADIENT: 2 * 400 * sent[GRADIENT] / sent[GRADIENT].norm()})
