"""Decoders fill reused batches of bytes, the tower's device scales them, and the features keep their bits."""

import subprocess
from contextlib import closing

import numpy as np
import pytest
import torch
from PIL import Image

from benchmarks.encode import Timed
from benchmarks.tower import feeding
from quorate import DataError
from quorate.compute.device import CPU
from quorate.data.encoding import features
from quorate.data.encoding.backbone_input import read_input
from quorate.models import _reproducible
from quorate.models._inner_blocks import WithStatistics
from quorate.models.open_clip import PREPROCESS
from quorate.models.tiny import Tiny
from quorate.pixels.decoding_processes import lasting_processes
from quorate.pixels.image_transform import ImageTransform
from tests.support.product import Features
from tests.support.simulated_gpu import simulated_gpu
from tests.support.toys import ToyBackbone, paint

CLIP_INPUT = ImageTransform.of({"size": 16} | PREPROCESS)
ALL_BYTES = torch.arange(256, dtype=torch.uint8).view(16, 16).expand(2, 3, 16, 16).contiguous()


def on_a_card(test):
    no_card = pytest.mark.skipif(not torch.cuda.is_available(), reason="torch finds no GPU here")
    return pytest.mark.gpu(no_card(test))


class Keeping(ToyBackbone):
    """Keeps its batches, so that new memory cannot get the address of an old one."""

    transform = ImageTransform(4, False, "bicubic", (0.5,) * 3, (0.25,) * 3)

    def __init__(self):
        super().__init__(ToyBackbone.Params())
        self.batches = []

    def encode_images(self, batch):
        self.batches.append(batch)
        return super().encode_images(batch)


class Mirroring(Tiny):
    def encode_images(self, batch):
        return super().encode_images(-batch)


class Wrapping:
    def __init__(self, params):
        self.inner = Tiny(params)

    def __getattr__(self, name):
        return getattr(self.inner, name)

    def encode_images(self, batch):
        return self.inner.encode_images(-batch)


@pytest.fixture
def paths(tmp_path):
    return sorted(paint(tmp_path / "images", domains=("noisy",), per_class=4).rglob("*.png"))


@pytest.fixture
def sent(monkeypatch):
    """The types of the images that went to a tower's device."""
    found, on = set(), _reproducible._on

    def noting(device, rows):
        if rows.dim() == 4:
            found.add(rows.dtype)
        return on(device, rows)

    monkeypatch.setattr(_reproducible, "_on", noting)
    return found


def from_floats(backbone, paths):
    return backbone.encode_images(torch.stack([read_input(path, backbone)[1] for path in paths])).half().float()


def assert_bytes_give_the_features_of_floats(backbone, paths, cache, sent):
    found = Features(backbone, cache).images(paths).features
    assert sent == {torch.uint8}
    assert torch.equal(found, from_floats(backbone, paths))


def assert_scales_as_numpy(device, transform=CLIP_INPUT):
    found = _reproducible.encode(lambda x: x.flatten(1), ALL_BYTES, device, 3 * 256, transform=transform)
    assert np.array_equal(found[1].view(3, 16, 16).numpy(), transform.scaled(ALL_BYTES[1].numpy()))


@pytest.mark.parametrize("transform", [CLIP_INPUT, ImageTransform(16, False, "bicubic", (0.4,), (0.3,))])
def test_every_byte_is_scaled_to_the_same_bits_as_before_the_tower(transform):
    assert_scales_as_numpy(CPU, transform)


@pytest.mark.parametrize("wrap", [lambda clip: clip, WithStatistics, Timed])
def test_a_clip_gets_bytes_and_gives_the_features_of_floats(paths, tmp_path, sent, wrap):
    assert_bytes_give_the_features_of_floats(wrap(Tiny(Tiny.Params())), paths, tmp_path, sent)


def test_a_simulated_gpu_scales_the_bytes(paths, tmp_path, sent):
    with simulated_gpu() as gpu:
        clip = Tiny(Tiny.Params())
        assert_bytes_give_the_features_of_floats(clip, paths, tmp_path, sent)
    assert clip.device.type == "cuda" and gpu.refused == []


@on_a_card
def test_a_card_scales_the_bytes_to_the_same_bits(paths, tmp_path, sent, monkeypatch):
    monkeypatch.setattr(features, "MAX_CHUNK", 2)  # so each batch is overwritten twice
    clip = Tiny(Tiny.Params())
    assert clip.device.type != "cpu"
    assert_bytes_give_the_features_of_floats(clip, paths, tmp_path, sent)
    assert_scales_as_numpy(clip.device)


@pytest.mark.parametrize("plugin", [Mirroring, Wrapping])
def test_a_plugin_around_a_clip_still_gets_floats(paths, tmp_path, plugin):
    backbone = plugin(Tiny.Params())
    assert torch.equal(Features(backbone, tmp_path).images(paths).features, from_floats(backbone, paths))


def test_two_batches_serve_all_chunks_of_a_plugin_with_its_own_transform(paths, tmp_path, monkeypatch):
    monkeypatch.setattr(features, "MAX_CHUNK", 2)
    backbone = Keeping()
    found = Features(backbone, tmp_path).images(paths[:11]).features
    addresses = [batch.data_ptr() for batch in backbone.batches]
    assert addresses == addresses[:2] * 3 and addresses[0] != addresses[1]
    assert torch.equal(found, from_floats(backbone, paths[:11]))


def test_an_unreadable_file_leaves_no_old_image_in_its_row(paths, tmp_path, monkeypatch):
    monkeypatch.setattr(features, "MAX_CHUNK", 3)
    paths[7].write_bytes(b"broken")
    found = list(Features(Keeping(), tmp_path).stream(paths))
    assert isinstance(found.pop(7), DataError)
    assert torch.equal(torch.stack(found), from_floats(Keeping(), paths[:7] + paths[8:]))


def test_images_of_different_shapes_are_not_stretched_to_one(tmp_path, monkeypatch):
    files = [tmp_path / f"{width}.png" for width in (4, 1)]
    for file in files:
        Image.new("RGB", (int(file.stem), 4)).save(file)
    monkeypatch.setattr(ToyBackbone, "preprocess", lambda _, image: torch.zeros(3, *image.size))
    with pytest.raises(ValueError, match=r"\(3, 1, 4\)"):
        Features(ToyBackbone(ToyBackbone.Params()), tmp_path).images(files)


def test_the_next_task_starts_no_decoding_process(paths, tmp_path, monkeypatch):
    monkeypatch.setattr(features, "MANY_FILES", 1)
    monkeypatch.setattr(features, "FEW_CORES", 0)
    monkeypatch.setattr("quorate.data.encoding.prefetch.usable_cores", lambda: 1)
    monkeypatch.setattr(Image, "open", lambda *_, **__: pytest.fail("decoded here"))
    with closing(lasting_processes()):
        assert Features(Keeping(), tmp_path).images(paths[:6]).encodes == 6
        monkeypatch.setattr(subprocess, "Popen", lambda *_, **__: pytest.fail("a process was started"))
        assert Features(Keeping(), tmp_path).images(paths[6:]).encodes == 6


def test_the_benchmark_counts_the_feeding_thread_as_a_part_of_the_process(paths, tmp_path):
    found = feeding.measure(feeding.FreeTower(takes_bytes=True), paths, tmp_path)
    assert 0 < found.feeding_s < found.process_s
