"""On every path to masked integers, the guard hides the pattern of coarse numbers, and changes nothing else."""

import numpy as np
import pytest
import torch

from quorate.learning.method import ONCE
from quorate.plugin import Update
from quorate.protection.mechanism import Outgoing
from quorate.protection.steps import coarse_plugins, last_bits
from quorate.schemas.privacy import Instructions
from tests.support.last_bits import integers_of, masked_tensors, patterned, unguarded_tensors
from tests.support.product import generator
from tests.support.protected_round import job_with, mechanism_for
from tests.support.toys import experiment

NAME, STEP = ONCE + "x", 2.0**-37
PATHS = {
    "64 bits": {},
    "64 bits, incremental": {"incremental": True},
    "64 bits, running sum": {"weight_unit": 2.0},
    "32 bits": {"name": "x"},
    "32 bits, running sum": {"name": "x", "weight_unit": 2.0},
    "privacy": {"name": "x", "privacy": {"epsilon": 3, "unit": "client"}, "clip": 128.0},
}


def normal(*shape, seed=0):
    return torch.randn(shape, dtype=torch.float64, generator=generator(seed))


def on_its_way(tensor, name=NAME, incremental=False, privacy=None, **told):
    """The mechanism, the task and the update with which a tensor of this name takes a path."""
    masks = {"running_sum": "weight_unit" in told}
    rounds = {"quorum": 3, "floor": 3}
    asked = experiment(sites=("a", "b", "c"), secure_aggregation=masks, privacy=privacy, rounds=rounds)
    mechanism = mechanism_for(asked, incremental=incremental, once=(NAME,))
    return mechanism, job_with(Instructions(**told)), Outgoing("a", Update({name: tensor}, 3.0), 3)


def filled(tensor, owner="a", **others):
    update, coarse = last_bits.filled({"x": tensor} | others, lambda _: STEP, owner)
    return update["x"], coarse


@pytest.mark.parametrize("path", PATHS)
def test_coarse_numbers_leave_no_pattern_on_any_path(path, monkeypatch):
    named = []
    monkeypatch.setattr(coarse_plugins, "warn", lambda run, asked, tensors: named.extend(tensors))
    way, name = on_its_way(normal(9000).bfloat16().double(), **PATHS[path]), PATHS[path].get("name", NAME)
    assert patterned(unguarded_tensors(*way)) == {name}
    assert not patterned(masked_tensors(*way))
    assert named == [name]


COARSE = {
    "float32": (normal(9000).float(), 2**-23),
    "float32 as float64": (normal(9000).float().double(), 2**-23),
    "a few large float32": ((normal(9000) * torch.where(torch.arange(9000) % 90 > 0, 1e-6, 1)).float(), 2**-23),
    "half float32": (torch.cat([normal(4500).float(), normal(4500, seed=1)]), 2**-23),
    "float16": (normal(9000).half(), 2**-10),
    "sums of float16": (normal(9000, 20).half().double().sum(dim=1), 2**-10),
    "differences of weights": ((normal(9000) + normal(9000, seed=1) / 100).float() - normal(9000).float(), 2**-23),
}


@pytest.mark.parametrize("kind", COARSE)
def test_values_show_how_coarse_a_tensor_is_and_it_moves_little(kind):
    tensor, precision = COARSE[kind]
    assert patterned(unguarded_tensors(*on_its_way(tensor)))
    assert not patterned(masked_tensors(*on_its_way(tensor)))
    result, coarse = filled(tensor)
    assert coarse == ["x"] and (result - tensor).abs().max() <= 16 * precision


@pytest.mark.parametrize("dtype", [torch.float32, torch.float16])
def test_each_of_the_filled_bits_is_set_in_half_of_the_numbers(dtype):
    integers = (filled((1 + normal(40000).abs()).to(dtype))[0] / STEP).round().long()
    assert all(0.48 < (integers >> bit & 1).double().mean() < 0.52 for bit in range(28))


@pytest.mark.parametrize("tensor", [normal(9000), normal(9000).float() / 2**20, torch.arange(9000.0), torch.zeros(0)])
def test_fine_numbers_and_counts_are_not_touched(tensor):
    result, coarse = filled(tensor)
    assert result is tensor and not coarse


def test_counts_and_zeros_among_coarse_numbers_stay_exact():
    counts = torch.tensor([0.0, 1, 3, 64, -2, 100_000])
    tensor = torch.cat([counts, normal(9000).half().float()])
    before = tensor.clone()
    assert filled(tensor)[0][: len(counts)].equal(counts.double()) and tensor.equal(before)


@pytest.mark.parametrize("tensor", [torch.tensor(0.5), normal(9000).sign() / 4])
def test_numbers_such_as_halves_move_no_further_than_float32_rounds(tensor):
    torch.testing.assert_close(filled(tensor)[0], tensor.double(), atol=0, rtol=2**-23)


def test_the_bits_repeat_and_depend_on_the_owner_and_its_whole_update():
    tensor = normal(100).float()
    assert filled(tensor)[0].equal(filled(tensor)[0])
    for other in (filled(tensor, owner="b"), filled(tensor, y=torch.ones(1))):
        assert (other[0] != filled(tensor)[0]).all()


def test_a_private_update_keeps_the_bound_on_its_norm():
    for seed in range(20):
        tensor = torch.nn.functional.normalize(normal(200, seed=seed), dim=0).bfloat16()
        mechanism, job, outgoing = on_its_way(tensor, name="x", privacy={"epsilon": 3, "unit": "client"}, clip=1.0)
        assert 0.99 < np.linalg.norm(integers_of(mechanism, job, outgoing) * mechanism.step(job.instructions)) <= 1
