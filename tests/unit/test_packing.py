"""Masked sums in 48 bits per number: exact, precise for small owners, and only among updates of one scale."""

import numpy as np
import pytest
import torch

from quorate.compute.tensors import generator
from quorate.learning.privacy import masks
from quorate.learning.privacy.packing import CHUNK, MAX_ERROR, PER_IMAGE, Packer, check_packing, packing_for
from quorate.orchestrator.privacy.mechanism import Mechanism
from quorate.schemas.errors import CodecError, MaskRefused
from quorate.schemas.messages import Task
from quorate.schemas.privacy import MAX_SUMMANDS, Packing
from quorate.workers.privacy.protected_update import MASKED, Protect
from tests.support.protected_round import BLOB
from tests.support.toys import experiment

FOUR = Packing(owners=4, images=100, once=("gram",))


def update(seed):
    drawn = torch.randn(CHUNK + 8, dtype=torch.float64, generator=generator(seed))
    return {"gram": drawn[:7], "products": 100 * drawn[7:].view(-1, 3), "empty": drawn[:0], "scores": drawn[:1]}


def summed(packer, updates):
    words = np.stack([packer.words(one, {})[0] for one in updates])
    return packer.total(words.sum(axis=0, dtype=np.int32), updates[0])


def test_the_sum_is_exactly_that_of_the_rounded_updates():
    packer, updates = Packer(FOUR), [update(seed) for seed in range(4)]
    for name, total in summed(packer, updates).items():
        steps = sum((one[name].double() / packer.step(name)).round() for one in updates)
        assert torch.equal(total, steps * packer.step(name))


@pytest.mark.parametrize("owners", [1, 2, 3, 4, 7, 100, MAX_SUMMANDS])
def test_the_largest_values_and_the_largest_coarse_errors_fit(owners):
    packer = Packer(Packing(owners=owners, images=1))
    most, half = packer.most_steps, packer.coarse_unit // 2
    steps = torch.tensor([most, most, -most, -most, most, -most, -most, most, half, -half, most - half])
    values = steps.double() * packer.step("x")
    words = (packer.words({"x": values}, {})[0].astype(np.int64) * owners).astype(np.int32)
    assert torch.equal(packer.total(words, {"x": values})["x"], (owners * steps).double() * packer.step("x"))


@pytest.mark.parametrize("sign", [1, -1])
def test_a_larger_value_is_not_sent(sign):
    with pytest.raises(CodecError, match=r"raise secure_aggregation\.max_value"):
        Packer(FOUR).words({"x": torch.tensor([sign * 1.01 * PER_IMAGE * FOUR.images])}, {})


def test_rounding_errors_do_not_add_up():
    packer, owed, total = Packer(FOUR), {}, 0.0
    change = {"x": torch.tensor([0.4 * packer.step("x")], dtype=torch.float64)}
    for _ in range(100):
        words, owed = packer.words(change, owed)
        total += float(packer.total(words, change)["x"])
    assert abs(total - 100 * float(change["x"])) < packer.step("x")


def test_words_that_are_no_sum_are_refused():
    words, _ = Packer(FOUR).words(update(0), {})
    with pytest.raises(MaskRefused, match="not valid"):
        Packer(FOUR).total(masks.add_mask(words, bytes(32)), update(0))


def test_a_mask_goes_on_from_chunk_to_chunk():
    assert len(np.unique(masks.mask(bytes(32), 2**16))) > 2**16 - 10


def test_a_sum_that_may_lack_a_huge_owner_is_not_packed():
    images = [56, 56, 56, 100_000]
    assert packing_for(images, 3, 8.0, ()) is None and packing_for([], 3, 8.0, ()) is None
    for owners, fewest in ((images, 4), (images[:3], 3)):
        packer, updates = Packer(packing_for(owners, fewest, 8.0, ())), [update(seed) for seed in range(fewest)]
        error = summed(packer, updates)["products"] - sum(one["products"].double() for one in updates)
        assert error.std() <= MAX_ERROR * sum(owners)


def test_the_key_holder_adds_only_updates_of_one_scale(tmp_path):
    made = experiment(secure_aggregation=True, rounds={"quorum": 3, "floor": 3})
    mechanism, form = Mechanism(made, None, "r" * 64, f"file:{tmp_path}"), update(0)

    def send(client, packing):
        task = Task(
            run=mechanism.run, task_id="t", kind="train", base=0, deadline_s=1, seed=0, setting=BLOB,
            protection=mechanism.protection({}).model_copy(update={"packing": packing}),
        )  # fmt: skip
        return client, "t", Protect(made, task, client, incremental=True).on_client(form, {}, generator(0))[0]

    sent = [send(client, FOUR) for client in "abc"]
    assert (sent[0][2][MASKED] == sent[1][2][MASKED]).sum() <= 2
    with pytest.raises(MaskRefused, match="not sealed for"):
        mechanism.packed_total([*sent, send("d", FOUR.model_copy(update={"images": 1e20}))], FOUR, form)
    total = mechanism.packed_total(sent, FOUR, form)
    torch.testing.assert_close(total["gram"], 3 * form["gram"].double(), atol=2 * Packer(FOUR).step("gram"), rtol=0)


@pytest.mark.parametrize("changes", [{"images": 6}, {"once": ("gram", "products")}])
def test_an_owner_refuses_a_scale_that_would_probe_its_values(changes):
    check_packing(FOUR, 100, ("gram",))
    with pytest.raises(CodecError, match="100 images"):
        check_packing(FOUR.model_copy(update=changes), 100, ("gram",))
