"""Training images are changed at random and repeatably, and each file is decoded once."""

from dataclasses import replace

import pytest
import torch
from PIL import Image

from quorate.compute.tensors import generator
from quorate.data.encoding import lazy_images
from quorate.data.encoding.augmentation import Augmentation
from quorate.data.encoding.lazy_images import LazyImages, in_batches
from quorate.data.encoding.tensor_cache import TensorCache
from quorate.models.tiny import Tiny
from quorate.schemas.errors import DataError
from tests.support.toys import paint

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
    changed, plain = replace(files, augmentation=torch.neg), files[torch.arange(3)]
    assert changed[torch.arange(3)].equal(-plain) and next(in_batches(changed)).equal(plain)


def test_a_file_is_decoded_once_unless_it_changes(files, tmp_path, monkeypatch):
    decoded, read = [], lazy_images.read_resized
    monkeypatch.setattr(lazy_images, "read_resized", lambda path, how: decoded.append(path) or read(path, how))
    monkeypatch.setattr("quorate.data.encoding.tensor_cache.MIN_FREE", 0)
    kept, everything = replace(files, decoded=TensorCache(tmp_path)), torch.arange(3)
    assert all(kept[everything].equal(files[everything]) for _ in range(3)) and len(decoded) == 3
    Image.new("RGB", (50, 20), "red").save(files.paths[0])
    assert kept[everything].equal(files[everything]) and len(decoded) == 4
    files.paths[0].unlink()
    with pytest.raises(DataError, match=r"000\.png"):
        kept[everything]
