"""The way of an update from the method to the codec, on which no protection can be left out. It loads torch."""

from collections.abc import Sequence
from dataclasses import replace

from quorate.compute.tensors import Tensors, below, prefixed
from quorate.learning.method import Client, Update
from quorate.learning.pipeline import Transform, remembered_by, transformed
from quorate.protection.mechanism import Job, Mechanism, Outgoing


def protected_update(
    mechanism: Mechanism, job: Job, client: Client, update: Update, *, private: Tensors, transforms: Sequence[Transform]
) -> tuple[Update, dict[str, float]]:
    """Return the update after the run's transforms and then its protection, and the metrics that the protection adds.

    private: the owner's whole private state. The protection keeps its part there as one more transform would.
    """
    update = transformed(client, update, private, transforms)
    prefix = remembered_by(len(transforms))
    sent = mechanism.protect(job, Outgoing(client.name, update, len(client.train), below(prefix, private)))
    kept = update.private | prefixed(prefix, sent.kept)
    return replace(update, tensors=sent.tensors, weight=sent.weight, private=kept), sent.metrics
