"""The scale of packed sums (`learning.privacy.packing`), which a run keeps with the server's tensors."""

from collections.abc import Collection

import torch

from quorate.compute.tensors import Tensors
from quorate.learning.linear.moments import NAMES
from quorate.learning.privacy.packing import packing_for
from quorate.schemas import releases
from quorate.schemas.experiment import Experiment
from quorate.schemas.messages import Description
from quorate.schemas.privacy import Packing

PACKING = "masked_packing"
"""The server tensor with the owners and the images of a `Packing`."""


def for_first_round(experiment: Experiment, descriptions: Collection[Description]) -> Tensors:
    """Return the server tensors of a run that can pack. A site that has not described its data may be huge or older."""
    masks = experiment.secure_aggregation
    if not (masks and experiment.method_profile.sends_sums):
        return {}
    is_known = all(releases.PACKED_SUMS.is_known_to(found.release) for found in descriptions)
    if len(descriptions) < len(experiment.sites or ()) or not is_known:
        return {}
    images = [split.train for site in descriptions for split in site.clients.values() if split.train]
    packing = packing_for(images, experiment.rounds.floor, masks.max_value, NAMES)
    return {PACKING: torch.tensor([packing.owners, packing.images], dtype=torch.float64)} if packing else {}


def stored(server: Tensors) -> Packing | None:
    """Return the packing of a version's tasks, if they have one."""
    if PACKING not in server:
        return None
    owners, images = server[PACKING].tolist()
    return Packing(owners=int(owners), images=images, once=NAMES)
