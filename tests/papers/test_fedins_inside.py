"""FedIns (arXiv 2308.06051) with its scales and shifts inside a ViT and a ResNet of open_clip."""

from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest
import torch
from torch import nn

from quorate.learning.adapters._scaled_layers import widths
from quorate.learning.methods.fedins import FedIns, TowerPool
from quorate.plugin import Cosine
from tests.support.product import ALL
from tests.support.toys import client, setting

OF = setting()
X = torch.randn(4, 3, 32, 32, generator=torch.Generator().manual_seed(0)) + torch.linspace(-3, 3, 12).view(4, 3, 1, 1)


def tower_of(kind: str) -> nn.Module:
    from open_clip.model import ModifiedResNet, VisionTransformer

    with torch.random.fork_rng():
        torch.manual_seed(0)
        vit = VisionTransformer(32, 16, width=8, layers=2, heads=2, mlp_ratio=4, output_dim=OF.dim)
        tower: nn.Module = vit if kind == "vit" else ModifiedResNet([1, 1, 1, 1], OF.dim, 2, image_size=32, width=8)
    return tower.eval().requires_grad_(False)


def pool_in(kind: str) -> TowerPool:
    vision: Any = SimpleNamespace(image_tower=lambda: tower_of(kind))
    return TowerPool(replace(OF, vision=vision), 25, 3, torch.Generator().manual_seed(1)).eval()


def test_a_vit_is_scaled_after_each_of_its_layers() -> None:
    # Patches and the norms before and after the blocks; in each block two norms, attention, and two linear layers.
    assert sum(widths(tower_of("vit")).values()) == 3 * 8 + 2 * (2 * 8 + 8 + 32 + 8)


@pytest.mark.parametrize("kind", ["vit", "resnet"])
@torch.no_grad()
def test_only_scales_of_1_and_shifts_of_0_leave_the_model_as_it_is(kind: str) -> None:
    pool, features = pool_in(kind), tower_of(kind)(X)
    zero_shot = Cosine(OF.texts, OF.scale)(features)
    pool.scales.fill_(1)
    pool.shifts.zero_()
    assert not torch.allclose(pool(X), zero_shot, atol=1e-3)
    assert torch.equal(pool.query(X), features), "images choose by the unchanged tower"
    pool.layer_scales.fill_(1)
    pool.layer_shifts.zero_()
    assert torch.allclose(pool(X), zero_shot, atol=1e-3)


@pytest.mark.parametrize("kind", ["vit", "resnet"])
def test_an_image_uses_and_trains_only_its_own_slots(kind: str) -> None:
    pool = pool_in(kind)
    chosen = pool.weights(pool.query(X))[0] > 0
    assert len(chosen.unique(dim=0)) > 1
    assert torch.allclose(pool(X), torch.cat([pool(x[None]) for x in X]), atol=1e-3)
    for gradient in torch.autograd.grad(pool(X)[0, 0], (pool.layer_scales, pool.layer_shifts)):
        assert torch.equal(gradient.any(dim=1), chosen[0])


def test_the_exported_program_chooses_for_each_image() -> None:
    pool = pool_in("vit").requires_grad_(False)
    expected = pool(X)
    program = torch.export.export(pool.settled(), (X[:2],), dynamic_shapes=({0: torch.export.Dim("images")},))
    assert torch.allclose(program.module()(X), expected, atol=1e-3)


def test_a_client_sends_the_pool_and_nothing_of_the_tower() -> None:
    method = FedIns(FedIns.Params(inside=True))
    update = method.train(client(OF, "a", method.init(OF).tensors[ALL], cached=False))
    assert all(len(t) == 25 and t.any() for t in update.tensors.values())
    assert "layer_scales" in update.tensors and update.metrics["usage"] > 0
