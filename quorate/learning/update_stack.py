"""The updates of several clients as one blob: each tensor has a row for each client.

With small updates, most of a round is spent on grants, files and headers. A stack needs them once for a whole task.
"""

from collections.abc import Sequence
from dataclasses import dataclass

import torch
from pydantic import TypeAdapter, ValidationError

from quorate.compute.tensors import Tensors, metadata, pack, unpack
from quorate.learning.pipeline import Codec, Label
from quorate.schemas.errors import CodecError

_LABELS: TypeAdapter[list[Label]] = TypeAdapter(list[Label])


@dataclass(frozen=True)
class Row:
    """The update of one client."""

    label: Label
    tensors: Tensors


def write_stack(rows: Sequence[Row], codec: Codec, generator: torch.Generator) -> bytes:
    """The blob of updates that have the same names and shapes. The codec must be lossless."""
    stacked = {name: torch.stack([row.tensors[name] for row in rows]) for name in rows[0].tensors}
    labels = _LABELS.dump_json([row.label for row in rows]).decode()
    return pack(codec.encode(stacked, generator), {"labels": labels})


def read_labels(data: bytes) -> list[Label]:
    """The label of each row of a blob. Raises CodecError."""
    try:
        return _LABELS.validate_json(metadata(data).get("labels", ""))
    except ValidationError:
        raise CodecError("the updates of the task have no valid labels") from None


def open_stack(data: bytes, codec: Codec, most: int | None = None) -> tuple[Tensors, dict[str, Tensors]]:
    """The stacked tensors of a blob, and their rows by client. Raises only CodecError, whatever the bytes are.

    most: how many numbers are expected in all.
    """
    clients = [label.client for label in read_labels(data)]
    stacked = codec.decode(unpack(data), most)
    if len(set(clients)) < len(clients) or any(t.shape[:1] != (len(clients),) for t in stacked.values()):
        raise CodecError("the updates of the task do not have one row for each owner")
    rows = {name: t.unbind() for name, t in stacked.items()}
    return stacked, {client: {name: of[i] for name, of in rows.items()} for i, client in enumerate(clients)}
