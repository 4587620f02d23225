"""Masks and their seeds. A mask is the ChaCha20 key stream of a seed; the seed is sealed with HPKE (RFC 9180).

The key holder removes masks without the owners' help, so an owner may go offline once it has sent its update.

Needs no torch, because the key holder uses it.
"""

from typing import Any

import numpy as np
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives import hpke
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms
from numpy.typing import NDArray

from quorate.schemas.base import canonical
from quorate.schemas.errors import MaskRefused
from quorate.schemas.privacy import SealedSeed, Terms

Summand = NDArray[np.signedinteger[Any]]
"""Integers of 32 or 64 bits, which are added modulo their width."""

SEED_BYTES = TOKEN_BYTES = 32
SEALED_BYTES = 32 + SEED_BYTES + TOKEN_BYTES + 16
"""The sender's ephemeral key, the content, and the tag."""

_CHUNK = 2**14
"""Words of a mask that are made at a time. A whole mask would take new pages, which costs more than the cipher."""

_SUITE = hpke.Suite(hpke.KEM.X25519, hpke.KDF.HKDF_SHA256, hpke.AEAD.CHACHA20_POLY1305)


def mask(seed: bytes, length: int) -> NDArray[np.int32]:
    """Uniform 32-bit integers."""
    words = np.zeros(length, dtype=np.int32)
    add_mask(words, seed)
    return words


def add_mask(words: Summand, seed: bytes) -> Summand:
    """Add the mask to the words in place, and return them. The nonce is fixed, because each seed is used once."""
    stream = Cipher(algorithms.ChaCha20(seed, bytes(16)), mode=None).encryptor()
    zeros = bytes(words.itemsize * _CHUNK)
    for start in range(0, len(words), _CHUNK):
        some = words[start : start + _CHUNK]
        some += np.frombuffer(stream.update(zeros[: some.nbytes]), dtype=f"<i{words.itemsize}")
    return words


def seal(seed: bytes, token: bytes, public_key: str, *, terms: Terms, client: str, task_id: str) -> bytes:
    """Encrypt a seed and the client's token for the key holder."""
    key = X25519PublicKey.from_public_bytes(bytes.fromhex(public_key))
    return _SUITE.encrypt(seed + token, key, info=_context(terms, client, task_id))


def unseal(sealed: SealedSeed, terms: Terms, key: X25519PrivateKey) -> tuple[bytes, bytes]:
    """The seed and the token. Raises MaskRefused."""
    try:
        content = _SUITE.decrypt(bytes.fromhex(sealed.sealed), key, info=_context(terms, sealed.client, sealed.task_id))
    except InvalidTag, ValueError:
        content = b""
    if len(content) != SEED_BYTES + TOKEN_BYTES:
        raise MaskRefused(f"the seed of {sealed.client} was not sealed for this key holder, task and threshold")
    return content[:SEED_BYTES], content[SEED_BYTES:]


def _context(terms: Terms, client: str, task_id: str) -> bytes:
    kind = "quorate noised mask 1" if terms.noised else "quorate mask 1"
    width = [] if terms.bits == 32 else [terms.bits, terms.scale]
    members = [terms.members] if terms.members else []
    return canonical([kind, terms.run, terms.length, terms.threshold, client, task_id, *width, *members])
