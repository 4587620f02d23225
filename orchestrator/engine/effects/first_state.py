"""Reads and checks version 0, which a worker has made."""

from collections.abc import Sequence

import torch

from quorate.compute.tensors import Tensors, is_finite, unpack
from quorate.infra.object_store.blobs import BlobStore
from quorate.learning.method import State
from quorate.learning.pipeline import read_assignment, read_warnings
from quorate.schemas.errors import BlobCorrupt, BlobMissing, CodecError, RunFailed
from quorate.schemas.messages import ALL, BlobRef


def read_first_state(blobs: BlobStore, blob: BlobRef, most_bytes: int) -> tuple[State, Sequence[str]]:
    """The state, and the worker's warnings. Raises RunFailed."""
    try:
        if blob.size > most_bytes:
            raise BlobCorrupt(f"{blob.size} bytes are too many")
        data = blobs.get(blob)
        tensors = unpack(data)
        assignment = read_assignment(data)
        warnings = read_warnings(data)
    except (CodecError, BlobMissing, BlobCorrupt) as e:
        raise RunFailed(f"version 0 is unreadable: {e}") from None
    if invalid := sorted(k for k, t in tensors.items() if t.dtype != torch.float32 or not is_finite(t)):
        raise RunFailed(f"version 0 holds numbers that are not finite float32 in {invalid[0]}")
    groups = _by_group(tensors)
    if nowhere := sorted(set(assignment.values()) - set(groups)):
        raise RunFailed(f"version 0 assigns owners to {nowhere[0]!r}, which is not one of its variants")
    return State(tensors=groups, assignment=assignment), warnings


def _by_group(tensors: Tensors) -> dict[str, Tensors]:
    groups: dict[str, Tensors] = {}
    for name, tensor in tensors.items():
        group, _, key = name.partition("/")
        groups.setdefault(group, {})[key] = tensor
    return groups or {ALL: {}}
