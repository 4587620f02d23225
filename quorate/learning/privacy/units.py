"""Differential privacy per image or per group: what a unit is, and how much it may add to a sum.

The guarantee compares two runs in which one unit has its images or is blank, and all else is equal. So nothing that one
unit contributes may depend on another, except through sums that have been noised.
"""

import numpy as np
import torch

from quorate.data.splitting.owners import Owner, Owners
from quorate.schemas.base import canonical, digest
from quorate.schemas.errors import ConfigError
from quorate.schemas.experiment import Experiment, SiteData


def check_units(experiment: Experiment, owners: Owners, site: SiteData | None = None) -> None:
    """Raise ConfigError if the data do not allow the experiment's unit of privacy."""
    if not (experiment.privacy and experiment.privacy.is_per_unit):
        return
    unit = experiment.privacy.unit
    if site and (site.data.partition or len(owners.clients) > 1):
        hint = "leave out the partition, or the column of owners, in site.yaml"
        raise ConfigError(f"privacy per {unit} needs a site that is one owner", hint=hint)
    if unit == "group" and not owners.has_groups:
        hint = "name the groups in data.params, or use `unit: image`"
        raise ConfigError("privacy per group needs a group, such as a patient, for every image", hint=hint)


def training_groups(experiment: Experiment, owner: Owner) -> torch.Tensor | None:
    """A number for the group of each training image, if groups are the unit of privacy."""
    if not (experiment.privacy and experiment.privacy.unit == "group"):
        return None
    return torch.from_numpy(np.unique(np.array(owner.images.groups)[owner.parts.train], return_inverse=True)[1])


def training_hash(owner: Owner) -> str:
    """A hash of the files, classes and groups of an owner's training images."""
    images = owner.images.take(owner.parts.train)
    return digest(canonical([images.contents, images.classes, images.labels.tolist(), list(map(ascii, images.groups))]))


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
    total = left.new_zeros(left.shape[1], right.shape[1])
    for members in torch.split(groups.argsort(stable=True), groups.bincount().tolist()):
        own = left[members].T @ right[members]
        total += own / own.norm().clamp(min=1)
    return total
