"""Vectors of images and texts, whose dot products say how well they match."""

from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

import numpy as np
import numpy.typing as npt
import torch

from quorate.compute.standard_settings import standard_settings
from quorate.infra.terminal.formatting import print_note
from quorate.learning.inference.classifier import Classifier, Probabilities, Unreadable
from quorate.learning.readout import Cosine
from quorate.schemas.errors import ConfigError
from quorate.schemas.validation_errors import shorten

Vectors = npt.NDArray[np.float32]


class Embedder:
    """A dot product is the model's logit divided by the logit scale, which is a cosine for most models.

    Image vectors are not normalised, because that would change the ranking of a linear head. A model that was trained
    on classes has no vectors, so its backbone takes its place. dim: the length of a vector.
    """

    @standard_settings()
    def __init__(self, model: Classifier) -> None:
        self.facts, self.is_zero_shot = model.facts, model.facts.objective != "captions"
        if self.is_zero_shot:
            print_note(f"run {model.facts.run} was trained on classes, so this uses only its backbone, untuned")
        self._model = zero_shot_of(model) if self.is_zero_shot else model
        self._scale = model.features.scale()
        self.dim = self._model.embed_texts([]).shape[1]

    def images(self, paths: Iterable[Path]) -> Iterator[Vectors | Unreadable]:
        """For each file, in order, its vector (dim,), or why it cannot be read."""
        for found in self._model._answers(paths):
            yield found if isinstance(found, Unreadable) else np.divide(found.probabilities.numpy(), self._scale)

    @standard_settings()
    def texts(self, texts: Sequence[str]) -> Vectors:
        """A unit vector for each text (texts, dim). Says if some are too long. Raises ConfigError."""
        for text in texts:
            if not isinstance(text, str) or text.encode(errors="replace").decode() != text:
                raise ConfigError(f"{shorten(ascii(text))} is not a text", hint="use strings of valid Unicode")
        if cut := self._model.features.backbone.overlong(texts):
            others = f" and {len(cut) - 1:,} more" if cut[1:] else ""
            print_note(f"too long for the text encoder, which ignores the end: {shorten(cut[0])!r}{others}")
        return self._model.embed_texts(texts).numpy()


def zero_shot_of(model: Classifier) -> Classifier:
    """The untuned backbone of a model, as one that gives embeddings."""
    features, facts = model.features, model.facts.model_copy(update={"inner_blocks": False})
    embedding = Cosine(torch.eye(features.backbone.dim), features.scale())
    return Classifier(facts, features, Probabilities(embedding, objective="captions"))
