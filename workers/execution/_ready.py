"""A client that is ready to train, and the result that its update becomes."""

import math
import time
from dataclasses import dataclass
from typing import Any

from quorate.compute.tensors import Tensors
from quorate.data.encoding.lazy_images import images_used
from quorate.learning.method import Client, Update
from quorate.learning.pipeline import Label
from quorate.schemas.disclosure import listed_for_training
from quorate.schemas.listed_parts import listed_fields
from quorate.schemas.messages import BlobRef, ClientResult, ClientSlot
from quorate.workers.execution.site import Site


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

    def effort(self) -> dict[str, float]:
        """The fields of its result that count and time its local steps. Call it right after the training."""
        steps = self.client.steps
        return {"steps": max(steps.taken), "training_s": time.monotonic() - steps.began} if steps.taken else {}

    def allowed_label(self, update: Update, private: BlobRef | None, site: Site | None) -> Label:
        """The label as it may leave. In a run with privacy or masks, the pool sends only what a site would."""
        label, experiment = self.label(update, private), self.client.setting.experiment
        if not (site or experiment.privacy or experiment.secure_aggregation):
            return label
        policy = site.data.policy if site else None
        allowed = listed_for_training(experiment.model_dump(mode="json"), policy, update.metrics)
        fields: dict[str, Any] = {"encodes": 0} | listed_fields(label, allowed)
        return Label(**fields)


def result_of(client: str, label: Label, update: BlobRef, payload_bytes: int) -> ClientResult:
    return ClientResult(
        client=client, update=update, private=label.private, weight=label.weight, metrics=label.metrics,
        payload_bytes=payload_bytes, encodes=label.encodes,
    )  # fmt: skip


def finite(metrics: dict[str, float]) -> dict[str, float]:
    return {name: value for name, value in metrics.items() if math.isfinite(value)}
