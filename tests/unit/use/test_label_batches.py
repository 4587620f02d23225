"""The random fifth of each batch is a fair sample, whatever the model chooses."""

import unicodedata

import numpy as np
import pytest

from quorate.use.labelling.batches import ACTIVE, EARLIER, OPEN, RANDOM, UNUSABLE, RandomOrder, next_batch
from quorate.use.labelling.encoder import encoding_order

NAMES = [f"{number}.png" for number in range(200)]
ALONE = [""] * 200
IN_FOURS = [f"p{number // 4}" for number in range(200)]


def all_open(count=200):
    return np.full(count, OPEN, np.int8)


def lowest(candidates, count, _drawn):
    return np.flatnonzero(candidates)[:count].tolist()


def labelled(order, size, batches, status=None):
    """The statuses after some batches whose other images are the first of the archive."""
    status = all_open() if status is None else status
    for seed in range(batches):
        plan = next_batch(order, status, size, lowest, seed)
        assert len(set(plan.images)) == size
        assert (status[list(plan.images)] == OPEN).all()
        status[list(plan.images)] = ACTIVE
        status[list(plan.turns)] = RANDOM
    return status


@pytest.mark.parametrize("size", [1, 3, 7, 20])
def test_a_fifth_of_the_answers_are_random_with_any_size(size):
    status = labelled(RandomOrder(NAMES, ALONE), size, 100 // size)
    assert (status == RANDOM).sum() == (status != OPEN).sum() // 5


@pytest.mark.parametrize("patients", [ALONE, IN_FOURS], ids=["images", "patients"])
def test_the_random_images_are_the_first_of_the_order_although_the_model_has_chosen_some(patients):
    order = RandomOrder(NAMES, patients)
    status = labelled(order, 10, 15)
    first = order.upcoming(all_open())[:30]
    assert set(np.flatnonzero(status == RANDOM)) == set(first)
    assert (first[15:] < 50).any(), "the model has chosen such an image before its turn"


def test_no_patient_has_a_second_turn_before_all_had_one():
    order = RandomOrder(NAMES, IN_FOURS)
    rounds = order.upcoming(all_open()).reshape(4, 50) // 4
    assert all(sorted(patients) == list(range(50)) for patients in rounds.tolist())
    assert rounds[0].tolist() != list(range(50))


def test_new_files_and_another_unicode_form_leave_the_order_of_the_others():
    names = [f"é{name}" for name in NAMES]
    before = RandomOrder(names[:100], ALONE[:100]).upcoming(all_open(100))
    after = RandomOrder([unicodedata.normalize("NFD", name) for name in names], ALONE).upcoming(all_open())
    assert after[after < 100].tolist() == before.tolist()


def test_a_patient_with_an_earlier_label_or_a_damaged_file_keeps_its_turn():
    order = RandomOrder(NAMES, IN_FOURS)
    status = all_open()
    first = order.upcoming(status)[:2]
    status[first] = EARLIER, UNUSABLE
    instead = order.upcoming(status)[:2]
    assert (instead // 4).tolist() == (first // 4).tolist()
    assert not set(instead) & set(first)


def test_random_images_keep_their_order_but_take_any_place_in_a_batch():
    order = RandomOrder(NAMES, ALONE)
    plans = [next_batch(order, all_open(), 10, lowest, seed) for seed in range(50)]
    places = [[plan.images.index(image) for image in plan.turns] for plan in plans]
    assert all(own == sorted(own) for own in places)
    assert {place for own in places for place in own} == set(range(10))


def test_the_last_batch_has_what_is_left():
    order = RandomOrder(NAMES, ALONE)
    status = labelled(order, 65, 3)
    assert sorted(next_batch(order, status, 65, lowest, 0).images) == np.flatnonzero(status == OPEN).tolist()
    assert next_batch(order, np.full(200, ACTIVE, np.int8), 65, lowest, 0).images == ()


def test_encoding_begins_with_answers_and_a_sample_of_the_whole_archive():
    order = RandomOrder(NAMES, ALONE)
    status = all_open()
    status[:80] = EARLIER
    status[198:] = ACTIVE
    status[197] = UNUSABLE
    images = encoding_order(order, RandomOrder(NAMES, ALONE, seed=1), status)
    assert sorted(images) == [*range(197), 198, 199]
    assert images[:2].tolist() == [198, 199]
    assert set(images[2:50] // 40) == {0, 1, 2, 3, 4}
    assert 20 <= (status[images[:50]] == OPEN).sum() <= 30
    assert set(order.upcoming(status)[:4]) <= set(images[:50])
