"""What a backbone must have, and what it may have."""

from abc import abstractmethod
from collections.abc import Sequence
from pathlib import Path
from typing import Protocol

import torch
from PIL import Image

from quorate.pixels.image_transform import ImageTransform
from quorate.schemas.errors import ConfigError


class Backbone(Protocol):
    """A frozen CLIP, or a model of images alone. The bits of a row do not depend on the rows beside it."""

    @property
    @abstractmethod
    def fingerprint(self) -> str:
        """Hex sha256 over weights, architecture and preprocessing."""

    @property
    @abstractmethod
    def dim(self) -> int:
        """Length D of a feature."""

    @property
    @abstractmethod
    def scale(self) -> float:
        """exp(logit_scale): what cosines are multiplied by."""

    @abstractmethod
    def preprocess(self, image: Image.Image) -> torch.Tensor:
        """RGB image -> float32 (3, H, W)."""

    @abstractmethod
    def encode_images(self, batch: torch.Tensor) -> torch.Tensor:
        """float32 (B, 3, H, W) -> float32 (B, D), CPU, raw."""

    def encode_texts(self, texts: Sequence[str]) -> torch.Tensor:
        """N texts -> float32 (N, D), CPU, raw. Leave it out if there is no text tower."""
        raise ConfigError("the backbone has no text tower, so it cannot compare images with texts", hint="use a CLIP")

    @property
    def has_text(self) -> bool:
        """Whether it has `encode_texts`. Without it there is no zero-shot, and methods that need text are refused."""
        return getattr(self.encode_texts, "__func__", None) is not Backbone.encode_texts

    @property
    def image_variant(self) -> str:
        """How this machine's image features differ from those that the fingerprint stands for; mostly empty."""
        return ""

    @property
    def device(self) -> torch.device:
        """Where its towers are. Models that pass through one in training are there too (see `Experiment.device`)."""
        return torch.device("cpu")

    @property
    def transform(self) -> ImageTransform | None:
        """The steps of `preprocess`, if other processes may take them."""
        return None

    @property
    def takes_bytes(self) -> bool:
        """Whether `encode_images` also takes uint8 (B, 3, H, W) from `transform.resized`, and scales it itself."""
        return False

    @property
    def is_slow(self) -> bool:
        """Whether encoding an owner's images may take longer than a round. Workers then do it before the first one."""
        return False

    @property
    def image_batch(self) -> int:
        """How many images it encodes together."""
        return 32

    @property
    def untrained(self) -> str:
        """Why its image tower cannot be trained, as the end of a sentence; empty if it can."""
        return ""

    def use_cache(self, folder: Path) -> None:
        """Learn of a folder in which it may remember its fingerprint, before that is asked for."""

    def load_for_encoding(self) -> None:
        """Load the weights now, so that the time for it does not count as encoding."""

    def check_weights(self) -> None:
        """Check that the weights fit the architecture, before the model is built. Raises ConfigError."""

    def overlong(self, texts: Sequence[str]) -> list[str]:
        """The texts that are too long for the text tower, which cuts them off."""
        return []

    def unknown(self, names: Sequence[str]) -> list[str]:
        """The class names that it does not know, if it can say so."""
        return []
