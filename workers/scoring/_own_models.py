"""How an owner's own model travels between sites that allow it: as a blob with a stack of two linear heads.

A site uploads it at its first evaluation. At the last one it gets those of the others, scores the better head of each,
and reports their mean accuracy. So a site whose first evaluation is the run's last one takes no part.
"""

from collections.abc import Sequence

import structlog
import torch

from quorate.compute.tensors import is_finite, pack, unpack
from quorate.learning.linear.own_model import Head
from quorate.schemas.errors import BlobCorrupt, BlobMissing, CodecError, ConnectionTooSlow
from quorate.schemas.messages import BlobRef, Ref, UploadTarget
from quorate.workers.execution.blob_client import BlobClient

HEADS = 2
"""One is fitted as the images are, and one with all classes counting the same."""

HEADER = 4096
"""Bytes that a blob may have beside its numbers."""

log = structlog.get_logger()


def send(heads: Sequence[Head], target: UploadTarget, blobs: BlobClient) -> BlobRef | None:
    """Upload both heads of a model; None if the connection is too slow for them. Raises BlobError, Refused."""
    tensors = {"weight": torch.stack([h.weight for h in heads]), "bias": torch.stack([h.bias for h in heads])}
    try:
        return blobs.upload(target, pack(tensors))[0]
    except ConnectionTooSlow as e:
        log.warning("own model is not sent", error=e.message)
        return None


def receive(ref: Ref, classes: int, width: int, blobs: BlobClient) -> list[Head] | None:
    """Another owner's model for so many classes and features; None if it is no such model. Raises BlobError."""
    try:
        if ref.blob.size > 4 * HEADS * classes * (width + 1) + HEADER:
            raise CodecError("it is too large")
        tensors = unpack(blobs.get(ref))
        form = {"weight": ((HEADS, classes, width), torch.float32), "bias": ((HEADS, classes), torch.float32)}
        if {name: (t.shape, t.dtype) for name, t in tensors.items()} != form or not all(
            map(is_finite, tensors.values())
        ):
            raise CodecError("it is not a linear head for this run")
    except (BlobMissing, BlobCorrupt, CodecError, ConnectionTooSlow) as e:
        log.warning("another owner's model is left out", key=ref.blob.key, error=e.message)
        return None
    return list(map(Head, tensors["weight"], tensors["bias"], strict=True))
