"""LoRA in the last blocks of a tower, whose other blocks are computed once for each image."""

import copy
from collections import OrderedDict
from dataclasses import replace
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import structlog
import torch
from open_clip.modified_resnet import ModifiedResNet
from open_clip.transformer import VisionTransformer
from timm.models import VisionTransformer as TimmViT
from torch import nn

from quorate import ConfigError
from quorate.data.encoding import tensor_cache
from quorate.data.encoding.tensor_cache import TensorCache
from quorate.learning.adapters import _image_tower
from quorate.learning.adapters._frozen_blocks import block_names
from quorate.learning.adapters.lora import Lora
from quorate.learning.training import fit
from quorate.plugin import Examples, Recipe
from tests.support.product import Features, generator
from tests.support.simulated_gpu import CUDA, simulated_gpu
from tests.support.toys import TOY, setting

TOWERS = {
    "open_clip": lambda: VisionTransformer(32, 8, 16, layers=3, heads=2, mlp_ratio=2, output_dim=TOY.dim),
    "timm": lambda: nn.Sequential(
        OrderedDict(trunk=TimmViT(32, 8, num_classes=TOY.dim, global_pool="map", embed_dim=16, depth=3, num_heads=2))
    ),
    "resnet": lambda: ModifiedResNet([1, 2, 1, 1], TOY.dim, heads=2, image_size=32, width=4),
}
PIXELS = torch.randn(6, 3, 32, 32, generator=generator(0))


@pytest.fixture(params=TOWERS)
def tower(request: pytest.FixtureRequest) -> nn.Module:
    with torch.random.fork_rng():
        torch.manual_seed(0)
        return TOWERS[request.param]().eval().requires_grad_(False)


def model(tower: nn.Module, cache: Path, **params: Any) -> Any:
    """LoRA on the tower, with factors that are not zero."""
    of = replace(setting(), vision=SimpleNamespace(image_tower=lambda: tower), features=Features(TOY, cache))
    built = Lora(Lora.Params(**params)).build(of, generator(0))
    for parameter in built.parameters():
        parameter.data.normal_(std=0.1, generator=generator(1))
    return built


def passes(tower: nn.Module) -> list[int]:
    """A list that gets the size of each batch that enters the first block."""
    sizes: list[int] = []
    tower.get_submodule(block_names(tower)[0]).register_forward_pre_hook(lambda _, args: sizes.append(len(args[0])))
    return sizes


@pytest.mark.parametrize("blocks", [1, 2, 3])
def test_logits_and_gradients_are_those_of_the_whole_tower(tower: nn.Module, tmp_path: Path, blocks: int) -> None:
    last = [f"{name}." for name in block_names(tower)[-blocks:]]
    fast, whole = model(tower, tmp_path, blocks=blocks), model(tower, tmp_path, targets=last)
    assert fast.names == whole.names
    for each in (fast, whole):
        each(PIXELS).square().mean().backward()
    torch.testing.assert_close(fast(PIXELS), whole(PIXELS), atol=1e-4, rtol=1e-4)
    torch.testing.assert_close(fast(PIXELS), fast.settled()(PIXELS), atol=1e-4, rtol=1e-4)
    for ours, theirs in zip(fast.parameters(), whole.parameters(), strict=True):
        torch.testing.assert_close(ours.grad, theirs.grad, atol=1e-3, rtol=1e-3)


def test_each_image_passes_the_frozen_blocks_once_in_all_epochs_and_rounds(tower: nn.Module, tmp_path: Path) -> None:
    sizes, examples = passes(tower), Examples(PIXELS, torch.arange(6) % 3)
    for _ in range(2):
        fit(copy.deepcopy(model(tower, tmp_path, blocks=1)), examples, Recipe(batch=4, epochs=2), generator(0))
    assert sizes == [1] * len(PIXELS)
    assert not [path for path in tmp_path.rglob("*") if path.is_file()]


def test_the_frozen_blocks_stay_in_fp32_while_the_others_train_in_bf16(
    tower: nn.Module, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_image_tower, "has_fast_bf16", lambda _: True)
    exact = model(tower, tmp_path / "alone", blocks=1)(PIXELS)
    lora = model(tower, tmp_path, blocks=1)
    lora.precision = "auto"
    rounded = lora(PIXELS)
    rounded.square().mean().backward()
    assert 0 < (rounded - exact).norm() < 0.05 * exact.norm()
    assert all(parameter.grad.isfinite().all() for parameter in lora.parameters())
    assert torch.equal(model(tower, tmp_path, blocks=1)(PIXELS), exact)  # from the outputs that `lora` has cached


def test_a_full_cache_changes_no_bit(tower: nn.Module, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    roomy = model(tower, tmp_path / "roomy", blocks=1)
    roomy(PIXELS[3:].flip(0))
    expected = roomy(PIXELS)
    monkeypatch.setattr(tensor_cache, "MAX_BYTES", 0)
    assert torch.equal(model(tower, tmp_path / "full", blocks=1)(PIXELS), expected)


def test_models_with_other_blocks_do_not_take_each_others_outputs(tower: nn.Module, tmp_path: Path) -> None:
    expected = model(tower, tmp_path / "alone", blocks=2)(PIXELS)
    model(tower, tmp_path, blocks=1)(PIXELS)
    assert torch.equal(model(tower, tmp_path, blocks=2)(PIXELS), expected)


def test_gradients_reach_images_that_ask_for_them(tower: nn.Module, tmp_path: Path) -> None:
    pixels = PIXELS.clone().requires_grad_()
    model(tower, tmp_path, blocks=1)(pixels).sum().backward()
    assert pixels.grad is not None and pixels.grad.flatten(1).any(dim=1).all()


def test_blocks_that_the_tower_lacks_are_refused(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match="`blocks` is 4, but this image tower has only 3"):
        model(TOWERS["open_clip"](), tmp_path, blocks=4)
    with pytest.raises(ConfigError, match="needs a vision transformer or a ResNet"):
        model(nn.Linear(2, 2), tmp_path, blocks=1)


def computed(cache: TensorCache, keys: list[int]) -> list[int]:
    """The keys whose values, 40 bytes each, had to be computed."""
    missing: list[int] = []

    def compute(key: int) -> torch.Tensor:
        missing.append(key)
        return torch.full((2, 5), float(key))

    for key in keys:
        assert torch.equal(cache.get(bytes([key]), partial(compute, key)), torch.full((2, 5), float(key)))
    return missing


def test_the_cache_keeps_what_fits_and_warns_once(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tensor_cache, "MAX_BYTES", 100)
    monkeypatch.setattr(tensor_cache, "MIN_FREE", 0)
    with structlog.testing.capture_logs() as said:
        assert computed(TensorCache(tmp_path), [0, 0, 1, 2, 0, 1, 2]) == [0, 1, 2, 2]
    assert [line["kept"] for line in said] == [2]


def test_the_cache_needs_no_disk_and_does_not_fill_one(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "file").touch()
    assert computed(TensorCache(tmp_path / "file" / "folder"), [0, 0]) == [0, 0]
    monkeypatch.setattr(tensor_cache, "MIN_FREE", 2**70)
    assert computed(TensorCache(tmp_path), [0, 0]) == [0, 0]


def test_a_gpu_computes_the_whole_tower(tmp_path: Path) -> None:
    with simulated_gpu():
        tower = TOWERS["open_clip"]().eval().requires_grad_(False).to(CUDA)
        sizes, lora = passes(tower), model(tower, tmp_path, blocks=1)
        lora(PIXELS).sum().backward()
    assert sizes == [len(PIXELS)]
    assert all(parameter.grad is not None for parameter in lora.parameters())
