"""What makes a frozen tower faster: batches of any size, fewer copies, and bf16 with `precision: auto`."""

from collections import OrderedDict
from pathlib import Path
from typing import Any

import pytest
import torch
from timm.models.vision_transformer import VisionTransformer
from torch import nn
from torch.utils._python_dispatch import TorchDispatchMode

from quorate.learning.training import one_thread
from quorate.models import _any_batch, _fewer_copies
from quorate.models._reproducible import encode
from tests.support.narrow_clips import PIXELS, VISION, clip
from tests.support.product import Features, OpenClip, device, generator
from tests.support.toys import paint


@pytest.mark.parametrize("vision", VISION)
def test_few_rows_have_the_bits_of_a_full_batch(tmp_path: Path, vision: str) -> None:
    backbone, texts = clip(tmp_path, vision), ["a dog", "two cats in the rain", "", "boat"]
    images, features = backbone.encode_images(PIXELS), backbone.encode_texts(texts)
    for start in (3, 2, 1, 3, 2, 1):  # the first time, each shape is compared
        assert torch.equal(backbone.encode_images(PIXELS[start:]), images[start:])
        assert torch.equal(backbone.encode_texts(texts[start:]), features[start:])
    assert torch.equal(backbone.encode_texts([*texts, *texts, "boat"]), features[[0, 1, 2, 3, 0, 1, 2, 3, 3]])


class Kernels(TorchDispatchMode):
    """Notes the rows of each product. error: what it adds to the result for each row."""

    def __init__(self, error: float) -> None:
        super().__init__()
        self.error, self.rows = error, list[int]()

    def __torch_dispatch__(self, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        if func is not torch.ops.aten.mm.default:
            return func(*args, **(kwargs or {}))
        self.rows.append(len(args[0]))
        return torch.stack([(row[:, None] * args[1]).sum(dim=0) for row in args[0]]) + self.error * len(args[0])


@pytest.mark.parametrize(
    ("count", "error", "rows"),
    [(1, 0, [1, 4, 1]), (1, 0.001, [1, 4, 4, 4]), (6, 0, [6, 4, 6]), (6, 0.001, [6, 4, 4, 4, 4, 4])],
)
def test_a_product_gets_the_fixed_size_only_if_its_kernel_rounds_differently(
    monkeypatch: pytest.MonkeyPatch, count: int, error: float, rows: list[int]
) -> None:
    monkeypatch.setattr(_any_batch, "_ROUNDS_ALIKE", {})
    x, weight = torch.randn(12, 4, generator=generator(0)).split(8)
    with Kernels(error) as kernels:
        expected = torch.cat([x[:4] @ weight, x[4:] @ weight])[:count]
        for _ in range(2):
            with _any_batch.AnyBatch(count, 4):
                assert torch.equal(x[:count] @ weight, expected)
    assert kernels.rows[2:] == rows


@pytest.mark.parametrize(("up_to", "sizes"), [(0, [4, 4]), (4, [4, 1]), (32, [5])])
def test_only_a_known_tower_gets_other_batches(up_to: int, sizes: list[int]) -> None:
    seen: list[int] = []
    with one_thread():
        encode(lambda rows: seen.append(len(rows)) or rows, torch.ones(5, 2), device.CPU, 2, 4, up_to=up_to)
    assert sorted(seen, reverse=True) == sizes
    assert _any_batch.is_known(VISION["B/32"]) and not _any_batch.is_known({"timm_model_name": "convnext_base"})


@pytest.mark.parametrize(("max_bytes", "dtype"), [(10_000, torch.bfloat16), (100, torch.float32)])
def test_weights_in_bf16_keep_the_bits_of_autocast(monkeypatch: pytest.MonkeyPatch, max_bytes: int, dtype: Any) -> None:
    monkeypatch.setattr(_fewer_copies, "MAX_BYTES", max_bytes)
    tower = nn.Sequential(nn.Linear(24, 40), nn.GELU(), nn.Linear(40, 8, bias=False)).requires_grad_(False)
    copy = _fewer_copies.for_autocast(tower)
    x = torch.randn(1, 20, 24, generator=generator(0))
    with torch.autocast("cpu", torch.bfloat16):
        assert torch.equal(copy(x), tower(x))
    assert (copy[0].weight.dtype, tower[0].weight.dtype) == (dtype, torch.float32)


@pytest.mark.parametrize("pool", ["map", "avg"])
def test_a_tower_of_timm_copies_less_and_keeps_its_bits(pool: Any) -> None:
    trunk = VisionTransformer(32, 8, embed_dim=24, depth=2, num_heads=2, class_token=False, global_pool=pool)
    tower = nn.Sequential(OrderedDict(trunk=trunk)).eval().requires_grad_(False)
    pixels = torch.randn(1, 3, 32, 32, generator=generator(0))
    is_contiguous = []
    trunk.blocks[1].register_forward_pre_hook(lambda _, inputs: is_contiguous.append(inputs[0].is_contiguous()))
    assert torch.equal(tower(pixels), _fewer_copies.with_fewer_copies(tower)(pixels))
    assert is_contiguous == [False, pool == "map"]


def test_auto_keeps_its_rounded_features_apart_and_fits_a_run_in_fp32(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    paths = sorted(paint(tmp_path / "images", domains=["noisy"], per_class=1).rglob("*.png"))

    def on_machine(precision: str, *, fast: bool) -> Features:
        monkeypatch.setattr(device, "has_fast_bf16", lambda _: fast)
        return Features(clip(tmp_path, precision=precision), tmp_path / "cache")

    auto = on_machine("auto", fast=True)
    rounded = auto.images(paths)
    exact = on_machine("fp32", fast=True).images(paths)
    assert rounded.encodes == exact.encodes == len(paths)
    assert 0 < (rounded.features - exact.features).norm() < 0.03 * exact.features.norm()
    for fast, expected in ((True, rounded), (False, exact)):
        again = on_machine("auto", fast=fast).images(paths)
        assert again.encodes == 0 and torch.equal(again.features, expected.features)
    plain, other = clip(tmp_path), auto.backbone
    assert isinstance(other, OpenClip) and (other.fingerprint, other.scale) == (plain.fingerprint, plain.scale)
    assert torch.equal(other.encode_texts(["boat"]), plain.encode_texts(["boat"]))
    assert torch.equal(other.image_tower()(PIXELS), plain.image_tower()(PIXELS))


@pytest.mark.parametrize("vision", VISION)
def test_in_bf16_an_image_has_the_same_bits_in_any_batch(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, vision: str
) -> None:
    monkeypatch.setattr(device, "has_fast_bf16", lambda _: True)
    backbone = clip(tmp_path, vision, "auto")
    assert torch.equal(backbone.encode_images(PIXELS[3:]), backbone.encode_images(PIXELS)[3:])


@pytest.mark.parametrize("precision", ["fp32", "int8"])
@pytest.mark.parametrize("vision", ["B/32", "B/16", "ResNet"])
def test_the_autocast_of_a_caller_changes_no_feature(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, vision: str, precision: str
) -> None:
    monkeypatch.setattr(device, "has_fast_bf16", lambda _: False)
    backbone = clip(tmp_path, vision, precision)
    with torch.autocast("cpu", torch.bfloat16):
        images, texts = backbone.encode_images(PIXELS[:1]), backbone.encode_texts(["boat"])
    plain = clip(tmp_path, vision, precision)
    assert torch.equal(images, plain.encode_images(PIXELS[:1])) and torch.equal(texts, plain.encode_texts(["boat"]))


@pytest.mark.parametrize(("features", "fast"), [("avx512_f", False), ("avx512_bf16", True), ("amx_bf16", True)])
def test_bf16_needs_instructions_for_it(monkeypatch: pytest.MonkeyPatch, features: str, fast: bool) -> None:
    monkeypatch.setattr(torch.cpu, "get_capabilities", lambda: {features: True}, raising=False)
    assert device.has_fast_bf16(device.CPU) == fast and not device.has_fast_bf16(torch.device("mps"))
    monkeypatch.delattr(torch.cpu, "get_capabilities")
    assert not device.has_fast_bf16(device.CPU)
