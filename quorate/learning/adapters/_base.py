"""What an adapter must have, and what it may have."""

from abc import abstractmethod
from collections.abc import Iterator
from typing import Protocol

import torch
from torch import nn

from quorate.learning.setting import Setting
from quorate.learning.training import Recipe
from quorate.schemas.experiment import Experiment


class Adapter(Protocol):
    """Builds a trainable model on top of a frozen CLIP."""

    cached: bool = True
    """Whether the model takes cached features. False if it takes images."""
    learns_words: bool = False
    """Whether the model learns a prompt, which needs a backbone with a text tower."""
    needs_text: bool = False
    """Whether the model has no head of its own, and can only compare images with the class texts."""

    @abstractmethod
    def build(self, setting: Setting, generator: torch.Generator) -> nn.Module:
        """The model, with initial values from the generator.

        It takes raw features float32 (B, D), or preprocessed images (B, 3, H, W), and returns logits (B, K).
        """

    def recipe(self, asked: Recipe, setting: Setting) -> Recipe:
        """How this model is trained, if the experiment asks for `asked`."""
        return asked

    def takes_sgd(self, asked: Recipe, experiment: Experiment) -> bool:
        """Whether `recipe` chooses SGD, whatever optimiser `asked` has."""
        return False

    def model_warnings(self, setting: Setting) -> Iterator[str]:
        """A sentence on each parameter that has no effect with this backbone. It begins with the parameter's name."""
        return iter(())
