"""`precision: int8`: its products, its towers, and the machines on which it is used."""

import pickle
from copy import deepcopy
from functools import partial
from pathlib import Path

import numpy as np
import pytest
import torch
from structlog.testing import capture_logs
from timm.models.vision_transformer import VisionTransformer
from torch import nn
from torch.utils._python_dispatch import TorchDispatchMode

from quorate.cli.cache import read_cache
from quorate.compute import device
from quorate.compute.tensors import generator
from quorate.data.encoding.features import Features
from quorate.models import _int8
from quorate.models._inner_blocks import WithStatistics
from quorate.models._int8 import LOW, MIDDLE, Kernel, Product, quantised
from tests.support.narrow_clips import PIXELS, clip
from tests.support.toys import paint

pytestmark = pytest.mark.skipif(
    torch.backends.cpu.get_cpu_capability() not in _int8.INSTRUCTIONS, reason="int8 needs a processor with AVX2"
)


@pytest.fixture(autouse=True)
def without_bf16(monkeypatch):
    monkeypatch.setattr(device, "has_fast_bf16", lambda _: False)


def drawn(*shape, seed=0):
    return torch.randn(*shape, generator=generator(seed))


def error(found, exact):
    return float((found - exact).norm() / exact.norm())


@pytest.mark.parametrize("weight", [torch.ones(8, 64), -torch.ones(8, 64), drawn(40, 96), drawn(5, 33).abs()])
def test_no_sum_saturates_with_the_largest_inputs(weight):
    whole, _ = _int8._integer_weights(weight)
    pairs = whole[:, :-1:2] + whole[:, 1::2]
    assert max(whole.abs().max(), pairs.abs().max()) in (127, 128)  # the range is used, and 255 * 128 < 2 ** 15
    found = Kernel(whole, torch.ones(len(whole)), torch.zeros(len(whole)))(np.full((3, weight.shape[1]), 255, "u1"))
    assert torch.equal(found, 255 * whole.sum(dim=1).expand(3, -1))


@pytest.mark.parametrize("width", [768, 48, 33])
def test_a_product_is_near_fp32_for_tokens_of_any_size(width):
    weight, bias, x = drawn(20, width), drawn(20, seed=1), drawn(1, 5, width, seed=2)
    x *= torch.tensor([1e-3, 1, 1e3, 1, 0])[:, None]
    found = Product(weight, bias)(x) - bias
    assert max(error(found[0, token], x[0, token] @ weight.T) for token in range(4)) < 0.03
    assert not found[0, 4].any()


def test_one_large_channel_does_not_drown_the_others(monkeypatch):
    weight, x = drawn(20, 64), drawn(50, 64, seed=1)
    weight[:, 7], x[:, 7] = 0, 60
    rotated = error(Product(weight, None)(x), x @ weight.T)
    monkeypatch.setattr(_int8, "MIXED_CHANNELS", 1)
    assert rotated < 0.7 * error(Product(weight, None)(x), x @ weight.T)


def test_the_zeros_of_a_gelu_stay_zero():
    weight, x = drawn(20, 3072).abs(), torch.zeros(4, 3072)
    x[:, 0], x[:, 1] = torch.tensor([1.0, 3, 7, 20]), -0.17
    assert error(Product(weight, None, LOW)(x.clone()), x @ weight.T) < 0.05


@pytest.mark.parametrize("value", [torch.nan, torch.inf, -torch.inf])
def test_a_token_that_is_not_finite_gives_no_finite_output(value):
    x = drawn(2, 64)
    x[0, 3] = value
    assert Product(drawn(8, 64), None, LOW)(x).isfinite().tolist() == [[False] * 8, [True] * 8]


class Operations(TorchDispatchMode):
    """Notes the operations on all tokens of an image, with their options."""

    def __init__(self):
        super().__init__()
        self.seen = []

    def __torch_dispatch__(self, func, types, args=(), kwargs=None):
        if any(isinstance(x, torch.Tensor) and {196, 197} & set(x.shape) for x in args):
            self.seen.append((func.overloadpacket.__name__, *(kwargs or {}).values()))
        return func(*args, **(kwargs or {}))


def siglip_tower(_):
    with torch.random.fork_rng():
        torch.manual_seed(0)
        sizes = {"embed_dim": 64, "depth": 2, "num_heads": 2, "num_classes": 0}
        tower = VisionTransformer(**sizes, class_token=False, global_pool="map", act_layer=partial(nn.GELU, "tanh"))
    return tower.eval().requires_grad_(False)


@torch.no_grad()
@pytest.mark.parametrize(
    ("build", "pooling"), [(siglip_tower, 1), (lambda folder: clip(folder, "two blocks").image_tower(), 0)]
)
def test_all_products_of_all_tokens_but_one_are_in_int8(tmp_path, monkeypatch, build, pooling):
    tower, zeros, init = build(tmp_path), [], Product.__init__
    exact = tower(PIXELS[:1])
    monkeypatch.setattr(Product, "__init__", lambda *args, zero=MIDDLE: zeros.append(zero) or init(*args, zero))
    copy = quantised(tower)
    with Operations() as operations:
        assert 0 < error(copy(PIXELS[:1]), exact) < 0.03
    assert zeros == [MIDDLE] * 3 + [MIDDLE, MIDDLE, MIDDLE, LOW] + [MIDDLE] * pooling
    names = [name for name, *_ in operations.seen]
    assert names.count("qconv2d_pointwise") == len(zeros) and "gelu" not in names
    assert sum(map(names.count, ("addmm", "linear", "_mkl_linear"))) == 1
    assert ("gelu_",) in operations.seen  # without `approximate`
    assert torch.equal(tower(PIXELS[:1]), exact)


def test_a_backbone_that_has_encoded_in_int8_can_be_copied_and_pickled(tmp_path):
    backbone = clip(tmp_path, precision="int8")
    found = backbone.encode_images(PIXELS[:1])
    for other in (deepcopy(backbone), pickle.loads(pickle.dumps(backbone))):
        assert torch.equal(other.encode_images(PIXELS[:1]), found)


@pytest.mark.parametrize("vision", ["B/32", "three heads", "B/16"])
def test_a_feature_is_near_fp32_and_has_the_same_bits_in_any_batch_and_with_any_threads(tmp_path, vision):
    def encoded(pixels, threads, precision="int8"):
        before = torch.get_num_threads()
        torch.set_num_threads(threads)
        try:
            return WithStatistics(clip(tmp_path, vision, precision)).encode_images(pixels)
        finally:
            torch.set_num_threads(before)

    found = encoded(PIXELS, 1)
    assert 0 < error(found, encoded(PIXELS, 1, "fp32")) < 0.03
    assert torch.equal(clip(tmp_path, vision, "int8").encode_images(PIXELS[3:]), found[3:, :16])  # the embedding
    assert torch.equal(encoded(PIXELS.flip(0), 3), found.flip(0))


def test_int8_has_a_cache_of_its_own_and_fits_a_run_in_fp32(tmp_path):
    paths = sorted(paint(tmp_path / "images", domains=["noisy"], per_class=1).rglob("*.png"))
    ours, auto = (Features(clip(tmp_path, precision=name), tmp_path / "cache") for name in ("int8", "auto"))
    assert (ours.backbone.image_variant, auto.backbone.image_variant) == ("int8", "")
    assert [features.images(paths).encodes for features in (auto, ours, auto, ours)] == [len(paths)] * 2 + [0, 0]
    assert sorted(kept.variant for kept in read_cache(tmp_path / "cache").features) == ["", "int8"]
    assert ours.backbone.fingerprint == auto.backbone.fingerprint
    assert torch.equal(ours.backbone.encode_texts(["boat"]), auto.backbone.encode_texts(["boat"]))
    assert torch.equal(ours.backbone.image_tower()(PIXELS), auto.backbone.image_tower()(PIXELS))


def test_a_processor_with_bf16_encodes_in_bf16(tmp_path, monkeypatch):
    monkeypatch.setattr(device, "has_fast_bf16", lambda _: True)
    ours, auto = (clip(tmp_path, precision=name) for name in ("int8", "auto"))
    assert ours.image_variant == "bf16"
    assert torch.equal(ours.encode_images(PIXELS[:1]), auto.encode_images(PIXELS[:1]))


def _without_avx2(monkeypatch):
    monkeypatch.setattr(torch.backends.cpu, "get_cpu_capability", lambda: "DEFAULT")


def _without_operations(monkeypatch):
    monkeypatch.setattr(torch.ops, "onednn", object())


def _with_wrong_sums(monkeypatch):
    exact = Kernel.__call__
    monkeypatch.setattr(Kernel, "__call__", lambda self, inputs: exact(self, inputs) - 1)


@pytest.mark.parametrize(
    ("vision", "machine", "reason"),
    [
        ("ResNet", lambda _: None, "only for the vision transformers"),
        ("B/32", _without_avx2, "needs a processor with AVX2"),
        ("B/16", _without_operations, "no working kernels"),
        ("B/16", _with_wrong_sums, "no working kernels"),
    ],
)
def test_without_kernels_fp32_takes_over_and_logs_the_reason_once(tmp_path: Path, monkeypatch, vision, machine, reason):
    monkeypatch.setattr(_int8, "_has_exact_kernels", _int8._has_exact_kernels.__wrapped__)
    machine(monkeypatch)
    backbone = clip(tmp_path, vision, "int8")
    with capture_logs() as lines:
        found = backbone.encode_images(PIXELS[:1])
        assert backbone.image_variant == ""
    assert torch.equal(found, clip(tmp_path, vision).encode_images(PIXELS[:1]))
    (line,) = lines
    assert line["event"].startswith("images are encoded in fp32") and reason in line["reason"]


def test_weights_are_packed_once_and_for_the_tokens_of_their_tower(monkeypatch) -> None:
    pack, shapes = torch.ops.onednn.qconv_prepack, []
    monkeypatch.setattr(torch.ops.onednn, "qconv_prepack", lambda *given: shapes.append(given[-1]) or pack(*given))
    kernel = Kernel(torch.ones(32, 64), torch.ones(32), torch.zeros(32))
    assert all((kernel(np.ones((1, 50, 64), "u1")) == 64).all() for _ in range(2))
    assert shapes == [[1, 64, 1, 50]]
