"""TriplePlay (arXiv 2409.05347): the checks of its specification, each number derived here."""

import math
from dataclasses import replace

import pytest
import torch

from quorate.learning.adapters.gate import AttentionGate
from quorate.learning.layers import LowRankLinear, random_linear
from quorate.learning.methods.tripleplay import TriplePlay, first_generator
from quorate.learning.nf4 import BLOCK, LEVELS, Nf4Weight, dequantise, quantise
from quorate.learning.rare_classes import rare_classes
from quorate.orchestrator.aggregators.mean import Mean
from quorate.plugin import Client, Cosine, Examples, Setting, Tensors
from tests.support.product import ALL, fingerprint, generator
from tests.support.toys import client, examples, experiment, setting

LONG_TAIL = (100, 65, 42, 27, 18, 11, 7, 5, 3, 2)
"""Images of each of ten classes: from one to the next 50^(-1/9) times as many."""


def made(**params: object) -> TriplePlay:
    return TriplePlay(TriplePlay.Params.model_validate({"generator_steps": 5} | params))


def weights(count: int) -> torch.Tensor:
    return torch.randn(count, generator=torch.Generator().manual_seed(1))


@pytest.mark.parametrize("count", [1, 63, 64, 65, 1000])
def test_a_quantised_weight_is_one_of_16_levels_and_off_by_half_a_gap_at_most(count: int) -> None:
    w = weights(count)
    codes, scales = quantise(w)
    found, scale = dequantise(codes, scales, w.shape), scales.repeat_interleave(BLOCK)[:count]
    assert float((found / scale)[:, None].sub(torch.tensor(LEVELS)).abs().amin(dim=1).max()) < 1e-6
    # The largest gap between two levels is that from -1 to -0.69619.
    assert bool(((w - found).abs() <= 0.30381 / 2 * scale + 1e-6).all())
    assert len(codes) == math.ceil(count / 2)


def test_zeros_and_the_largest_weight_of_a_block_are_exact() -> None:
    block = torch.tensor([0.0, 0.37, *[0.1] * 62])
    found = dequantise(*quantise(block), block.shape)
    assert found[:2].tolist() == block[:2].tolist()
    zeros = torch.zeros(3, 64)
    assert torch.equal(Nf4Weight(zeros)(), zeros)


def test_a_frozen_weight_takes_little_more_than_four_bits() -> None:
    # 4 for the level, 8/64 for the scale of a block, 32/(64 * 256) for the step of 256 scales.
    base = Nf4Weight(weights(512 * 512).view(512, 512))
    bits = 8 * sum(t.numel() * t.element_size() for t in base.buffers()) / 512**2
    assert bits == pytest.approx(4 + 8 / 64 + 32 / (64 * 256), abs=1e-3)
    assert base.state_dict() == {}


def test_a_new_low_rank_layer_is_its_quantised_base_bit_for_bit() -> None:
    layer = random_linear(16, 12, torch.Generator().manual_seed(0))
    low_rank, x = LowRankLinear(layer, 4, 8.0, torch.Generator().manual_seed(1)), weights(160).view(10, 16)
    assert torch.equal(low_rank(x), torch.nn.functional.linear(x, Nf4Weight(layer.weight)(), layer.bias))


def test_a_low_rank_layer_adds_alpha_over_r_b_a() -> None:
    layer = random_linear(16, 12, torch.Generator().manual_seed(0))
    low_rank, x = LowRankLinear(layer, 4, 8.0, torch.Generator().manual_seed(1)), weights(160).view(10, 16)
    torch.nn.init.normal_(low_rank.up, generator=torch.Generator().manual_seed(2))
    whole = low_rank.base() + 8 / 4 * low_rank.up @ low_rank.down
    assert torch.allclose(low_rank(x), x @ whole.T + layer.bias, atol=1e-5)


def test_the_low_rank_gate_has_17408_parameters_at_512_dimensions() -> None:
    # Two layers, each with A (8, 512), B (512, 8) and a bias; the whole gate has 2 (512^2 + 512) = 525,312.
    of = replace(setting(), texts=torch.eye(3, 512), dim=512)
    sizes = [sum(t.numel() for t in made(rank=r).init(of).tensors[ALL].values()) for r in (8, 0)]
    assert sizes == [2 * (2 * 8 * 512 + 512), 2 * (512**2 + 512)] == [17_408, 525_312]


def test_a_constant_gate_is_zero_shot() -> None:
    of = setting()
    gate, x = AttentionGate(of.texts, of.scale, first_generator(of)), examples(of, 50, 0).x
    for parameter in gate.gate.parameters():
        torch.nn.init.zeros_(parameter)
    assert torch.allclose(gate(x), Cosine(of.texts, of.scale)(x), atol=1e-4)


@pytest.mark.parametrize("params", [{"adapter": "sdpa"}, {"adapter": "linear"}, {"adapter": "sdpa", "rank": 0}])
def test_the_other_adapters_start_as_zero_shot(params: dict[str, object]) -> None:
    of, method = setting(), made(**params)
    x = examples(of, 50, 0).x
    with torch.no_grad():
        logits = method.restore(of, ALL, method.init(of).tensors[ALL])(x)
    assert torch.allclose(logits, Cosine(of.texts, of.scale)(x), atol=1e-4)


def test_only_the_low_rank_factors_and_biases_are_sent_and_the_base_stays() -> None:
    of, method = setting(), made()
    incoming = method.init(of).tensors[ALL]
    model = method.restore(of, ALL, incoming)
    frozen = fingerprint(dict(model.named_buffers()))
    update = method.train(Client("a", 0, of, incoming, long_tailed(of, 0, (20, 9, 3)), examples(of, 0, 0)))
    assert set(update.tensors) == {f"{layer}.{part}" for layer in ("hidden", "gate") for part in ("down", "up", "bias")}
    trained = method.restore(of, ALL, {k: v + update.tensors[k] for k, v in incoming.items()})
    assert fingerprint(dict(trained.named_buffers())) == frozen
    assert set(update.private) == {"inner.weight", "inner.bias", "outer.weight", "outer.bias", "means"}


def test_rare_classes_get_features_up_to_the_target_and_absent_ones_none() -> None:
    # Half of 21 is 10.5, so a class with 9 images and one with 2 are filled up to 11; the fourth has none.
    of = setting(classes=4)
    data = long_tailed(of, 0, (21, 9, 2, 0))
    balanced, _ = made().balanced(Client("a", 0, of, {}, data, data))
    assert torch.bincount(balanced.y, minlength=4).tolist() == [21, 11, 11, 0]
    assert torch.equal(balanced.x[: len(data)], data.x)


def test_generated_features_do_not_count_for_the_weight() -> None:
    of = setting()
    for method, weight in ((made(), 32.0), (made(weight="uniform"), 1.0)):
        one = Client("a", 0, of, method.init(of).tensors[ALL], long_tailed(of, 0, (21, 9, 2)), examples(of, 0, 0))
        assert method.train(one).weight == weight


def test_the_generator_is_kept_until_the_images_change() -> None:
    of, method = setting(), made()
    first = Client("a", 0, of, {}, long_tailed(of, 0, (21, 9, 2)), examples(of, 0, 0))
    _, kept = method.balanced(first)
    marked = kept | {"outer.bias": kept["outer.bias"] + 1}
    _, again = method.balanced(replace(first, base=1, private=marked))
    _, changed = method.balanced(replace(first, train=long_tailed(of, 7, (21, 9, 2)), private=marked))
    _, lost = method.balanced(replace(first, base=5))
    assert fingerprint(again) == fingerprint(marked) != fingerprint(changed)
    assert fingerprint(lost) == fingerprint(kept)  # trained again, it is the same


def test_each_part_can_be_switched_off() -> None:
    of, data = setting(), long_tailed(setting(), 0, (21, 9, 2))
    one = Client("a", 0, of, {}, data, data)
    assert made(rare=0).balanced(one) == (data, {})
    assert set(made(rank=0).init(of).tensors[ALL]) == {
        f"{a}.{b}" for a in ("hidden", "gate") for b in ("weight", "bias")
    }
    assert set(made(adapter="linear").init(of).tensors[ALL]) == {"map.down", "map.up", "map.bias"}


def test_the_order_of_updates_does_not_matter_and_that_of_a_single_client_is_the_next_model() -> None:
    of, method = setting(), made(weight="uniform")
    state = method.init(of)
    incoming = state.tensors[ALL]
    updates = {name: method.train(client(of, name, incoming)).tensors for name in ("a", "b", "c")}

    def merged(*names: str) -> Tensors:
        fold = method.fold(Mean(Mean.Params()), state, ALL)
        for name in names:
            fold.add(name, updates[name], 1.0, 1.0)
        return method.merge(state, {ALL: fold.result()}, 1.0).tensors[ALL]

    for name, t in merged("a", "b", "c").items():
        assert torch.allclose(t, merged("c", "a", "b")[name], atol=1e-7)
        assert torch.equal(merged("b")[name], incoming[name] + updates["b"][name])


def test_generated_features_help_the_rare_classes() -> None:
    # Planted: Gaussian classes beside their texts, one client with a long tail, tests with equally many of each class.
    recalls = {share: [recall(made(rare=share, epochs=5, generator_steps=100), seed) for seed in range(5)]
               for share in (0.0, 0.5)}  # fmt: skip
    assert sum(recalls[0.5]) > sum(recalls[0.0])


def recall(method: TriplePlay, seed: int) -> float:
    """The share of correct answers on the rare classes after one training."""
    of = setting(experiment(seed=seed), classes=len(LONG_TAIL))
    train, test = long_tailed(of, seed, LONG_TAIL), long_tailed(of, 1000 + seed, (50,) * len(LONG_TAIL))
    incoming = method.init(of).tensors[ALL]
    update = method.train(Client("a", 0, of, incoming, train, examples(of, 0, 0)))
    model = method.restore(of, ALL, {k: v + update.tensors[k] for k, v in incoming.items()})
    rare = torch.isin(test.y, rare_classes(train.y))
    with torch.no_grad():
        return float((model(test.x[rare]).argmax(dim=1) == test.y[rare]).float().mean())


def long_tailed(of: Setting, seed: int, counts: tuple[int, ...]) -> Examples:
    """So many features of each class, which spread around a centre that is not quite its text."""
    centres = 10 * of.texts + 3 * torch.randn(of.texts.shape, generator=generator(0, "centres"))
    labels = torch.repeat_interleave(torch.arange(len(counts)), torch.tensor(counts))
    return Examples(centres[labels] + 4 * torch.randn(len(labels), of.dim, generator=generator(seed, "x")), labels)
