"""With weights for its patches, a tower gives the features of a prediction, and a gradient for each patch."""

import pytest
import torch
from torch.nn import functional

from quorate.models._inner_blocks import inner_blocks
from quorate.models._patch_weights import _WeightedAttention, has_patches, is_coarse, weighted_features
from quorate.models.tiny import Tiny
from tests.support.medical_clips import save_biomedclip, save_medsiglip
from tests.support.narrow_clips import clip
from tests.support.product import OpenClip, generator


def saved(save, folder, *arguments, **params):
    save(folder, *arguments)
    return OpenClip(OpenClip.Params(weights=folder, **params))


TOWERS = {
    "class token": (lambda folder: clip(folder, "B/32"), 4),
    "bf16": (lambda folder: clip(folder, "B/32", "bf16"), 4),
    "autocast": (lambda folder: clip(folder, "B/32", "auto"), 4),
    "ResNet": (lambda folder: clip(folder, "ResNet"), 7),
    "SigLIP in int8": (lambda folder: saved(save_medsiglip, folder, 70, precision="int8"), 5),
    "timm": (lambda folder: saved(save_biomedclip, folder, inspect_tower=True), 10),
}


@pytest.mark.parametrize("kind", TOWERS)
def test_the_features_stay_and_the_embedding_depends_on_every_patch(kind, tmp_path, monkeypatch):
    monkeypatch.setattr("quorate.compute.device.has_fast_bf16", lambda _: kind == "autocast")
    make, side = TOWERS[kind]
    backbone = make(tmp_path)
    pixels, blocks = torch.randn(3, *[backbone.transform.size] * 2, generator=generator(0)), inner_blocks(backbone)
    features, weights = weighted_features(backbone, pixels, blocks.numbers)
    expected = backbone._encode_images(pixels[None], blocks.numbers, len(features))[0]
    is_exact = backbone.checkpoint.precision == "fp32" and not backbone.image_variant
    assert has_patches(backbone) and (features - expected).norm() < (1e-5 if is_exact else 0.02) * expected.norm()
    (gradient,) = torch.autograd.grad(features[0], weights)
    assert gradient.shape == (side, side) and gradient.isfinite().all() and gradient.all()
    assert not is_coarse(backbone)


def test_a_bundled_resnet_has_too_few_patches_for_weights():
    assert has_patches(tiny := Tiny(Tiny.Params())) and is_coarse(tiny)


def test_a_patch_counts_for_at_most_an_even_share_of_the_attention():
    shares, values = torch.tensor([0.7, 0.1, 0.1, 0.1]), torch.tensor([1.0, 2, 3, 4])
    bias = torch.zeros(4, requires_grad=True)
    with _WeightedAttention(bias):
        keys = shares.log().view(1, 1, 4, 1)
        functional.scaled_dot_product_attention(torch.ones(1, 1, 1, 1), keys, values.view(1, 1, 4, 1)).backward()
    torch.testing.assert_close(bias.grad, shares.clamp_max(1 / 4) * (values - shares @ values))
