"""Divides the validation images of a run with an error rate: one half chooses the model, and the other certifies it.

A hash of an image's group or content decides, so an image stays in its half when others come or go, and a group is in
the same half at all its owners. Both functions return places among an owner's validation images.
With cross-validation the folds choose, so all validation images certify, unless some may have chosen an earlier model.
"""

import torch

from quorate.data.splitting.owners import Owner, Owners
from quorate.schemas.base import derive
from quorate.schemas.experiment import Experiment


def choosing_places(owner: Owner, owners: Owners, experiment: Experiment) -> torch.Tensor:
    """The images that may choose the model. Without an error rate these are all."""
    if not experiment.evaluate.error_rate:
        return torch.arange(len(owner.parts.val))
    contents = [] if _all_certify(owner, experiment) else _contents(owner)
    units = (owners._validation_units.unit_of[content] for content in contents)
    return torch.tensor([place for place, unit in enumerate(units) if not _certifies(unit)], dtype=torch.int64)


def certifying_places(owner: Owner, owners: Owners, experiment: Experiment | None = None) -> torch.Tensor:
    """One random image of each of the other groups, because the images of a patient are not independent."""
    units, takes_all = owners._validation_units, experiment and _all_certify(owner, experiment)
    chosen = {
        unit: place
        for place, content in enumerate(_contents(owner))
        if (_certifies(unit := units.unit_of[content]) or takes_all) and units.drawn.get(unit) == (owner.name, content)
    }
    return torch.tensor(sorted(chosen.values()), dtype=torch.int64)


def _all_certify(owner: Owner, experiment: Experiment) -> bool:
    return bool(owner.parts.folds) and not experiment.start_from


def _contents(owner: Owner) -> list[str]:
    return [owner.images.contents[image] for image in owner.parts.val]


def _certifies(unit: str) -> bool:
    return derive(0, "certifies", ascii(unit)) % 2 == 0
