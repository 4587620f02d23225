"""Differential privacy per image or per group: how much a unit (`splitting.private_units`) may add to a sum.

The guarantee compares two runs in which one unit has its images or is blank, and all else is equal. So nothing that one
unit contributes may depend on another, except through sums that have been noised.
"""

import numpy as np
import torch

from quorate.data.images import Indices
from quorate.data.splitting.owners import Owner, Owners
from quorate.data.splitting.private_units import private_units
from quorate.schemas.errors import ConfigError
from quorate.schemas.experiment import Experiment


def check_units(experiment: Experiment, owners: Owners) -> None:
    """Raise ConfigError if simulated owners lack the groups that the experiment wants to hide."""
    if experiment.privacy and experiment.privacy.unit == "group" and not owners.has_groups:
        hint = "name the groups in data.params, or leave out privacy.unit"
        raise ConfigError("privacy per group needs a group, such as a patient, for every image", hint=hint)


def unit_numbers(owner: Owner, part: Indices, unit: str) -> torch.Tensor:
    """A number for the unit of each image in a part, counted from 0. unit: as in `privacy`."""
    units = private_units(owner.images, by_patient=unit != "image")
    return torch.from_numpy(np.unique(units[part], return_inverse=True)[1])


def training_groups(experiment: Experiment, owner: Owner) -> torch.Tensor | None:
    """`Client.groups`: the unit of each training image. None if each is a unit by itself, or none is hidden."""
    if not experiment.unit_privacy:
        return None
    numbers = unit_numbers(owner, owner.parts.train, experiment.unit_privacy.unit)
    return numbers if len(torch.unique(numbers)) < len(numbers) else None


def unit_shares(x: torch.Tensor, groups: torch.Tensor | None) -> torch.Tensor:
    """Each image's share of its unit, (N, 1). x: a row for each image."""
    ones = x.new_ones(len(x), 1)
    return ones if groups is None else ones / groups.bincount()[groups, None]


def clipped_sum(left: torch.Tensor, right: torch.Tensor, groups: torch.Tensor | None = None) -> torch.Tensor:
    """The sum of each image's outer product, to which no unit adds more than a norm of 1: float64 (A, B).

    left: (N, A). right: (N, B). groups: (N,), counted from 0; None makes each image a unit. An image with a number that
    is not finite adds nothing, because an error would reveal it.
    """
    if not (left.dim() == right.dim() == 2 and len(left) == len(right)):  # broadcasting would undo the clipping
        raise ValueError("each image needs one row on either side")
    left, right = left.double(), right.double()
    norms = left.norm(dim=1, keepdim=True) * right.norm(dim=1, keepdim=True)
    left, right = (left / norms.clamp(min=1)).where(norms.isfinite(), 0), right.where(norms.isfinite(), 0)
    if groups is None:
        return left.T @ right
    sizes = groups.bincount()
    is_alone = sizes[groups] == 1
    total = left[is_alone].T @ right[is_alone]
    for members in torch.split(groups.argsort(stable=True), sizes.tolist()):
        if len(members) > 1:
            own = left[members].T @ right[members]
            total += own / own.norm().clamp(min=1)
    return total
