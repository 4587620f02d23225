"""What a task produced, before it becomes a manifest."""

from dataclasses import dataclass, field

import torch

from quorate.compute import device
from quorate.schemas.messages import BlobRef, ClientResult


@dataclass(frozen=True)
class TaskOutput:
    """What a task produced, for each client and as a whole.

    encodes: images encoded besides those of the clients. device: where it trained, evaluated or merged.
    exact: the results of an evaluation again, for programs of earlier releases. The gate has not reduced either yet.
    image_variant: that of the backbone whose features the clients used.
    """

    results: tuple[ClientResult, ...] = ()
    outputs: dict[str, BlobRef] = field(default_factory=dict)
    encodes: int = 0
    device: torch.device = device.CPU
    exact: tuple[ClientResult, ...] = ()
    image_variant: str = ""

    @property
    def device_name(self) -> str:
        """What the run records of the device and the variant."""
        name = device.name(self.device)
        return f"{name} with {self.image_variant} features" if self.image_variant else name
