"""A masked sum of 64-bit integers has no trace of carries, is precise for any owner, and has one width and scale."""

from types import SimpleNamespace

import numpy as np
import pytest
import torch

from quorate import CodecError
from quorate.learning.method import ONCE
from quorate.plugin import Update
from quorate.protection.key_holder_client import connect
from quorate.protection.key_holder_server import answer
from quorate.protection.mechanism import Outgoing
from quorate.protection.steps import masks
from quorate.protection.steps.masked_sum import MASKED, unmasked_sum
from quorate.protection.steps.wide import WideScale
from quorate.schemas.errors import MaskRefused
from quorate.schemas.privacy import MAX_SUMMANDS, Instructions, MaskRequest, SealedSeed, Terms
from tests.support.product import KeyHolder, generator
from tests.support.protected_round import job_with, mechanism_for
from tests.support.toys import experiment

SUMS, MEANS = WideScale(8.0, incremental=True, once=("gram",)), WideScale(8.0)
SHARES = WideScale(8.0, weight_unit=10.0)
MOMENTS = ONCE + "moments"


@pytest.fixture
def holder(tmp_path):
    return KeyHolder(tmp_path)


def masked(scale):
    masks = {"max_value": scale.max_value, "running_sum": bool(scale.weight_unit)}
    asked = experiment(sites=("a", "b", "c"), secure_aggregation=masks, rounds={"quorum": 3, "floor": 3})
    return mechanism_for(asked, incremental=scale.incremental, once=scale.once)


def send(holder, client, update, scale):
    job = job_with(Instructions(public_key=holder.public_key(), weight_unit=scale.weight_unit))
    outgoing = Outgoing(client, Update(update, scale.weight_unit or 1.0), scale.weight_unit or 1)
    return client, "t", masked(scale).protect(job, outgoing).tensors


def unmasked(holder, updates, scale):
    """All that the coordinator learns of these updates."""
    sent = [send(holder, f"c{n}", update, scale) for n, update in enumerate(updates)]
    terms = masked(scale).scaled_terms("r", len(sent[0][2][MASKED]), (), scale)
    return unmasked_sum(sent, terms, holder)


def divided(total, scale, seed):
    """Three updates of whole steps, whose integers add up to the total's."""
    updates = [{}, {}, {}]
    for name, integers in total.items():
        most = int(min(scale.largest(name), 1000) / scale.step(name)) // 4
        parts = torch.randint(-most, most, (2, *integers.shape), generator=generator(seed, name))
        for update, part in zip(updates, [*parts, integers - parts.sum(0)], strict=True):
            update[name] = part.double() * scale.step(name)
    return updates


@pytest.mark.parametrize("kind", ["file", "invited"])
def test_carries_and_signs_leave_no_trace(holder, kind, monkeypatch):
    caller = SimpleNamespace(call=lambda path, body, size: answer(holder, path, body))
    monkeypatch.setattr("quorate.infra.sites.calls.Caller", lambda *_: caller)
    asked = holder if kind == "file" else connect("site:keys")
    total = [2**32, 0, -1, -(2**32), 2**52]
    alone = [total, [0] * 5, [0] * 5]
    spread = [[2**32 - 1, -(2**52), 2**32, -(2**31), 2**52], [1, 2**52, -1, -(2**31), 1], [0, 0, -(2**32), 0, -1]]
    for division in (alone, spread):
        updates = [{"x": torch.tensor(own).double() * SUMS.step("x")} for own in division]
        assert unmasked(asked, updates, SUMS).tobytes() == np.array(total, dtype="<i8").tobytes()


@pytest.mark.parametrize("scale", [SUMS, MEANS, SHARES])
def test_two_divisions_of_a_total_give_the_same_bytes(holder, scale):
    total = {name: torch.arange(-50, 50).view(4, 25) for name in ("gram", "weight", MOMENTS)}
    divisions = [divided(total, scale, seed) for seed in (1, 2)]
    assert len({unmasked(holder, updates, scale).tobytes() for updates in divisions}) == 1


def test_the_sum_does_not_tell_owners_with_a_look_of_their_own_from_mixed_ones(holder):
    draw = generator(0)
    looks = torch.randn(3, 1, 16, generator=draw) + torch.randn(3, 99, 16, generator=draw) / 4
    features = (looks * 2**12).round().double() / 2**14
    scale = WideScale(
        16.0, incremental=True, once=SUMS.once
    )  # the products are whole steps of it, and need no rounding
    apart, mixed = ([{"gram": x.T @ x} for x in own] for own in (features, features.transpose(0, 1).reshape(3, 99, 16)))
    assert unmasked(holder, apart, scale).tobytes() == unmasked(holder, mixed, scale).tobytes()


def test_a_mask_covers_all_64_bits_of_every_number(holder):
    sent = send(holder, "a", {"x": torch.zeros(2**15 + 1)}, SUMS)[2][MASKED].numpy().view("<i8")
    assert len(np.unique(sent)) == len(sent)
    assert all(0.47 < (sent >> bit & 1).mean() < 0.53 for bit in range(64))


@pytest.mark.parametrize(("scale", "name"), [(SUMS, "gram"), (SUMS, "x"), (MEANS, MOMENTS), (MEANS, "x")])
def test_the_largest_values_of_the_most_owners_fit_and_larger_ones_are_not_sent(holder, scale, name):
    update = {name: torch.tensor([1.0, -1.0]) * scale.largest(name)}
    total = scale.total(MAX_SUMMANDS * scale.integers(update, {})[0], update, MAX_SUMMANDS)
    assert torch.equal(total[name], MAX_SUMMANDS * update[name].double())
    for value in 1.01 * update[name]:
        with pytest.raises(CodecError, match="max_value"):
            send(holder, "a", {MOMENTS: torch.zeros(1), name: value}, scale)


@pytest.mark.parametrize("max_value", [1e-6, 8.0])
@pytest.mark.parametrize("images", [1, 10**6])
def test_one_scale_suits_tiny_and_huge_owners(holder, images, max_value):
    scale = WideScale(max_value, incremental=True, once=("gram",))
    drawn = images * torch.rand(1000, dtype=torch.float64, generator=generator(0))
    update = {"gram": drawn, "products": -200 * drawn, "empty": drawn[:0]}
    total = scale.total(unmasked(holder, [update] * 3, scale), update, 3)
    torch.testing.assert_close(total, {name: 3 * t for name, t in update.items()}, atol=3 * 2.0**-24, rtol=0)


def test_rounding_errors_do_not_add_up():
    change, owed, total = {"x": torch.tensor([0.4 * SUMS.step("x")])}, {}, 0
    for _ in range(100):
        integers, owed = SUMS.integers(change, owed)
        total += int(integers[0])
    assert total == 40


def test_integers_that_are_no_sum_are_refused():
    with pytest.raises(MaskRefused, match="not valid"):
        SUMS.total(masks.add_mask(np.zeros(4, dtype=np.int64), bytes(32)), {"x": torch.zeros(4)}, 3)


@pytest.mark.parametrize("other", [WideScale(1e9, weight_unit=10.0), WideScale(8.0, weight_unit=1e30)])
def test_the_key_holder_adds_only_updates_of_one_scale(holder, other):
    scales = {"a": SHARES, "b": SHARES, "c": SHARES, "d": other}
    sent = [send(holder, client, {MOMENTS: torch.ones(3)}, scale) for client, scale in scales.items()]
    terms = masked(SHARES).scaled_terms("r", len(sent[0][2][MASKED]), (), SHARES)
    with pytest.raises(MaskRefused, match="seed of d was not sealed for"):
        unmasked_sum(sent, terms, holder)


def sealed_for(holder, terms):
    for client in "ab":
        seed = client.encode() * masks.SEED_BYTES
        sealed = masks.seal(seed, bytes(32), holder.public_key(), terms=terms, client=client, task_id="t")
        yield SealedSeed(client=client, task_id="t", sealed=sealed.hex())


@pytest.mark.parametrize("widths", [(32, 64), (64, 32)])
def test_the_key_holder_answers_for_a_seed_at_one_width(holder, widths):
    first, second = (Terms(run="r", length=4, threshold=2, bits=bits) for bits in widths)
    request = MaskRequest(terms=first, seeds=tuple(sealed_for(holder, first)))
    with pytest.raises(MaskRefused, match="not sealed for"):
        holder.sum_masks(MaskRequest(terms=second, seeds=request.seeds))
    assert holder.sum_masks(request) == holder.sum_masks(request)
    with pytest.raises(MaskRefused, match="another sum"):
        holder.sum_masks(MaskRequest(terms=second, seeds=tuple(sealed_for(holder, second))))


def test_the_terms_and_questions_of_32_bits_keep_the_form_that_stored_seeds_and_answers_hash():
    assert masked(MEANS).terms("r", 4, ()).model_dump().keys() == {"run", "length", "threshold"}
    assert Instructions().model_dump().keys() == {"clip", "noise_multiplier", "public_key"}
