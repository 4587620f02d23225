"""The setting of a run that methods work with: the experiment, the agreed classes and their texts."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Protocol, runtime_checkable

import torch
from torch import nn

from quorate.data.encoding.features import Features
from quorate.infra.plugins import load
from quorate.learning.objectives import names_and_texts
from quorate.learning.penalties import Unit
from quorate.models._inner_blocks import inner_blocks
from quorate.schemas import experiment
from quorate.schemas.base import Choice
from quorate.schemas.errors import ConfigError


@runtime_checkable
class TextTower(Protocol):
    """The part of a backbone that prompts are learnt with. Not every backbone has it."""

    def embed(self, text: str) -> torch.Tensor:
        """The embeddings of a text's M tokens, without start and end token: float32 (M, W), on the CPU."""

    def encode_steered(self, texts: Sequence[str], context: torch.Tensor) -> torch.Tensor:
        """Raw features of N texts whose first M tokens are replaced by `context` (M, W): float32 (N, D), on its device.

        Gradients reach the context.
        """


@runtime_checkable
class ImageTower(Protocol):
    """The part of a backbone whose image tower can be trained. Not every backbone has it.

    Optional attribute `untrained`: why the tower cannot be trained after all, or an empty string.
    """

    def image_tower(self) -> nn.Module:
        """The shared tower, which must not be changed: images float32 (B, 3, H, W) -> raw features (B, D).

        It is in evaluation mode, on the backbone's device.
        """


@dataclass(frozen=True)
class Setting:
    """The information about a run that its method gets.

    experiment: as the user wrote it. classes: K names, in the order of the logits.
    texts: the class texts' features, float32 (K, D), rows of length 1. scale: CLIP's exp(logit_scale).
    With several labels or captions, classes and texts are as `learning.objectives` says.
    dim: D, the length of a feature. fingerprint: a hash of the backbone.
    tower: the text tower, for learning prompts. vision: the image tower, for training inside it. None if there is none.
    features: encodes images with the backbone. backbones: loads another backbone.
    statistics: with `model.inner_blocks`, the length of each vector of statistics that follows the embedding in a
    feature. It is only for methods with the trait of that name.
    _flags: the model may have an outline of the training images.
    left_out_labels: labels of the data that count as unknown everywhere, because masks would not hide their sums.
    penalty_unit: the unit of a method's penalty, unless its parameters name one (see `learning.penalties`).
    is_standardised: the features are those of `model.standardise`, and `dim` and `texts` have their length.
    has_aimed_gates: the model began in a run with noisy steps, so its gates need shorter steps (see `adapters.gate`).
    has_text: the backbone has a text tower. Without one there is no zero-shot, and `texts` are zeros.
    """

    experiment: experiment.Experiment
    classes: tuple[str, ...]
    texts: torch.Tensor
    scale: float
    dim: int
    fingerprint: str
    tower: TextTower | None = None
    vision: ImageTower | None = None
    features: Features | None = None
    backbones: Callable[[Choice], Features] | None = None
    statistics: tuple[int, ...] = ()
    _flags: bool = False
    left_out_labels: tuple[str, ...] = ()
    penalty_unit: Unit = "weights"
    is_standardised: bool = False
    has_aimed_gates: bool = False
    has_text: bool = True

    @property
    def constants_once(self) -> bool:
        """Whether a method with the trait `has_constants` may send them only in round 1, because the run has masks."""
        return bool(self.experiment.secure_aggregation)

    def with_backbone(self, backbone: Choice | None) -> "Setting":
        """The same classes with another backbone; None keeps this one. `model.fit` holds for it. Raises ConfigError."""
        backbone = backbone and experiment.with_fit(backbone, self.experiment.model.fit)
        if backbone is None or backbone == self.experiment.model.backbone:
            return self
        assert self.backbones is not None, "`agree` sets it"
        changes = {"backbone": backbone, "inner_blocks": False}
        features, model = self.backbones(backbone), self.experiment.model.model_copy(update=changes)
        changed = self.experiment.model_copy(update={"model": model})
        agreed = experiment.Setting(experiment=changed, classes=self.classes, fingerprint=features.backbone.fingerprint)
        other = agree(agreed, features, self.backbones).to(self.texts.device)
        return replace(other, left_out_labels=self.left_out_labels)

    def to(self, device: torch.device) -> "Setting":
        """The setting with the class texts on a device. The models of `Method.restore` are then there, too."""
        return replace(self, texts=self.texts.to(device))


def agree(
    agreed: experiment.Setting, features: Features, backbones: Callable[[Choice], Features] | None = None
) -> Setting:
    """The agreed setting, with this worker's backbone. backbones: loads others; by default anew each time.

    Raises ConfigError if the run has not agreed on classes yet, or has agreed on another backbone.
    """
    here = features.backbone.fingerprint
    if not (agreed.classes or agreed.experiment.objective == "captions") or agreed.fingerprint is None:
        raise ConfigError("the run has not agreed on its classes and backbone yet")
    if agreed.fingerprint != here:
        raise ConfigError(
            f"the backbone here is {here[:12]}, the run's is {agreed.fingerprint[:12]}",
            hint="install the same weights on every worker",
        )
    classes, texts = names_and_texts(agreed.experiment, agreed.classes or (), features)
    return Setting(
        experiment=agreed.experiment,
        classes=classes,
        texts=texts,
        scale=features.scale(),
        dim=features.backbone.dim,
        fingerprint=here,
        tower=features.backbone if isinstance(features.backbone, TextTower) else None,
        vision=features.backbone if isinstance(features.backbone, ImageTower) else None,
        features=features,
        backbones=backbones or partial(_features, features.cache.folder),
        statistics=inner_blocks(features.backbone).statistics if agreed.experiment.model.inner_blocks else (),
        has_text=features.backbone.has_text,
        _flags=agreed.flags,
        left_out_labels=agreed.left_out_labels,
        penalty_unit=agreed.penalty_unit or "weights",
    )


def _features(cache: Path, backbone: Choice) -> Features:
    return Features(load("quorate.models", backbone), cache)
