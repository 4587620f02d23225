"""Ranks images by how much the other images contradict their labels."""

from collections import defaultdict
from collections.abc import Iterator
from itertools import compress
from pathlib import Path

import torch
import yaml

from quorate.infra.formats.yaml_files import Document
from quorate.orchestrator.discovery.image_shapes import choose_fit
from quorate.orchestrator.discovery.labelled import Labelled
from quorate.orchestrator.discovery.new_experiment import PARAMS, PHOTOS, _backbone
from quorate.orchestrator.formatting import listed
from quorate.orchestrator.use.labelled_features import readable_features
from quorate.orchestrator.use.review.left_out_scores import left_out_scores
from quorate.schemas._suspect import Suspect
from quorate.schemas.errors import ConfigError, DataError
from quorate.schemas.experiment import Model
from quorate.schemas.objective import FEWEST_CLASSES
from quorate.schemas.validation_errors import parse
from quorate.workers.data._statistics import image_features
from quorate.workers.data.features import Features
from quorate.workers.data.owners import Owner, Owners
from quorate.workers.data.train_test_split import all_for_testing
from quorate.workers.governance.refusals import of_backbone
from quorate.workers.plugins import load

FEWEST_UNITS = 5
"""With fewer patients, groups or single images, a class may look suspicious only because it is rare."""


def model_for(labelled: Labelled, backbone: str | None = None) -> Model:
    """The model that encodes the images: that of their experiment, or else the one that `quorate init` would write.

    The features then serve the training too. backbone: another one, by name. Raises ConfigError.
    """
    if labelled.experiment and not backbone:
        return labelled.experiment.model
    images = labelled.images
    everybody = Owner("all", images, all_for_testing(len(images)))
    name = backbone or _backbone(Owners({"all": everybody}, {}, images.classes))[0]
    chosen = {"name": name, "params": yaml.safe_load(PARAMS) if name == PHOTOS else {}}
    values = {"backbone": chosen, "inner_blocks": name == PHOTOS and images.objective == "single_label"}
    document = Document(values)
    model = parse(Model, document.values, document.place, document.written)
    if labelled.site and not backbone and (refused := next(of_backbone(labelled.site.policy, model.backbone), None)):
        raise ConfigError(refused.message, hint=f"{refused.hint}; name one with --backbone")
    if ":" in name:  # a plugin from outside may not take a fit
        return model
    return Model(
        fit=choose_fit(images.paths, model.backbone)[0], backbone=model.backbone, inner_blocks=model.inner_blocks
    )


def with_features(labelled: Labelled, model: Model, cache: Path) -> tuple[Labelled, torch.Tensor]:
    """The images that can be read, and their frozen features (N, D). Raises DataError, PluginError."""
    plain = Features(load("quorate.workers.models", model.backbone), cache)
    features = image_features(plain, with_statistics=model.inner_blocks)
    return readable_features(labelled, features)


def check_enough(labelled: Labelled) -> None:
    """Raises DataError if no image can be judged by others."""
    images = labelled.images
    if len(images.classes) < FEWEST_CLASSES[images.objective]:
        raise DataError(f"the images have a single class, {images.classes[0]!r}", hint="a review needs two")
    if not labelled.units.any():
        raise DataError("all images belong to one patient or group", hint="a review judges each group by the others")


def suspects(labelled: Labelled, features: torch.Tensor) -> list[Suspect]:
    """All images, the most suspicious first."""
    images, labels = labelled.images, labelled.labels
    y = torch.tensor([[name in own for name in images.classes] for own in labels])
    scores = left_out_scores(features, y.float(), torch.from_numpy(labelled.units))
    suspicion, suggested = judged(scores, y, has_several_labels=images.objective == "multi_label")
    values, rows = suspicion.tolist(), suggested.tolist()
    return [
        Suspect(i, images.paths[i], tuple(labels[i]), tuple(compress(images.classes, rows[i])), values[i])
        for i in suspicion.argsort(descending=True, stable=True).tolist()
    ]


def judged(scores: torch.Tensor, y: torch.Tensor, *, has_several_labels: bool) -> tuple[torch.Tensor, torch.Tensor]:
    """The suspicion of each image (N,), and the labels that the scores suggest (N, K). y: its labels, bool (N, K)."""
    if has_several_labels:
        return torch.where(y, 1 - 2 * scores, 2 * scores - 1).amax(dim=1), scores > 0.5
    rival = scores.masked_fill(y, -torch.inf).amax(dim=1)
    return rival - scores[y], torch.arange(y.shape[1]) == scores.argmax(dim=1, keepdim=True)


def warnings(labelled: Labelled) -> Iterator[str]:
    """Which classes are too rare to be judged."""
    units = defaultdict(set)
    for labels, unit in zip(labelled.labels, labelled.units.tolist(), strict=True):
        for name in labels:
            units[name].add(unit)
    if rare := sorted(name for name, own in units.items() if len(own) < FEWEST_UNITS):
        yield (
            f"fewer than {FEWEST_UNITS} patients, groups or single images have the label {listed(rare)}, so it may "
            "look suspicious even where it is right"
        )
