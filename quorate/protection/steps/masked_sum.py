"""Masks an owner's integers, and removes the sum of several masks with the key holder's help."""

import secrets
from collections.abc import Iterable
from dataclasses import dataclass
from functools import cached_property

import numpy as np
import torch

from quorate.compute.tensors import Tensors, unflatten
from quorate.protection import key_holder_client
from quorate.protection.key_holder import KeyHolder
from quorate.protection.steps import fixed_point, masks
from quorate.schemas.errors import MaskRefused
from quorate.schemas.messages import Task
from quorate.schemas.privacy import Enrolment, MaskRequest, SealedSeed, Terms

MASKED, SEALED = "masked", "sealed_seed"
"""The two tensors of a masked update. An integer of 64 bits takes two words."""
DTYPE = torch.int32

WORDS, SEED = "words", "seed"
"""What a site records of an update before it masks it."""

Sent = tuple[str, str, Tensors]
"""An owner, the id of its task, and the tensors that it has sent."""


# --- at an owner


def new_seed() -> bytes:
    """Return the secret seed of a mask."""
    return secrets.token_bytes(masks.SEED_BYTES)


def sealed(seed: bytes, terms: Terms, task: Task, owner: str, enrolment: Enrolment | None) -> bytes:
    """Return the seed, encrypted for the key holder that the task names. enrolment: None in a simulation."""
    token = bytes.fromhex(enrolment.tokens[owner]) if enrolment else bytes(masks.TOKEN_BYTES)
    public_key = task.protection.public_key if task.protection else ""
    return masks.seal(seed, token, public_key, terms=terms, client=owner, task_id=task.task_id)


def masked(integers: masks.Summand, seed: bytes, sealed_seed: bytes) -> Tensors:
    """Return the tensors of a masked update. It overwrites the integers."""
    return {
        MASKED: torch.from_numpy(masks.add_mask(integers, seed).view("<i4")),
        SEALED: torch.frombuffer(bytearray(sealed_seed), dtype=DTYPE),
    }


def to_record(words: fixed_point.Words) -> Tensors:
    """Return the integers with a new seed, as a site stores them."""
    return {WORDS: torch.from_numpy(words), SEED: torch.frombuffer(bytearray(new_seed()), dtype=torch.uint8)}


def from_record(record: Tensors) -> tuple[fixed_point.Words, bytes]:
    """Return a copy of the stored integers, and their seed."""
    return record[WORDS].numpy().copy(), record[SEED].numpy().tobytes()


# --- at the coordinator


@dataclass
class KeyHolderLink:
    """The coordinator's connection to the key holder, made at its first use. That may raise SettingsError.

    received: the bytes of the sums of masks that have come, since the caller last set this to 0.
    """

    url: str
    received: int = 0

    @cached_property
    def holder(self) -> KeyHolder | key_holder_client.RemoteKeyHolder:
        """The key holder."""
        return key_holder_client.connect(self.url)

    @cached_property
    def public_key(self) -> str:
        """Its key, with which owners seal their seeds. Raises StoreError."""
        return self.holder.public_key()

    def refusal(self, terms: Terms, seeds: tuple[SealedSeed, ...]) -> str:
        """Return why it would not remove these masks; empty if it would. Raises StoreError."""
        try:
            self.holder.check(MaskRequest(terms=terms, seeds=seeds))
        except MaskRefused as e:
            return e.message
        return ""

    def integers(self, updates: Iterable[Sent], terms: Terms) -> masks.Summand:
        """Return the sum of the integers under the masks. Raises MaskRefused, StoreError."""
        total = unmasked_sum(updates, terms, self.holder)
        self.received += total.nbytes
        return total

    def total(self, updates: Iterable[Sent], terms: Terms, form: Tensors, max_value: float) -> Tensors:
        """Return the sum of updates of 32-bit integers in float64. Raises MaskRefused, StoreError."""
        words = self.integers(updates, terms).astype(np.int32, copy=False)
        return unflatten(fixed_point.dequantise(words, max_value), form)


class MaskedCodec:
    """Passes on the integers of a masked update, which the codec `raw` would refuse."""

    lossless = True

    def encode(self, tensors: Tensors, generator: torch.Generator) -> Tensors:
        """The tensors themselves."""
        return tensors

    def decode(self, packed: Tensors, most: int | None = None) -> Tensors:
        """The tensors themselves."""
        return packed


def masked_form(words: int) -> Tensors:
    """Return the names, shapes and dtypes of a masked update of so many 32-bit words."""
    lengths = {MASKED: words, SEALED: masks.SEALED_BYTES // 4}
    return {name: torch.empty(n, dtype=DTYPE, device="meta") for name, n in lengths.items()}


def sealed_seed(client: str, task_id: str, tensors: Tensors) -> SealedSeed:
    """Return the sealed seed in a masked update."""
    return SealedSeed(client=client, task_id=task_id, sealed=tensors[SEALED].numpy().tobytes().hex())


def unmasked_sum(
    updates: Iterable[Sent], terms: Terms, key_holder: KeyHolder | key_holder_client.RemoteKeyHolder
) -> masks.Summand:
    """Return the sum of the integers under the masks. Raises MaskRefused, StoreError."""
    total = np.zeros(terms.length, dtype=terms.dtype)
    seeds = []
    for client, task_id, tensors in updates:
        total += tensors[MASKED].numpy().view(terms.dtype)
        seeds.append(sealed_seed(client, task_id, tensors))
    total -= np.frombuffer(key_holder.sum_masks(MaskRequest(terms=terms, seeds=tuple(seeds))), dtype=terms.dtype)
    return total
