"""Divides the validation images of a run with an error rate: one half chooses the model, and the other certifies it.

A hash of an image's group or content decides, so an image stays in its half when others come or go. All functions
return places among the validation images.
"""

from dataclasses import replace

import torch

from quorate.schemas.base import derive
from quorate.schemas.experiment import Experiment
from quorate.workers.data.group_split import units_of
from quorate.workers.data.owners import Owner


def choosing_places(owner: Owner, experiment: Experiment) -> torch.Tensor:
    """The images that may choose the model. Without an error rate these are all."""
    if not experiment.evaluate.error_rate:
        return torch.arange(len(owner.parts.val))
    return torch.tensor([place for place, unit in enumerate(_units(owner)) if not _certifies(unit)], dtype=torch.int64)


def certifying_places(owner: Owner) -> torch.Tensor:
    """One random image of each of the other groups, because the images of a patient are not independent."""
    shuffled = sorted(enumerate(_units(owner)), key=lambda pair: derive(pair[0], "order", pair[1]))
    chosen = {unit: place for place, unit in shuffled if _certifies(unit)}
    return torch.tensor(sorted(chosen.values()), dtype=torch.int64)


def _units(owner: Owner) -> list[str]:
    units = units_of(replace(owner.images, copies=owner.images.contents))  # every worker knows the contents
    return [ascii(units[image]) for image in owner.parts.val]


def _certifies(unit: str) -> bool:
    return derive(0, "certifies", unit) % 2 == 0
