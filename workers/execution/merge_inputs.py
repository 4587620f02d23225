"""Reads the models of the clients that a merge task gets."""

from collections.abc import Mapping

from quorate.compute.tensors import Tensors, unpack
from quorate.learning.pipeline import Codec, open_update
from quorate.schemas.messages import Ref
from quorate.workers.execution.blob_client import BlobClient


def client_models(inputs: Mapping[str, Ref], blobs: BlobClient, codec: Codec) -> tuple[Tensors, ...]:
    """The model of each counted client, its base plus its update, in client order.

    inputs: `base/<version>` and `update/<version>/<client>`. Raises BlobError, CodecError, GrantRefused.
    """
    bases = {name: unpack(blobs.get(ref)) for name, ref in inputs.items() if name.startswith("base/")}
    updates = {tuple(reversed(name.split("/"))): ref for name, ref in inputs.items() if name.startswith("update/")}
    return tuple(
        _add(bases[f"base/{base}"], open_update(blobs.get(ref), codec)[0])
        for (_, base, _), ref in sorted(updates.items(), key=lambda item: (item[0][0], int(item[0][1])))
    )


def _add(base: Tensors, update: Tensors) -> Tensors:
    return {name: t + update[name] if name in update else t for name, t in base.items()}
