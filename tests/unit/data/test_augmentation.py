"""Training images are changed at random and repeatably, and each file is decoded once."""

import threading
from dataclasses import replace
from itertools import count
from types import SimpleNamespace

import pytest
import torch
from PIL import Image

from quorate import DataError
from quorate.data.encoding import features, lazy_images, prefetch
from quorate.data.encoding.augmentation import Augmentation
from quorate.data.encoding.backbone_input import read_input
from quorate.data.encoding.lazy_images import LazyImages, in_batches
from quorate.data.encoding.tensor_cache import TensorCache
from quorate.models.tiny import Tiny
from tests.support.product import generator
from tests.support.toys import paint
from tests.support.up_process import eventually

ROWS, COLUMNS = torch.meshgrid(torch.arange(40.0), torch.arange(40.0), indexing="ij")
IMAGES = torch.stack([ROWS, COLUMNS, ROWS]).expand(60, 3, 40, 40)
"""Each pixel holds its own place."""


@pytest.mark.parametrize(("kinds", "views"), [((), 1), (["flip"], 2), (["turn"], 4), (["flip", "turn"], 8)])
def test_flips_and_turns_give_exactly_their_views(kinds, views):
    assert len(Augmentation(kinds, generator(0))(IMAGES).unique(dim=0)) == views


def test_a_crop_keeps_most_of_the_image_and_its_orientation():
    rows, columns, _ = Augmentation(["crop"], generator(0))(IMAGES).unbind(dim=1)
    assert rows.diff(dim=1).min() >= 0 and columns.diff(dim=2).min() >= 0
    areas = (rows[:, -1, 0] - rows[:, 0, 0] + 1) * (columns[:, 0, -1] - columns[:, 0, 0] + 1) / 40**2
    assert 0.67 < areas.min() < 0.75 and areas.max() > 0.93


def test_only_the_generator_decides():
    before = torch.get_rng_state()
    one, same, other = (Augmentation(["crop", "flip", "turn"], generator(seed))(IMAGES) for seed in (0, 0, 1))
    assert one.equal(same) and not one.equal(other) and torch.get_rng_state().equal(before)


@pytest.fixture
def files(tmp_path):
    return LazyImages(sorted(paint(tmp_path, domains=["a"], per_class=1).rglob("*.png")), Tiny(Tiny.Params()))


def test_scores_see_the_plain_images(files):
    changed, plain = replace(files, augmentation=Augmentation(["crop"], generator(0))), files[torch.arange(3)]
    assert not changed[torch.arange(3)].equal(plain) and next(in_batches(changed)).equal(plain)


def test_batches_that_are_prepared_ahead_follow_the_seed_on_any_number_of_cores(files, monkeypatch):
    chosen, kinds = torch.randint(3, (50,), generator=generator(1)).split(4), ["crop", "flip", "turn"]

    def prepared(cores):
        monkeypatch.setattr(prefetch, "usable_cores", lambda: cores)
        return torch.cat(list(replace(files, augmentation=Augmentation(kinds, generator(0))).batches(chosen)))

    found, one_by_one = prepared(5), Augmentation(kinds, generator(0))
    assert found.equal(prepared(1))
    expected = torch.cat([one_by_one(files[batch]) for batch in chosen])
    one_level = 1 / 255 / min(files.backbone.transform.std)
    torch.testing.assert_close(found, expected, atol=1.01 * one_level, rtol=0)  # crops of bytes are rounded


def test_the_next_batches_are_read_during_a_step_and_no_more(files, monkeypatch):
    decoded, read = [], features.read_resized
    monkeypatch.setattr(features, "read_resized", lambda path, how: decoded.append(path) or read(path, how))
    threads, batches = threading.active_count(), files.batches(torch.zeros(400, dtype=torch.long).split(8))
    next(batches)
    eventually(lambda: len(decoded) >= 8 + lazy_images.AHEAD, "the next batches are read")
    batches.close()
    assert len(decoded) <= 16 + lazy_images.AHEAD and files.used.images == 8 and threading.active_count() <= threads


def test_only_the_time_until_a_batch_is_ready_counts_as_waiting(files, monkeypatch):
    clock = count()
    monkeypatch.setattr(lazy_images, "time", SimpleNamespace(perf_counter=lambda: next(clock)))
    for _ in files.batches(torch.arange(3).split(1)):
        next(clock)  # the step
    assert files.used.waited_s == 3


def test_a_broken_file_fails_the_step_that_needs_it(files):
    files.paths[2].write_text("none")
    batches = files.batches(torch.arange(3).split(1))
    assert len(next(batches)) == len(next(batches)) == 1
    with pytest.raises(DataError, match=files.paths[2].name):
        next(batches)


def test_a_file_is_decoded_once_unless_it_changes(files, tmp_path, monkeypatch):
    decoded, read = [], features.read_resized
    monkeypatch.setattr(features, "read_resized", lambda path, how: decoded.append(path) or read(path, how))
    monkeypatch.setattr("quorate.data.encoding.tensor_cache.MIN_FREE", 0)
    kept, everything = replace(files, decoded=TensorCache(tmp_path)), torch.arange(3)

    def plain():
        return torch.stack([read_input(path, files.backbone)[1] for path in files.paths])

    assert all(kept[everything].equal(plain()) for _ in range(3)) and len(decoded) == 3
    Image.new("RGB", (50, 20), "red").save(files.paths[0])
    assert kept[everything].equal(plain()) and len(decoded) == 4
    files.paths[0].unlink()
    with pytest.raises(DataError, match=r"000\.png"):
        kept[everything]
