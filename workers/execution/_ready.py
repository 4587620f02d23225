"""A client that is ready to train, and the result that its update becomes."""

import math
from dataclasses import dataclass

from quorate.schemas.messages import BlobRef, ClientResult, ClientSlot
from quorate.workers.data.lazy_images import images_used
from quorate.workers.method import Client, Update
from quorate.workers.pipeline import Label
from quorate.workers.tensors import Tensors


@dataclass(frozen=True)
class Ready:
    """A client ready to train. private: its whole private state, with the parts of codec and transforms."""

    slot: ClientSlot
    client: Client
    private: Tensors
    metrics: dict[str, float]
    encodes: int

    def label(self, update: Update, private: BlobRef | None) -> Label:
        """The label of its update. private: where its next private state is."""
        encodes = self.encodes + images_used(self.client.train.x)
        return Label(self.slot.client, update.weight, finite(update.metrics) | self.metrics, private, encodes)


def result_of(client: str, label: Label, update: BlobRef, payload_bytes: int) -> ClientResult:
    return ClientResult(
        client=client, update=update, private=label.private, weight=label.weight, metrics=label.metrics,
        payload_bytes=payload_bytes, encodes=label.encodes,
    )  # fmt: skip


def finite(metrics: dict[str, float]) -> dict[str, float]:
    return {name: value for name, value in metrics.items() if math.isfinite(value)}
