"""A weight with low-rank factors gives the same outputs and gradients as the matrix that it stands for."""

import open_clip
import pytest
import torch
from torch import nn
from torch.func import functional_call

from quorate.learning.adapters._factored_weight import FactoredWeight
from tests.support.product import generator


class Attention(nn.MultiheadAttention):
    """Attention of a tensor to itself, with a mask if it is told to."""

    mask: torch.Tensor | None = None

    def forward(self, x: torch.Tensor) -> torch.Tensor:  # type: ignore[override]
        return super().forward(x, x, x, need_weights=False, attn_mask=self.mask)[0]


class Transposed(nn.Linear):
    """A layer that uses its weight in an unusual way."""

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        return x @ self.weight.T + self.weight.shape[0]


def masked(attention: Attention) -> Attention:
    attention.mask = torch.ones(3, 3, dtype=torch.bool).triu(1)
    return attention


@pytest.mark.parametrize(
    ("layer", "name", "shape"),
    [
        (nn.Linear(6, 5), "weight", (3, 4, 6)),
        (nn.Linear(6, 5, bias=False), "weight", (3, 6)),
        (nn.Conv2d(2, 5, (3, 2), stride=2, padding=1, dilation=(1, 2)), "weight", (3, 2, 9, 8)),
        (Attention(6, 2, batch_first=True), "in_proj_weight", (3, 4, 6)),
        (open_clip.transformer.ResidualAttentionBlock(6, 2), "attn.in_proj_weight", (3, 4, 6)),
        (Attention(6, 2), "out_proj.weight", (3, 4, 6)),
        (masked(Attention(6, 2)), "in_proj_weight", (3, 4, 6)),
        (Transposed(6, 5), "weight", (3, 6)),
    ],
)
def test_outputs_and_gradients_are_those_of_the_whole_matrix(
    layer: nn.Module, name: str, shape: tuple[int, ...]
) -> None:
    layer.requires_grad_(requires_grad=False)
    weight, draw = layer.get_parameter(name), generator(1)
    for parameter in layer.parameters():  # they were drawn without a seed
        parameter.uniform_(-0.4, 0.4, generator=draw)
    up = torch.randn(len(weight), 2, generator=draw, requires_grad=True)
    down = torch.randn(2, weight[0].numel(), generator=draw, requires_grad=True)
    x, found = torch.randn(shape, generator=draw, requires_grad=True), []
    whole = weight + (up @ down).reshape(weight.shape)
    for replaced in (whole, FactoredWeight.of(weight, up, down)):
        out = functional_call(layer, {name: replaced}, (x,))
        assert type(out) is torch.Tensor
        found.append([out, *torch.autograd.grad(out.square().sum(), (x, up, down))])
    for expected, ours in zip(*found, strict=True):
        assert torch.allclose(ours, expected, rtol=1e-4, atol=1e-4)


@pytest.mark.parametrize("name", ["attn.in_proj_weight", "attn.out_proj.weight", "mlp.c_fc.weight", "conv1.weight"])
def test_no_matrix_of_a_vit_is_computed_or_gets_a_gradient(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(FactoredWeight, "whole", property(lambda self: pytest.fail("the matrix was computed")))
    with torch.device("meta"):  # shapes only
        tower = open_clip.create_model("ViT-B-32", device="meta").visual.requires_grad_(requires_grad=False)
        found, weight = next((n, w) for n, w in tower.named_parameters() if n.endswith(name))
        up, down = (torch.ones(*shape, requires_grad=True) for shape in ((len(weight), 1), (1, weight[0].numel())))
        functional_call(
            tower, {found: FactoredWeight.of(weight, up, down)}, (torch.ones(2, 3, 224, 224),)
        ).sum().backward()
    assert up.grad is not None and down.grad is not None and weight.grad is None
