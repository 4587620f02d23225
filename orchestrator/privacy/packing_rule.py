"""Chooses how a masked run of `logistic` sends its sums: packed (`learning.privacy.packing`), or as three digits.

The choice is made twice, and stored with the server's tensors: for round 1, in which any owner may turn up, and for the
owners of that round, who are the only ones afterwards. Digits suit any owner, so they remain where packing might not.
"""

from collections.abc import Collection, Iterable

import torch

from quorate.compute.tensors import Tensors
from quorate.learning.linear.moments import NAMES
from quorate.learning.privacy.packing import packing_for
from quorate.schemas.experiment import Experiment
from quorate.schemas.messages import Description
from quorate.schemas.privacy import Packing

PACKING = "masked_packing"
"""The server tensor with the owners and the images of a `Packing`. A run without it uses digits."""

FIRST_RELEASE = 37
"""Older workers know only digits."""


def among(experiment: Experiment, images: Collection[int], fewest: int) -> Tensors:
    """Return the server tensors for owners of so many images, of which the sum has at least `fewest`."""
    masks = experiment.secure_aggregation
    if not masks or experiment.privacy or experiment.method.name != "logistic":
        return {}
    packing = packing_for(images, fewest, masks.max_value, NAMES)
    return {PACKING: torch.tensor([packing.owners, packing.images], dtype=torch.float64)} if packing else {}


def for_first_round(experiment: Experiment, descriptions: Collection[Description]) -> Tensors:
    """Return the server tensors of version 0. A site that has not described its data may be huge, or older."""
    if len(descriptions) < len(experiment.sites or ()) or any(d.release < FIRST_RELEASE for d in descriptions):
        return {}
    images = [split.train for site in descriptions for split in site.clients.values() if split.train]
    return among(experiment, images, experiment.rounds.floor)


def for_later_rounds(experiment: Experiment, descriptions: Iterable[Description], owners: Collection[str]) -> Tensors:
    """Return the server tensors after the first sum, which keeps the shares of all these owners."""
    found = [(d.release, split.train) for d in descriptions for name, split in d.clients.items() if name in owners]
    if any(release < FIRST_RELEASE for release, _ in found):
        return {}
    return among(experiment, [images for _, images in found], len(found))


def stored(server: Tensors) -> Packing | None:
    """Return the packing of a version's tasks, or None for digits."""
    if PACKING not in server:
        return None
    owners, images = server[PACKING].tolist()
    return Packing(owners=int(owners), images=images, once=NAMES)
