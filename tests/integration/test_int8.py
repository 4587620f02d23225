"""`precision: int8`: its products, its towers, and the machines on which it is used."""

import pickle
import subprocess
import sys
from copy import deepcopy
from functools import partial

import pytest
import torch
from open_clip import transformer
from structlog.testing import capture_logs
from timm.layers import Attention, GluMlp, Mlp, SwiGLU
from timm.models.vision_transformer import VisionTransformer
from torch import nn
from torch.utils._python_dispatch import TorchDispatchMode

from quorate.cli.cache import read_cache
from quorate.models import _int8, _onnx_layers
from quorate.models._inner_blocks import WithStatistics
from quorate.models._int8 import quantised
from quorate.models._onnx_layers import OnnxLayer, integer_weights, linear
from tests.support.narrow_clips import PIXELS, clip
from tests.support.product import Features, device, generator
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
def test_no_sum_saturates_with_the_largest_inputs(monkeypatch, weight):
    whole, steps = integer_weights(weight)
    pairs = whole[:, :-1:2].int() + whole[:, 1::2]
    assert max(whole.abs().max(), pairs.abs().max()) in (127, 128)  # the range is used, and 255 * 128 < 2 ** 15
    monkeypatch.setattr(_onnx_layers, "MIXED_CHANNELS", 1)
    found = linear((weight, None))(torch.ones(3, weight.shape[1]))  # every byte is 255
    torch.testing.assert_close(found, (steps * whole.sum(dim=1)).expand(3, -1))


@pytest.mark.parametrize("width", [768, 48, 33])
def test_a_product_is_near_fp32_for_tokens_of_any_size(width):
    weight, bias, x = drawn(20, width), drawn(20, seed=1), drawn(1, 5, width, seed=2)
    x *= torch.tensor([1e-3, 1, 1e3, 1, 0])[:, None]
    found = linear((weight, bias))(x) - bias
    assert max(error(found[0, token], x[0, token] @ weight.T) for token in range(4)) < 0.03
    assert not found[0, 4].any()


def test_one_large_channel_does_not_drown_the_others(monkeypatch):
    weight, x = drawn(20, 64), drawn(50, 64, seed=1)
    weight[:, 7], x[:, 7] = 0, 60
    x[::2] *= -1
    rotated = error(linear((weight, None))(x), x @ weight.T)
    monkeypatch.setattr(_onnx_layers, "MIXED_CHANNELS", 1)
    assert rotated < 0.7 * error(linear((weight, None))(x), x @ weight.T)


def siglip_tower(_=None, **options):
    with torch.random.fork_rng():
        torch.manual_seed(0)
        sizes = {"embed_dim": 64, "depth": 2, "num_heads": 2, "num_classes": 0} | options
        tower = VisionTransformer(**sizes, class_token=False, global_pool="map", act_layer=partial(nn.GELU, "tanh"))
    return tower.eval().requires_grad_(False)


@pytest.mark.parametrize("value", [torch.nan, torch.inf])
def test_a_tower_with_a_broken_weight_gives_no_finite_feature(value):
    tower = siglip_tower()
    tower.blocks[0].mlp.fc1.weight[0, 0] = value
    assert not quantised(tower)(PIXELS[:1]).isfinite().any()


class Operations(TorchDispatchMode):
    """Notes torch's operations on all tokens of an image."""

    def __init__(self):
        super().__init__()
        self.seen = set()

    def __torch_dispatch__(self, func, types, args=(), kwargs=None):
        if any(isinstance(x, torch.Tensor) and {196, 197} & set(x.shape) for x in args):
            self.seen.add(func.overloadpacket.__name__)
        return func(*args, **(kwargs or {}))


@torch.no_grad()
@pytest.mark.parametrize(
    ("build", "layers"),
    [
        (siglip_tower, 2 * 2 + 1),
        (partial(siglip_tower, qk_norm=True, mlp_layer=SwiGLU), 2 * (2 + 3) + 1),
        (lambda folder: clip(folder, "two blocks").image_tower(), 2 * 2),
    ],
)
def test_all_products_of_all_tokens_are_in_int8_and_plain_layers_are_whole(tmp_path, build, layers):
    tower = build(tmp_path)
    with Operations() as before:
        exact = tower(PIXELS[:1])
    copy = quantised(tower)
    with Operations() as after:
        assert 0 < error(copy(PIXELS[:1]), exact) < 0.03
    assert "addmm" in before.seen and not {"addmm", "mm", "linear"} & after.seen
    assert sum(isinstance(layer, OnnxLayer) for layer in copy.modules()) == layers
    assert torch.equal(tower(PIXELS[:1]), exact)


@pytest.mark.parametrize(
    "build",
    [
        partial(Mlp, 32, 64),
        partial(Mlp, 32, 64, norm_layer=nn.LayerNorm),
        partial(GluMlp, 32, 64, act_layer=nn.GELU),
        partial(Attention, 32, 2),
        partial(Attention, 32, 2, scale_norm=True, norm_layer=nn.LayerNorm),
        partial(transformer.Attention, 32, 2),
        partial(transformer.Attention, 32, 2, scaled_cosine=True),
    ],
)
def test_a_layer_keeps_its_own_steps_for_any_number_of_tokens(build):
    with torch.random.fork_rng():
        torch.manual_seed(0)
        tower = nn.ModuleDict({"blocks": nn.Sequential(build())}).eval().requires_grad_(False)
    copy = quantised(tower)
    for x in (drawn(1, 5, 32), drawn(1, 100, 32)):
        assert 0 < error(copy.blocks(x), tower.blocks(x)) < 0.04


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


@pytest.fixture
def three_threads():
    before = torch.get_num_threads()
    torch.set_num_threads(3)
    yield
    torch.set_num_threads(before)


@pytest.mark.usefixtures("three_threads")
@pytest.mark.parametrize("vision", ["three heads", "B/16"])
def test_all_threads_share_a_lone_image_and_give_it_the_bits_of_a_batch(tmp_path, monkeypatch, vision):
    threads, forward = set(), OnnxLayer.forward

    def noted(layer, *tokens, **options):
        threads.add(layer._session.get_session_options().intra_op_num_threads)
        return forward(layer, *tokens, **options)

    monkeypatch.setattr(OnnxLayer, "forward", noted)
    paths = sorted(paint(tmp_path / "images", domains=["noisy"], per_class=1).rglob("*.png"))
    backbone = WithStatistics(clip(tmp_path, vision, "int8"))
    together = list(Features(backbone, tmp_path / "together").stream(paths))
    assert threads == {1}
    threads.clear()
    features = Features(backbone, tmp_path / "alone")
    (alone,) = features.stream(paths[:1])
    assert threads == {3}
    assert torch.equal(alone, together[0])
    assert features.missing(paths) == paths[1:]


FORKS_A_WORKER = """
import os, signal, sys, torch
from quorate.models._onnx_layers import linear

torch.set_num_threads(1)
layer, x = linear((torch.randn(512, 512), None), threads=3), torch.randn(200, 512)
before = layer(x)
if not os.fork():
    signal.alarm(60)
    is_same = torch.equal(layer(x), before)
    del layer
    sys.exit(not is_same)
sys.exit(os.waitstatus_to_exitcode(os.wait()[1]))
"""


def test_a_forked_worker_of_a_web_server_can_use_a_layer_with_threads_and_end():
    assert subprocess.run([sys.executable, "-c", FORKS_A_WORKER], check=False).returncode == 0


def test_int8_has_a_cache_of_its_own_and_fits_a_run_in_fp32(tmp_path):
    paths = sorted(paint(tmp_path / "images", domains=["noisy"], per_class=1).rglob("*.png"))
    ours, auto = (Features(clip(tmp_path, precision=name), tmp_path / "cache") for name in ("int8", "auto"))
    assert (ours.backbone.image_variant, auto.backbone.image_variant) == ("int8", "")
    assert [features.images(paths).encodes for features in (auto, ours, auto, ours)] == [len(paths)] * 2 + [0, 0]
    assert sorted(kept.variant for kept in read_cache(tmp_path / "cache").features) == ["", "int8"]
    assert ours.backbone.fingerprint == auto.backbone.fingerprint
    assert torch.equal(ours.backbone.encode_texts(["boat"]), auto.backbone.encode_texts(["boat"]))
    assert torch.equal(ours.backbone.image_tower()(PIXELS), auto.backbone.image_tower()(PIXELS))


@pytest.mark.parametrize("stored", [lambda backbone: backbone, WithStatistics])
def test_a_processor_with_bf16_takes_int8_and_keeps_its_cached_features(tmp_path, monkeypatch, stored):
    monkeypatch.setattr(device, "has_fast_bf16", lambda _: True)
    paths = sorted(paint(tmp_path / "images", domains=["noisy"], per_class=1).rglob("*.png"))
    ours, auto = (clip(tmp_path, precision=name) for name in ("int8", "auto"))
    assert (ours.image_variant, auto.image_variant) == ("int8", "bf16")
    before = Features(stored(auto), tmp_path / "cache").images(paths[1:]).features
    found = Features(ours, tmp_path / "cache").images(paths)
    assert found.encodes == 1 and torch.equal(found.features[1:], before[:, :16])
    assert Features(auto, tmp_path / "cache").images(paths).encodes == 1


@pytest.mark.parametrize(
    ("vision", "instructions", "reason"),
    [("ResNet", "AVX2", "only for the vision transformers"), ("B/32", "DEFAULT", "needs a processor with AVX2")],
)
def test_without_int8_fp32_takes_over_and_logs_the_reason_once(tmp_path, monkeypatch, vision, instructions, reason):
    monkeypatch.setattr(torch.backends.cpu, "get_cpu_capability", lambda: instructions)
    backbone = clip(tmp_path, vision, "int8")
    with capture_logs() as lines:
        found = backbone.encode_images(PIXELS[:1])
        assert backbone.image_variant == ""
    assert torch.equal(found, clip(tmp_path, vision).encode_images(PIXELS[:1]))
    (line,) = lines
    assert line["event"].startswith("images are encoded in fp32") and reason in line["reason"]


def test_without_int8_bf16_takes_over_where_it_is_fast(tmp_path, monkeypatch):
    monkeypatch.setattr(device, "has_fast_bf16", lambda _: True)
    ours, auto = (clip(tmp_path, "ResNet", name) for name in ("int8", "auto"))
    with capture_logs() as lines:
        assert torch.equal(ours.encode_images(PIXELS[:1]), auto.encode_images(PIXELS[:1]))
    assert (ours.image_variant, lines) == ("bf16", [])
