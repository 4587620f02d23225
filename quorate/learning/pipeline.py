"""Turns a client's update into the bytes that are sent, and back.

Sending applies the transforms, error feedback for a lossy codec, and the codec, and writes safetensors with metadata.
Received bytes may come from anyone, so everything is checked and only CodecError is raised.
"""

import math
from abc import ABC, abstractmethod
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Annotated, Protocol

import torch
from pydantic import PlainSerializer, TypeAdapter, ValidationError

from quorate.compute.tensors import Tensors, below, metadata, omit, pack, prefixed, size, unpack
from quorate.learning.method import Client, State, Update
from quorate.schemas.base import Name, canonical
from quorate.schemas.errors import CodecError
from quorate.schemas.messages import BlobRef

RESIDUAL = "residual."
"""Prefix of the private tensors that hold what a lossy codec has not sent yet. Methods may not use it."""
REMEMBERED = "transform."
"""Private tensors `transform.<index>.<name>` are what a transform keeps. Methods may not use this prefix."""

_METRICS: TypeAdapter[dict[str, float]] = TypeAdapter(dict[str, float])
_ASSIGNMENT: TypeAdapter[dict[Name, str]] = TypeAdapter(dict[Name, str])
_WARNINGS: TypeAdapter[list[str]] = TypeAdapter(list[str])
_PRIVATE: TypeAdapter[BlobRef | None] = TypeAdapter(BlobRef | None)


class Codec(Protocol):
    """Encodes the tensors of updates. lossless: decode(encode(x)) == x. If false, error feedback is used."""

    lossless: bool

    def encode(self, tensors: Tensors, generator: torch.Generator) -> Tensors:
        """float32 tensors -> packed tensors of any dtype and name. Raises CodecError."""

    def decode(self, packed: Tensors, most: int | None = None) -> Tensors:
        """Packed tensors -> float32 tensors. Raises CodecError, and nothing else, for tensors that `encode` never made.

        most: how many numbers are expected in all. A codec that sends less than a byte per number must not allocate
        memory for more. None: the sender is trusted.
        """


class Transform(ABC):
    """Changes an update before it is encoded."""

    remembers: bool = False
    """Whether it mixes earlier updates in."""

    @abstractmethod
    def on_client(self, tensors: Tensors, kept: Tensors, generator: torch.Generator) -> tuple[Tensors, Tensors]:
        """The tensors to send, and those to keep for the owner's next update. All are float32.

        kept: what this returned with the owner's last accepted update; empty at first.
        """


@dataclass(frozen=True)
class EncodedUpdate:
    """An encoded update, and the client's next private state with what transforms and codec keep."""

    packed: Tensors
    private: Tensors


def _fixed_width(encodes: int) -> str:
    """The count depends on a worker's cache. The size of an update, and so the traffic of a run, must not."""
    return f"{encodes:09d}"


@dataclass(frozen=True)
class Label:
    """The metadata of an update blob. encodes: how many images the backbone encoded for it."""

    client: str
    weight: float
    metrics: dict[str, float]
    private: BlobRef | None
    encodes: Annotated[int, PlainSerializer(_fixed_width)]


def remembered_by(position: int) -> str:
    """How the names of those tensors of a private state begin that the transform at this position keeps."""
    return f"{REMEMBERED}{position}."


def transformed(client: Client, update: Update, private: Tensors, transforms: Sequence[Transform]) -> Update:
    """The update after the transforms, with what they keep. private: the client's whole private state."""
    for i, transform in enumerate(transforms):
        prefix = remembered_by(i)
        tensors, kept = transform.on_client(
            dict(update.tensors), below(prefix, private), client.generator(f"transform-{i}")
        )
        update = replace(update, tensors=tensors, private=update.private | prefixed(prefix, kept))
    return update


def encode_update(client: Client, update: Update, *, private: Tensors, codec: Codec) -> EncodedUpdate:
    """Add the previous residual, encode, and keep the new residual.

    private: the client's whole private state. residual = sent - decode(encode(sent)), for lossy codecs. Raises
    CodecError.
    """
    tensors = update.tensors
    next_private = update.private
    if codec.lossless:
        return EncodedUpdate(codec.encode(tensors, client.generator("codec")), next_private)
    sent = {k: t + private[RESIDUAL + k] if RESIDUAL + k in private else t for k, t in tensors.items()}
    packed = codec.encode(sent, client.generator("codec"))
    received = codec.decode(packed)
    residual = {RESIDUAL + k: t - received[k] for k, t in sent.items()}
    return EncodedUpdate(packed, next_private | residual)


def of_method(private: Tensors) -> Tensors:
    """The private state without what transforms and codec keep."""
    return omit(private, RESIDUAL, REMEMBERED)


def write_update(packed: Tensors, label: Label) -> bytes:
    """The blob of an update."""
    return pack(
        packed,
        {
            "client": label.client,
            "weight": repr(label.weight),
            "metrics": canonical(label.metrics).decode(),
            "private": _PRIVATE.dump_json(label.private).decode(),
            "encodes": _fixed_width(label.encodes),
        },
    )


def expected_size(form: Tensors, codec: Codec) -> int:
    """About how many bytes an update of that form takes; 0 for a lossy codec, where it depends on the update."""
    return size(form) if codec.lossless else 0


def open_update(data: bytes, codec: Codec, most: int | None = None) -> tuple[Tensors, Label]:
    """The float32 tensors of an update blob, and its label. Raises only CodecError, whatever the bytes are.

    most: how many numbers are expected; None for an update that was accepted before.
    """
    label = read_label(data)
    return codec.decode(unpack(data), most), label


def read_label(data: bytes) -> Label:
    """The label of an update blob. Raises CodecError."""
    fields = metadata(data)
    try:
        label = Label(
            client=fields["client"],
            weight=float(fields["weight"]),
            metrics=_METRICS.validate_json(fields["metrics"]),
            private=_PRIVATE.validate_json(fields["private"]),
            encodes=int(fields["encodes"]),
        )
    except (KeyError, ValueError) as e:
        raise CodecError(f"the update's label is incomplete: {type(e).__name__}") from None
    if not math.isfinite(label.weight) or label.weight < 0 or label.encodes < 0:
        raise CodecError("the update's label has an impossible weight or number of images")
    if not all(math.isfinite(v) for v in label.metrics.values()):
        raise CodecError("the update's label has a metric that is not finite")
    return label


def write_state(state: State, warnings: Sequence[str] = ()) -> bytes:
    """The blob of version 0: tensors as `<group>/<name>`, the clients' groups, and warnings for the user."""
    named = {f"{group}/{name}": t for group, tensors in state.tensors.items() for name, t in tensors.items()}
    fields = {"assignment": canonical(dict(state.assignment)).decode()}
    if warnings:
        fields["warnings"] = canonical(list(warnings)).decode()
    return pack(named, fields)


def read_assignment(data: bytes) -> dict[str, str]:
    """The clients' groups in the blob of version 0. Raises CodecError."""
    try:
        return _ASSIGNMENT.validate_json(metadata(data).get("assignment", "{}"))
    except ValidationError:
        raise CodecError("version 0 has no valid assignment of owners to variants") from None


def read_warnings(data: bytes) -> list[str]:
    """The warnings in the blob of version 0. Raises CodecError."""
    try:
        return _WARNINGS.validate_json(metadata(data).get("warnings", "[]"))
    except ValidationError:
        raise CodecError("version 0 has no valid warnings") from None
