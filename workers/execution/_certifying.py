"""Divides the validation images of a run with an error rate: one half chooses the model, and the other certifies it.

A hash of an image's group or content decides, so an image stays in its half when others come or go, and a group is in
the same half at all its owners. Both functions return places among an owner's validation images.
With cross-validation the folds choose, so all validation images certify.
"""

import torch

from quorate.schemas.base import derive
from quorate.schemas.experiment import Experiment
from quorate.workers.data.owners import Owner, Owners


def choosing_places(owner: Owner, owners: Owners, experiment: Experiment) -> torch.Tensor:
    """The images that may choose the model. Without an error rate these are all."""
    if not experiment.evaluate.error_rate:
        return torch.arange(len(owner.parts.val))
    units = (owners._validation_units.unit_of[content] for content in _contents(owner))
    return torch.tensor([place for place, unit in enumerate(units) if not _certifies(owner, unit)], dtype=torch.int64)


def certifying_places(owner: Owner, owners: Owners) -> torch.Tensor:
    """One random image of each of the other groups, because the images of a patient are not independent."""
    units = owners._validation_units
    chosen = {
        unit: place
        for place, content in enumerate(_contents(owner))
        if _certifies(owner, unit := units.unit_of[content]) and units.drawn.get(unit) == (owner.name, content)
    }
    return torch.tensor(sorted(chosen.values()), dtype=torch.int64)


def _contents(owner: Owner) -> list[str]:
    return [owner.images.contents[image] for image in owner.parts.val]


def _certifies(owner: Owner, unit: str) -> bool:
    return bool(owner.parts.folds) or derive(0, "certifies", ascii(unit)) % 2 == 0
