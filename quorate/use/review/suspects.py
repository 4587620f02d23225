"""Ranks images by how much the other images contradict their labels."""

from collections.abc import Iterator
from itertools import compress
from pathlib import Path

import torch
import yaml

from quorate.data.encoding._statistics import image_features
from quorate.data.encoding.features import Features
from quorate.data.label_matrix import label_matrix
from quorate.data.multimaps import lists_by_key
from quorate.data.splitting.owners import Owner, Owners
from quorate.data.train_test_split import all_for_testing
from quorate.discovery.check.image_shapes import choose_fit
from quorate.discovery.show.new_experiment import PARAMS, PHOTOS
from quorate.infra.formats.yaml_files import Document
from quorate.infra.plugins import load
from quorate.infra.terminal.formatting import listed
from quorate.learning.linear.left_out_scores import left_out_scores
from quorate.models._image_model_names import image_model_params
from quorate.orchestrator.experiment.fitting_backbone import fitting_backbone
from quorate.schemas._suspect import Suspect
from quorate.schemas.errors import ConfigError, DataError
from quorate.schemas.experiment import IMAGE_MODEL, Model
from quorate.schemas.objective import FEWEST_CLASSES, PRESENT, UNKNOWN
from quorate.schemas.validation_errors import parse
from quorate.use.labelled.source import Labelled
from quorate.use.labelled_features import readable_features
from quorate.workers.governance.refusals import of_backbone

FEWEST_UNITS = 5
"""With fewer patients, groups or single images, a class may look suspicious only because it is rare."""

SMALLEST_GAP = 0.05
"""Limits the stretching for a class that the features do not show, whose scores are only noise."""

SMALLEST_DEVIATION = 0.1
"""As a share of the gap. It keeps the border away from scores that hardly vary."""

ALLOWANCE = 2.0
"""In gaps, for a single image. More would hide wrong labels in a rare class (benchmarks/photos/wrong_labels.py)."""

SLIGHT = 0.02
"""The least suspicion of a doubted label: 51 points."""


def model_for(labelled: Labelled, backbone: str | None = None) -> Model:
    """The model that encodes the images: that of their experiment, or else the one that `quorate init` would write.

    The features then serve the training too. backbone: another one, by name. Raises ConfigError.
    """
    if labelled.experiment and not backbone:
        return labelled.experiment.model
    images = labelled.images
    everybody = Owner("all", images, all_for_testing(len(images)))
    name = backbone or fitting_backbone(Owners({"all": everybody}, {}, images.classes))[0]
    chosen = {"name": name, "params": yaml.safe_load(PARAMS) if name == PHOTOS else {}}
    if backbone and (params := image_model_params(backbone)):
        chosen = {"name": IMAGE_MODEL, "params": params}
    document = Document({"backbone": chosen, "inner_blocks": name == PHOTOS})
    model = parse(Model, document.values, document.place, document.written)
    if labelled.site and not backbone and (refused := next(of_backbone(labelled.site.policy, model.backbone), None)):
        raise ConfigError(refused.message, hint=f"{refused.hint}; name one with --backbone")
    if ":" in model.backbone.name:  # a plugin from outside may not take a fit
        return model
    return Model(
        fit=choose_fit(images.paths, model.backbone)[0], backbone=model.backbone, inner_blocks=model.inner_blocks
    )


def with_features(labelled: Labelled, model: Model, cache: Path) -> tuple[Labelled, torch.Tensor]:
    """The images that can be read, and their frozen features (N, D). Raises DataError, PluginError."""
    plain = Features(load("quorate.models", model.backbone), cache)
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
    y = _label_matrix(labelled)
    scores = left_out_scores(features, y.float(), torch.from_numpy(labelled.units))
    margins, suggested = judged(scores, y, has_several_labels=images.objective == "multi_label")
    values, doubts = margins.tolist(), (suggested != (y == PRESENT)).any(dim=1).tolist()
    rows, unknown = (
        [tuple(compress(images.classes, row)) for row in own.tolist()] for own in (suggested, y == UNKNOWN)
    )
    suspicion = [max(v, SLIGHT) if is_doubted else min(v, 0.0) for v, is_doubted in zip(values, doubts, strict=True)]
    return [
        Suspect(i, images.paths[i], tuple(labels[i]), rows[i], suspicion[i], unknown[i])
        for i in sorted(range(len(values)), key=lambda i: (not doubts[i], -values[i]))
    ]


def _label_matrix(labelled: Labelled) -> torch.Tensor:
    images = labelled.images
    if images.objective == "multi_label":
        return torch.from_numpy(label_matrix(images, images.classes))
    return torch.eye(len(images.classes), dtype=torch.int8)[images.labels]


def judged(
    scores: torch.Tensor, labels: torch.Tensor, *, has_several_labels: bool
) -> tuple[torch.Tensor, torch.Tensor]:
    """By how much another answer beats each label (N,), and the suggested labels, bool (N, K).

    labels: 1, 0 or UNKNOWN, (N, K). An unknown label is neither doubted nor suggested.
    Suggestions make up for how rare a class is. The margin does not, because a rare class collects more wrong labels.
    """
    y, known = labels.long() == PRESENT, labels.long() != UNKNOWN
    even = evened(scores, y, known & ~y)
    if has_several_labels:  # both must object, or the doubts of many rare labels would add up to nearly all images
        is_doubted = ((scores > 0.5) != y) & ((even > 0.5) != y) & known
        margins = torch.where(y, 1 - 2 * scores, 2 * scores - 1).masked_fill(~known, -torch.inf)
        return margins.amax(dim=1), y ^ is_doubted
    rival = scores.masked_fill(y, -torch.inf).amax(dim=1)
    return rival - scores[y], torch.arange(y.shape[1]) == (even + y * allowances(y)).argmax(dim=1, keepdim=True)


def allowances(y: torch.Tensor) -> torch.Tensor:
    """By how much another class must beat a label of each class (K,), in evened scores.

    The other classes have seen few images of a rare class, so they claim many of them. The error of what is learned
    from n images falls with the root of n, and a class is allowed what it has beyond the largest one. Only the
    counts matter, so a class gains nothing from bad scores. A class that is too rare to be judged may be a typo.
    """
    counts = y.sum(dim=0)
    errors = ALLOWANCE / counts.sqrt()
    return torch.where(counts >= FEWEST_UNITS, errors - errors.min(), 0.0)


def evened(scores: torch.Tensor, has: torch.Tensor, lacks: torch.Tensor) -> torch.Tensor:
    """The scores of each class, stretched so that its images lie 1 above the others, and 0.5 divides them fairly.

    Regression draws a score towards the share of its class, so a rare class would lose even on its own images.
    The border is as many deviations from the mean of its images as from that of the others.
    """
    (high, above), (low, below) = _mean_and_deviation(scores, has), _mean_and_deviation(scores, lacks)
    gap = (high - low).clamp(min=SMALLEST_GAP)
    above, below = (deviation.maximum(SMALLEST_DEVIATION * gap) for deviation in (above, below))
    border = (high * below + low * above) / (above + below)
    can_tell = torch.minimum(has.sum(dim=0), lacks.sum(dim=0)) >= FEWEST_UNITS
    return torch.where(can_tell, 0.5 + (scores - border) / gap, scores)


def _mean_and_deviation(scores: torch.Tensor, chosen: torch.Tensor) -> tuple[torch.Tensor, torch.Tensor]:
    """Of the chosen scores of each class. The mean absolute deviation suffers little from a few wrong labels."""
    mean = (scores * chosen).sum(dim=0) / chosen.sum(dim=0)
    return mean, ((scores - mean).abs() * chosen).sum(dim=0) / chosen.sum(dim=0)


def warnings(labelled: Labelled) -> Iterator[str]:
    """Which classes are too rare to be judged, and what the table loses."""
    if (_label_matrix(labelled) == UNKNOWN).any():
        yield "the review's table cannot show unknown labels, so use it in data.corrections, and not as a data set"
    images = zip(labelled.labels, labelled.units.tolist(), strict=True)
    units = lists_by_key((name, unit) for labels, unit in images for name in labels)
    if rare := sorted(name for name, own in units.items() if len(set(own)) < FEWEST_UNITS):
        yield (
            f"fewer than {FEWEST_UNITS} patients, groups or single images have the label {listed(rare)}, so it may "
            "look suspicious even where it is right"
        )
