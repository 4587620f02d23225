"""Adds masked updates, and removes the sum of their masks with the key holder's help."""

from collections.abc import Iterable

import numpy as np
import torch

from quorate.compute.tensors import Tensors
from quorate.learning.privacy.masks import SEALED_BYTES, Summand
from quorate.orchestrator.privacy.key_holder import KeyHolder
from quorate.orchestrator.privacy.key_holder_client import RemoteKeyHolder
from quorate.schemas.privacy import MaskRequest, SealedSeed, Terms
from quorate.workers.privacy.protected_update import MASKED, SEALED

Sent = tuple[str, str, Tensors]
"""A client, the id of its task, and the tensors that it has sent."""


class MaskedCodec:
    """Passes on the integers of a masked update, which the codec `raw` would refuse."""

    lossless = True

    def encode(self, tensors: Tensors, generator: torch.Generator) -> Tensors:
        """The tensors themselves."""
        return tensors

    def decode(self, packed: Tensors, most: int | None = None) -> Tensors:
        """The tensors themselves."""
        return packed


def masked_form(length: int) -> Tensors:
    """Names, shapes and dtypes of a masked update of so many 32-bit words."""
    lengths = {MASKED: length, SEALED: SEALED_BYTES // 4}
    return {name: torch.empty(n, dtype=torch.int32, device="meta") for name, n in lengths.items()}


def sealed_seed(client: str, task_id: str, tensors: Tensors) -> SealedSeed:
    """The sealed seed in a masked update."""
    return SealedSeed(client=client, task_id=task_id, sealed=tensors[SEALED].numpy().tobytes().hex())


def unmasked_sum(updates: Iterable[Sent], terms: Terms, key_holder: KeyHolder | RemoteKeyHolder) -> Summand:
    """The sum of the integers under the masks. Raises MaskRefused, StoreError."""
    total, seeds = np.zeros(terms.length, dtype=terms.dtype), []
    for client, task_id, tensors in updates:
        total += tensors[MASKED].numpy().view(terms.dtype)
        seeds.append(sealed_seed(client, task_id, tensors))
    total -= np.frombuffer(key_holder.sum_masks(MaskRequest(terms=terms, seeds=tuple(seeds))), dtype=terms.dtype)
    return total
