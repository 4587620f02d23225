"""Image models without a text tower, with their real weights."""

import timm
import torch
import transformers
from PIL import Image

import quorate
from quorate.data.shapes import generator
from quorate.models.image_model import ImageModel
from tests.support.toys import paint

DINO, RESNET = "facebook/dinov2-small", "timm/resnet18.a1_in1k"
IMAGE = Image.fromarray(generator.image(0, "cartoon", "boat", 0)).resize((200, 160))


@torch.no_grad()
def test_dinov2_has_the_pixels_and_features_of_transformers() -> None:
    ours = ImageModel(ImageModel.Params(repo=DINO))
    folder = ours.found.weights.parent
    processor = transformers.AutoImageProcessor.from_pretrained(folder, size={"shortest_edge": 224})
    pixels = ours.preprocess(IMAGE)[None]
    torch.testing.assert_close(pixels, processor(IMAGE, return_tensors="pt").pixel_values, atol=0.04, rtol=0)
    theirs = transformers.AutoModel.from_pretrained(folder)(pixels).pooler_output
    torch.testing.assert_close(ours.encode_images(pixels), theirs, atol=1e-4, rtol=0)


@torch.no_grad()
def test_a_resnet_has_the_pixels_and_features_of_timm() -> None:
    ours = ImageModel(ImageModel.Params(repo=RESNET))
    theirs = timm.create_model(f"local-dir:{ours.found.weights.parent}", pretrained=True, num_classes=0).eval()
    pixels = timm.data.create_transform(**timm.data.resolve_model_data_config(theirs) | {"crop_pct": 1.0})(IMAGE)
    assert torch.equal(ours.preprocess(IMAGE), pixels)
    torch.testing.assert_close(ours.encode_images(pixels[None]), theirs(pixels[None]), atol=1e-4, rtol=0)


def test_the_name_on_the_hub_is_enough_for_an_experiment(tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    data = {"params": {"root": str(paint(tmp_path / "images", domains=("flat",)))}}
    model = {"backbone": {"name": RESNET, "params": {"size": 64}}}
    result = quorate.run({"name": "r", "data": data, "model": model, "method": "ridge"}, verbose=False)
    assert result.accuracy > 0.8
    assert result.zero_shot is None
