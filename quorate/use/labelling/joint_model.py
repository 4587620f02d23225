"""Lets a trained model (`--model`) help to choose the images to label."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Self

import torch

from quorate.data.encoding._statistics import image_features
from quorate.data.encoding.features import Features
from quorate.data.encoding.half_features import HalfFeatures, Rows
from quorate.learning.active.choice import Joint
from quorate.learning.active.points import BLOCK
from quorate.learning.inference.classifier import Classifier, Unreadable
from quorate.orchestrator.storage.model_lookup import Wanted
from quorate.schemas.adapter import AdapterFacts
from quorate.schemas.advice import Command, Flag, advise
from quorate.schemas.errors import ConfigError, ModelNotChosen
from quorate.schemas.names import reading
from quorate.schemas.validation_errors import shorten
from quorate.use.open_model import open_model

MOST_ENCODED = 64
"""A model that cannot use the archive's features scores so many images for a batch, because it must encode them."""


@dataclass(frozen=True)
class JointModel:
    """A trained model, and the classes that are being labelled.

    name: its run and version. columns: for each of these classes its place among those of the model, or None.
    """

    name: str
    classifier: Classifier
    classes: tuple[str, ...]
    columns: tuple[int | None, ...]

    @classmethod
    def open(cls, wanted: Wanted, classes: Sequence[str] = ()) -> Self:
        """Open a run, an export or an adapter file. classes: by default those of the model. Raises ConfigError."""
        with open_model(wanted, partial(check_model, classes=classes)) as opened:
            try:
                opened.require_scored()
            except ModelNotChosen as error:
                export = Command("export", opened.run, Flag("to", "DIR"))
                hint = advise("name the folder of `{}`, where {}", export, error.hint)
                raise ModelNotChosen(error.message, hint=hint) from None
            facts = opened.classifier.facts
            return cls(
                opened.name,
                opened.classifier,
                tuple(classes or facts.classes),
                _columns(facts, classes or facts.classes),
            )

    def notes(self, encoder: Features) -> list[str]:
        """Return what limits the model's help, a line each. encoder: what encodes the archive."""
        notes = []
        if unknown := [name for name, column in zip(self.classes, self.columns, strict=True) if column is None]:
            notes.append(f"the model does not know {_listed(unknown)}, so only your labels help to find such images")
        if not self._takes_features_of(encoder):
            why = (
                "needs other features than the archive has"
                if self.classifier.module.cached
                else "cannot use cached features"
            )
            notes.append(f"the model {why}, so each batch waits while it encodes some images")
        return notes

    def on(self, encoder: Features, features: Rows, paths: Sequence[Path]) -> Joint:
        """Return the model for `next_images`.

        features: of the archive, from this encoder; HalfFeatures, or a tensor of raw features. paths: of their images.
        """
        if not self._takes_features_of(encoder):
            return Joint(partial(self._of_files, paths), MOST_ENCODED)
        raw = replace(features, unit_parts=()) if isinstance(features, HalfFeatures) else features
        return Joint(partial(self._of_features, raw))

    def _takes_features_of(self, encoder: Features) -> bool:
        """Whether the encoder gives the model's inputs. Statistics of inner blocks may follow them."""
        fitting = (self.classifier._image_features, image_features(self.classifier.features, with_statistics=True))
        is_same = any(own.backbone.fingerprint == encoder.backbone.fingerprint for own in fitting)
        return is_same and self.classifier.module.cached

    def _of_features(self, features: Rows, images: torch.Tensor) -> torch.Tensor:
        width = sum(self.classifier.widths)
        with torch.no_grad():
            found = [self.classifier.module(features[some][:, :width]) for some in torch.split(images, BLOCK)]
        return self._of_classes(torch.cat(found))

    def _of_files(self, paths: Sequence[Path], images: torch.Tensor) -> torch.Tensor:
        """The model has no opinion of a file that can no longer be read."""
        count = len(self.classifier.facts.classes)
        even = torch.full((count,), 1 / count)
        answers = self.classifier.classify([paths[image] for image in images.tolist()])
        return self._of_classes(torch.stack([even if isinstance(row, Unreadable) else row for row in answers]))

    def _of_classes(self, probabilities: torch.Tensor) -> torch.Tensor:
        unknown = torch.full((len(probabilities),), torch.nan)
        return torch.column_stack([unknown if column is None else probabilities[:, column] for column in self.columns])


def check_model(facts: AdapterFacts, classes: Sequence[str]) -> None:
    """Raise ConfigError for a model that cannot tell images of these classes apart. Without classes, it names them."""
    if facts.objective != "single_label":
        kind = "was trained on captions" if facts.objective == "captions" else "gives an image several labels"
        hint = "name a model with one class per image, or leave out " + Flag("model")
        raise ConfigError(f"the model {kind}, so it cannot help to choose", hint=hint)
    if classes and sum(column is not None for column in _columns(facts, classes)) < 2:
        hint = f"use its names ({_listed(facts.classes)}), or leave out " + Flag("model")
        raise ConfigError(f"the model knows fewer than two of the classes {_listed(classes)}", hint=hint)


def _columns(facts: AdapterFacts, classes: Sequence[str]) -> tuple[int | None, ...]:
    places = {reading(name): place for place, name in enumerate(facts.classes)}
    return tuple(places.get(reading(name)) for name in classes)


def _listed(names: Sequence[str]) -> str:
    return shorten(", ".join(names))
