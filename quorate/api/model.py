"""The result of a run as a torch module."""

import torch
from torch import nn

from quorate.api.image_inputs import WRITABLE, InMemory, encoded
from quorate.compute.standard_settings import standard_settings
from quorate.data.encoding.backbone_input import min_side
from quorate.learning.inference.classifier import Classifier
from quorate.pixels.decoding import decode

__all__ = ["WRITABLE", "Model", "encoded"]


class Model(nn.Module):
    """CLIP with the trained adapter: preprocessed images, float32 (B, 3, H, W) -> probabilities (B, classes).

    classes: their names, in the order of the columns. It is for use, not for training: no gradient reaches the images.
    """

    def __init__(self, classifier: Classifier) -> None:
        super().__init__()
        self.classes = classifier.facts.classes
        self.adapter = classifier.module
        self._classifier = classifier

    @standard_settings()
    def preprocess(self, image: InMemory) -> torch.Tensor:
        """An image in memory -> float32 (3, H, W), as in the run."""
        backbone = self._classifier.features.backbone
        return backbone.preprocess(decode(encoded(image), min_side(backbone)))

    @standard_settings()
    def forward(self, images: torch.Tensor) -> torch.Tensor:
        """(B, 3, H, W) -> (B, classes), on the CPU. After training on captions: embeddings (B, E).

        Their products with `Result.embed_texts` are the logits.
        """
        x = self._classifier._image_features.backbone.encode_images(images) if self.adapter.cached else images
        device = self._classifier.device
        with torch.no_grad():
            probabilities: torch.Tensor = self.adapter.to(device)(x.to(device, torch.float32))
        return probabilities.cpu()
