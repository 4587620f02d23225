"""Fed-CVLC: the budget, the plan, the codes, and what nobody may send, with numbers derived here."""

import math
from itertools import accumulate
from typing import Any

import numpy as np
import pytest
import torch
from hypothesis import given, settings
from hypothesis import strategies as st

from quorate import CodecError, PluginError
from quorate.learning.codecs.cvlc import BITS, COUNTS, LENGTHS, RANGES, SHAPE, filled, objective, plan, position_bits
from quorate.learning.pipeline import RESIDUAL, encode_update
from quorate.plugin import Choice, Codec, Tensors, Update
from tests.support.product import load
from tests.support.toys import client, setting


def cvlc(**params: Any) -> Codec:
    codec: Codec = load("quorate.learning.codecs", Choice(name="cvlc", params=params))
    return codec


def draws(seed: int = 0) -> torch.Generator:
    return torch.Generator().manual_seed(seed)


def power_law(numbers: int, alpha: float, seed: int = 0) -> torch.Tensor:
    """i^alpha of either sign, in any order."""
    random = np.random.default_rng(seed)
    ranked = np.arange(1, numbers + 1) ** alpha * random.choice([-1, 1], numbers)
    return torch.from_numpy(random.permutation(ranked).astype(np.float32))


def energy(x: torch.Tensor) -> list[float]:
    return [0.0, *accumulate(sorted((x.double() ** 2).tolist(), reverse=True))]


def ranked(x: torch.Tensor) -> Any:
    return x[x.abs().argsort(descending=True)].numpy()


def error(codec: Codec, x: torch.Tensor, seed: int = 0) -> float:
    lost = x - codec.decode(codec.encode({"w": x}, draws(seed)))["w"]
    return float((lost**2).sum() / (x**2).sum())


def test_positions_are_as_long_as_the_count_of_numbers_needs() -> None:
    assert [position_bits(d) for d in (1, 2, 3, 4, 5, 1024, 1025)] == [1, 1, 2, 2, 3, 10, 11]


def test_a_packet_holds_what_fits_in_with_position_and_code() -> None:
    # 1000 numbers: positions of 10 bits. Packets of 100 bits: 100 / 20 = 5 codes of ten bits, 100 / 14 = 7 of four.
    assert filled((4, 10), 100, 1000) == ((5, 10), (7, 4))


INPUTS = st.sampled_from(["zeros", "constant", "ties", "normal", "power", "one large", "huge", "tiny"])


def drawn(kind: str, numbers: int, seed: int) -> torch.Tensor:
    random = draws(seed)
    normal = torch.randn(numbers, generator=random)
    return {
        "zeros": torch.zeros(numbers), "constant": torch.full((numbers,), -2.5), "ties": normal.sign(),
        "normal": normal, "power": power_law(numbers, -0.6, seed), "huge": normal.clamp(-3, 3) * 1e38,
        "one large": torch.zeros(numbers).index_fill(0, torch.tensor([numbers // 2]), 7.0), "tiny": normal * 1e-42,
    }[kind]  # fmt: skip


@settings(max_examples=60, deadline=None)
@given(
    kind=INPUTS,
    numbers=st.integers(1, 3000),
    bits=st.floats(0.25, 32),
    groups=st.integers(1, 20),
    seed=st.integers(0, 99),
)
def test_no_upload_is_above_the_budget_and_every_group_is_in_its_bounds(
    kind: str, numbers: int, bits: float, groups: int, seed: int
) -> None:
    x = drawn(kind, numbers, seed)
    packed = cvlc(bits=bits, groups=groups).encode({"w": x}, draws())
    if BITS not in packed:  # as they are: the plan would not pay, or not one number fits into the budget
        assert torch.equal(packed["w"], x)
        least = 3 + position_bits(numbers)
        assert int(bits * numbers) + 104 * groups >= 32 * numbers or int(bits * numbers) < least
        return
    counts, lengths, position = packed[COUNTS].tolist(), packed[LENGTHS].tolist(), position_bits(numbers)
    used = sum(k * (b + position) for k, b in zip(counts, lengths, strict=True))
    assert used <= bits * numbers and len(packed[BITS]) == math.ceil(used / 8)
    assert lengths == sorted(lengths, reverse=True) and set(lengths) <= set(range(3, 17))
    assert counts[:-1] == sorted(counts[:-1]) and sum(counts) <= numbers and len(counts) <= groups
    # What arrives is at most a step of its group, and float32's own, from what was meant; only the largest arrive.
    back = cvlc().decode(packed)["w"]
    order, start = x.abs().argsort(descending=True, stable=True), 0
    for k, b, (low, high) in zip(counts, lengths, packed[RANGES].tolist(), strict=True):
        of, step = order[start : start + k], (high - low) / (2**b - 1)
        off = (back[of].double() - x[of].double()).abs()
        assert bool((off <= step * (1 + 1e-5) + x[of].abs().double() * 2.0**-23 + 2.0**-149).all())
        start += k
    assert not back[order[start:]].any()


def test_the_codes_of_a_group_lie_between_its_own_least_and_greatest_number() -> None:
    x = power_law(3000, -0.6).abs() + 0.1  # all above zero, so no range begins below it
    packed = cvlc(bits=3.0, groups=4).encode({"w": x}, draws())
    order, start = x.abs().argsort(descending=True, stable=True), 0
    for k, (low, high) in zip(packed[COUNTS].tolist(), packed[RANGES].tolist(), strict=True):
        of, start = x[order[start : start + k]], start + k
        assert (low, high) == (float(of.min()), float(of.max())) and low > 0


def test_what_would_not_be_less_is_sent_as_it_is() -> None:
    # A group costs 104 bits beside its packet: with ten of them 32 bits per number are reached at 1040 / (32 - bits).
    x = power_law(104, -0.5)
    for bits, packs in ((32.0, False), (22.0, False), (21.9, True)):
        assert (BITS in cvlc(bits=bits, groups=10).encode({"w": x}, draws())) == packs


def test_zeros_and_constants_arrive_exactly() -> None:
    for x in (torch.zeros(500), torch.full((500,), -2.5)):
        sent = cvlc(bits=16, groups=2, length=4).encode({"w": x}, draws())  # 4 + 9 bits each: all of them fit in
        assert BITS in sent and torch.equal(cvlc().decode(sent)["w"], x)


def test_decoding_needs_nothing_but_the_upload() -> None:
    named = {"b": power_law(600, -0.5).reshape(20, 30), "a": power_law(7, 0.0), "c": torch.zeros(0, 4)}
    packed = cvlc(bits=3.0, groups=4).encode(named, draws())
    other, own = cvlc(bits=1.0, groups=7, length=8).decode(packed), cvlc(bits=3.0, groups=4).decode(packed)
    assert {k: t.shape for k, t in other.items()} == {k: t.shape for k, t in named.items()}
    assert all(torch.equal(other[k], own[k]) for k in named)


def test_what_arrives_is_what_the_bits_say_read_one_by_one() -> None:
    x = power_law(700, -0.6)
    packed, position = cvlc(bits=4.0, groups=5).encode({"w": x}, draws()), 10  # 2^10 > 700 > 2^9
    text = "".join(f"{octet:08b}" for octet in packed[BITS].tolist())
    counts, lengths, ranges = (packed[k].tolist() for k in (COUNTS, LENGTHS, RANGES))
    assert len(set(lengths)) > 1, "codes of several lengths"
    at, code, expected = 0, position * sum(counts), torch.zeros(700)
    for count, length, (low, high) in zip(counts, lengths, ranges, strict=True):
        for _ in range(count):
            place, level = int(text[at : at + position], 2), int(text[code : code + length], 2)
            expected[place] = low + level * ((high - low) / (2**length - 1))
            at, code = at + position, code + length
    assert set(text[code:]) <= {"0"} and len(text) - code < 8, "and then nothing but the rest of a byte"
    assert torch.equal(cvlc().decode(packed)["w"], expected)
    assert set(expected.nonzero().flatten().tolist()) == set(x.abs().argsort(descending=True)[: sum(counts)].tolist())


def test_32_bits_are_the_largest_numbers_themselves() -> None:
    x = power_law(1000, -0.4)
    # 1000 numbers of 4.2 bits: 4200 / (32 + 10) = 100 numbers.
    back = cvlc().decode(cvlc(bits=4.2, groups=1, length=32).encode({"w": x}, draws()))["w"]
    top = x.abs().argsort(descending=True)[:100]
    assert torch.equal(back[top], x[top]) and int((back != 0).sum()) == 100


def test_with_room_for_all_numbers_one_group_is_plain_quantisation() -> None:
    x = torch.linspace(-1, 1, 16).repeat(64)  # the 2^4 levels of the range themselves: no rounding
    packed = cvlc(bits=14.0, groups=1, length=4).encode({"w": x}, draws())  # 1024 numbers: 10 + 4 bits
    assert packed[COUNTS].tolist() == [1024]
    assert torch.allclose(cvlc().decode(packed)["w"], x, atol=1e-7)


@pytest.mark.parametrize(("numbers", "alpha", "bits", "groups"), [
    (62_006, -0.6, 120_000 / 62_006, 10), (20_000, -0.5, 4.8, 8), (20_000, -0.3, 4.8, 8), (3_000, -1.2, 1.0, 5),
])  # fmt: skip
def test_the_plan_is_no_worse_than_any_fixed_length_by_its_own_measure(
    numbers: int, alpha: float, bits: float, groups: int
) -> None:
    x = power_law(numbers, alpha)
    budget = int(bits * numbers)
    found, sums = plan(ranked(x), budget, groups), energy(x)
    fixed = [objective(sums, filled((b,) * groups, budget // groups, numbers)) for b in range(3, 17)]
    assert objective(sums, found) <= min(fixed) * (1 + 1e-9)


def test_the_objective_is_the_bound_of_what_is_rounded_and_all_of_what_is_left_out() -> None:
    # Squares 16, 9, 4, 1. Two numbers at three bits: 2 / (2 * 7^2) * (16 + 9); left out: 4 + 1. Relative to 30.
    sums = energy(torch.tensor([1.0, -4.0, 2.0, 3.0]))
    assert objective(sums, ((2, 3),)) == pytest.approx((2 / 98 * 25 + 5) / 30)


def test_on_a_power_law_codes_of_several_lengths_err_less_than_the_best_of_one() -> None:
    # alpha = -0.6 and 1.9 bits per number. The specification's own check found .0708 against .0747.
    x, settings = power_law(62_006, -0.6), {"bits": 120_000 / 62_006, "groups": 10}
    best = min(error(cvlc(**settings, length=b), x) for b in (4, 6, 8, 10, 12, 16, 32))
    assert error(cvlc(**settings), x) < best
    assert len(set(cvlc(**settings).encode({"w": x}, draws())[LENGTHS].tolist())) > 1


def test_lengths_and_the_number_of_values_follow_from_the_update() -> None:
    steep, flat = (cvlc(bits=2.0).encode({"w": power_law(20_000, a)}, draws()) for a in (-1.0, -0.1))
    assert sum(steep[LENGTHS].tolist()) > sum(flat[LENGTHS].tolist())
    assert int(steep[COUNTS].sum()) < int(flat[COUNTS].sum())


def test_what_is_sent_is_right_on_average() -> None:
    x = power_law(200, -0.5)
    codec, many = cvlc(bits=8.0, groups=3, length=6), 2000
    packed = codec.encode({"w": x}, draws())
    back = torch.stack([codec.decode(codec.encode({"w": x}, draws(i)))["w"] for i in range(many)]).double()
    sent = x.abs().argsort(descending=True)[: int(packed[COUNTS].sum())]
    # Rounding within one step has a deviation of half of it at most; five standard errors of the mean of 2000.
    steps = (packed[RANGES][:, 1] - packed[RANGES][:, 0]) / (2 ** packed[LENGTHS].double() - 1)
    assert float((back.mean(0) - x)[sent].abs().max()) <= 5 * float(steps.max()) / 2 / math.sqrt(many)
    assert len(back[:, sent].unique(dim=0)) > 1, "it is drawn"


def test_all_that_arrived_and_what_is_kept_back_is_all_that_was_meant() -> None:
    codec, one, private = cvlc(bits=1.0, groups=3), client(setting(), "a", {}), Tensors()
    arrived = meant = torch.zeros(500, dtype=torch.float64)
    for t in range(20):
        x = power_law(500, -0.5, seed=t)
        encoded = encode_update(one, Update({"w": x}, 1.0), private=private, codec=codec)
        assert BITS in encoded.packed
        arrived, meant = arrived + codec.decode(encoded.packed)["w"].double(), meant + x.double()
        private = encoded.private
    # Each of two float32 operations per step rounds by 2^-24 of a number that stays below 32.
    assert torch.allclose(arrived + private[RESIDUAL + "w"].double(), meant, rtol=0, atol=20 * 2 * 32 * 2.0**-24)


def test_more_bits_err_less() -> None:
    x = power_law(5000, -0.5)
    errors = [np.mean([error(cvlc(bits=b), x, seed) for seed in range(5)]) for b in (0.5, 1, 2, 4, 8, 16)]
    assert errors == sorted(errors, reverse=True)


def test_the_same_draws_are_the_same_upload() -> None:
    x = {"w": power_law(3000, -0.5)}
    one, two, other = (cvlc().encode(x, draws(seed)) for seed in (1, 1, 2))
    assert all(torch.equal(one[k], two[k]) for k in one)
    assert not torch.equal(one[BITS], other[BITS])


@pytest.mark.parametrize("odd", [math.nan, math.inf, -math.inf])
def test_a_number_that_is_none_is_refused_by_the_one_who_has_it(odd: float) -> None:
    with pytest.raises(CodecError, match="not finite"):
        cvlc().encode({"w": torch.cat([torch.ones(500), torch.tensor([odd])])}, draws())


@pytest.mark.parametrize("params", [{"bits": 0.1}, {"bits": 33}, {"groups": 0}, {"groups": 65}, {"length": 7}])
def test_params_out_of_bounds_are_refused(params: dict[str, float]) -> None:
    with pytest.raises(PluginError):
        cvlc(**params)


def sound() -> Tensors:
    return cvlc(bits=3.0, groups=2, length=4).encode({"w": power_law(600, -0.5)}, draws())


def _int(*numbers: int, dtype: torch.dtype = torch.int64) -> torch.Tensor:
    return torch.tensor(numbers, dtype=dtype)


HOSTILE: dict[str, Tensors] = {
    "a shape of a terabyte": {SHAPE + "w": _int(2**38)},
    "a shape beyond integers": {SHAPE + "w": _int(2**62, 2**62)},
    "nothing of a huge shape": {SHAPE + "w": _int(0, 2**62, 2**62)},
    "a negative shape": {SHAPE + "w": _int(-600)},
    "two negative sides": {SHAPE + "w": _int(-20, -30)},
    "a shape with a shape": {SHAPE + "w": _int(600).reshape(1, 1)},
    "a shape of nine sides": {SHAPE + "w": _int(*[1] * 8, 600)},
    "a shape of floats": {SHAPE + "w": torch.tensor([600.0])},
    "a larger shape": {SHAPE + "w": _int(1200)},
    "a smaller shape": {SHAPE + "w": _int(5)},
    "no room for what was sent": {SHAPE + "w": _int(0)},
    "another tensor": {"v": torch.ones(2)},
    "many tensors of some size": {SHAPE + f"v{i}": _int(100_000) for i in range(100)},
    "a code of two bits": {LENGTHS: _int(2, 2, dtype=torch.uint8)},
    "a code of 31 bits": {LENGTHS: _int(31, 31, dtype=torch.uint8)},
    "lengths of another dtype": {LENGTHS: _int(4, 4)},
    "a negative count": {COUNTS: _int(-1, 65, dtype=torch.int32)},
    "a huge count": {COUNTS: _int(2**31 - 1, 2**31 - 1, dtype=torch.int32)},
    "one count for two groups": {COUNTS: _int(128, dtype=torch.int32)},
    "a range that is none": {RANGES: torch.tensor([[1.0, -1.0], [0.0, 1.0]])},
    "a range of nan": {RANGES: torch.tensor([[math.nan, 1.0], [0.0, 1.0]])},
    "an infinite range": {RANGES: torch.tensor([[0.0, math.inf], [0.0, 1.0]])},
    "no ranges": {RANGES: torch.zeros(0)},
    "no bits": {BITS: torch.zeros(0, dtype=torch.uint8)},
    "bits cut": {BITS: sound()[BITS][:-1]},
    "too many bits": {BITS: torch.zeros(10_000, dtype=torch.uint8)},
    "all at one position": {BITS: torch.zeros_like(sound()[BITS])},
    "positions outside": {BITS: torch.full_like(sound()[BITS], 255)},
    "bits in a square": {BITS: sound()[BITS][None]},
    "65 groups, all but the last two empty": {
        LENGTHS: _int(*[4] * 65, dtype=torch.uint8),
        COUNTS: torch.cat([_int(*[0] * 63, dtype=torch.int32), sound()[COUNTS]]),
        RANGES: torch.cat([torch.zeros(63, 2), sound()[RANGES]]),
    },
}


@pytest.mark.parametrize("change", HOSTILE.values(), ids=HOSTILE.keys())
def test_what_no_encoder_wrote_is_refused(change: Tensors) -> None:
    assert set(cvlc().decode(sound())) == {"w"}
    with pytest.raises(CodecError):
        cvlc().decode(sound() | change)


@pytest.mark.parametrize("missing", [SHAPE + "w", LENGTHS, COUNTS, RANGES, BITS])
def test_an_upload_with_a_part_missing_is_refused(missing: str) -> None:
    with pytest.raises(CodecError):
        cvlc().decode({k: t for k, t in sound().items() if k != missing})


def test_an_upload_stands_for_at_most_32_numbers_per_byte() -> None:
    # 77 of 65,536 positions of 16 bits + 4 bits fit into 16,384 / 10 bits, ten times. The least budget just passes.
    x = power_law(65_536, -0.5)
    packed = cvlc(bits=0.25).encode({"w": x}, draws())
    assert cvlc().decode(packed)["w"].shape == (65_536,)
    beyond = (len(packed[BITS]) + 4096) * 32 + 1
    with pytest.raises(CodecError, match="more numbers than so few bits can encode"):
        cvlc().decode(packed | {SHAPE + "w": _int(beyond)})


def test_no_memory_is_taken_for_more_numbers_than_are_expected() -> None:
    named = {"a": power_law(500, -0.5), "b": power_law(100, -0.5), "none": torch.zeros(0, 4)}
    packed = cvlc(bits=3.0, groups=2).encode(named, draws())
    back, unbounded = cvlc().decode(packed, 600), cvlc().decode(packed)
    assert all(torch.equal(back[k], unbounded[k]) for k in named)
    with pytest.raises(CodecError, match="more than 599 numbers"):
        cvlc().decode(packed, 599)


def test_no_more_values_are_unpacked_than_there_are_numbers() -> None:
    # Eight numbers at positions of 3 bits, in codes of 3: 9 of them are 54 bits, 7 bytes, and the tensor has 8.
    nine = {SHAPE + "w": _int(8), LENGTHS: _int(3, dtype=torch.uint8), COUNTS: _int(9, dtype=torch.int32),
            RANGES: torch.zeros(1, 2), BITS: torch.zeros(7, dtype=torch.uint8)}  # fmt: skip
    with pytest.raises(CodecError, match="more values than the shapes have numbers"):
        cvlc().decode(nine)


@settings(max_examples=150, deadline=None)
@given(name=st.sampled_from(sorted(sound())), where=st.integers(0, 10**6), to=st.integers(0, 255))
def test_one_changed_byte_is_refused_or_of_the_same_kind(name: str, where: int, to: int) -> None:
    packed = sound()
    octets = packed[name].clone().reshape(-1).view(torch.uint8)
    octets[where % len(octets)] = to
    changed = octets.view(packed[name].dtype).reshape(packed[name].shape)
    try:
        back = cvlc().decode(packed | {name: changed})
    except CodecError:
        return
    assert set(back) == {"w"} and back["w"].dtype == torch.float32 and back["w"].numel() <= 32 * (4096 + 256)
