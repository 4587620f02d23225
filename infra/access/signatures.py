"""Ed25519 signatures on tasks and answers. Keys and signatures are hex.

A signature covers the kind of the message and the member, which is a site or the pool. So it is valid nowhere else.
"""

import json
import re
from dataclasses import dataclass, field

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey

from quorate.schemas.errors import SettingsError

POOL = "_pool"
"""The pool as a member. No site can have this name."""


def describe(member: str) -> str:
    """What messages call a member."""
    return "the pool" if member == POOL else f"site {member}"


def new_private_key() -> str:
    """A random private key."""
    return Ed25519PrivateKey.generate().private_bytes_raw().hex()


def public_key(private: str) -> str:
    """The public key of a private one."""
    return Ed25519PrivateKey.from_private_bytes(bytes.fromhex(private)).public_key().public_bytes_raw().hex()


def sign(private: str, message: bytes) -> str:
    """The signature of a message."""
    return Ed25519PrivateKey.from_private_bytes(bytes.fromhex(private)).sign(message).hex()


def is_valid(public: str, signature: str, message: bytes) -> bool:
    """Whether the owner of the key has signed the message. The signature may be any text."""
    try:
        Ed25519PublicKey.from_public_bytes(bytes.fromhex(public)).verify(bytes.fromhex(signature), message)
    except InvalidSignature, ValueError:
        return False
    return True


def task_message(member: str, text: str) -> bytes:
    """What the loop signs."""
    return json.dumps(["quorate task", member, text]).encode()


def answer_message(member: str, run: str, author: str, body: str) -> bytes:
    """What a worker signs."""
    return json.dumps(["quorate answer", member, run, author, body]).encode()


@dataclass(frozen=True)
class WorkerKey:
    """The value of QUORATE_WORKER_KEY. answer_key: private, signs answers. task_key: public, checks tasks."""

    member: str
    answer_key: str = field(repr=False)
    task_key: str

    @classmethod
    def parse(cls, text: str, site: str | None) -> "WorkerKey":
        """The key of a site, or of the pool. Raises SettingsError, also if it belongs to another one."""
        parts = re.fullmatch(r"([\w.-]{1,64}):([0-9a-f]{64}):([0-9a-f]{64})", text)
        if parts is None:
            raise SettingsError("QUORATE_WORKER_KEY is not a key", hint="copy the file from the operator again")
        if parts[1] != (site or POOL):
            message = f"QUORATE_WORKER_KEY belongs to {describe(parts[1])}, not to {describe(site or POOL)}"
            raise SettingsError(message, hint="load the settings that were made for this worker")
        return cls(*parts.groups())

    def text(self) -> str:
        """What `parse` reads. A secret."""
        return f"{self.member}:{self.answer_key}:{self.task_key}"

    def accepts(self, task: str, signatures: str) -> bool:
        """Whether the loop has signed this task for this member. signatures: separated by spaces."""
        message = task_message(self.member, task)
        return any(is_valid(self.task_key, signature, message) for signature in signatures.split())

    def sign(self, run: str, author: str, body: str) -> str:
        """The signature of an answer."""
        return sign(self.answer_key, answer_message(self.member, run, author, body))
