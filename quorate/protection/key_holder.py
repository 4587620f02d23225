"""The key holder: the second party of secure aggregation. It opens sealed seeds and returns only sums of their masks.

It never sees an update. Its key, the enrolled clients and the used seeds are in one SQLite file.
"""

import secrets
import sqlite3
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from pathlib import Path

import numpy as np
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey

from quorate.infra.disk.files import store_errors
from quorate.protection.steps import masks
from quorate.schemas.base import canonical, digest
from quorate.schemas.errors import MaskRefused, StoreError
from quorate.schemas.privacy import MAX_SUMMANDS, Bits, MaskRequest

FILE = "key-holder.sqlite"
TABLES = (
    "private_key (id INTEGER PRIMARY KEY, key BLOB NOT NULL)",
    "clients (name TEXT PRIMARY KEY, token_sha256 TEXT NOT NULL)",
    "used_seeds (seed_sha256 TEXT PRIMARY KEY, sum_sha256 TEXT NOT NULL) WITHOUT ROWID",
)


class KeyHolder:
    """The key holder of a folder. The first use makes its key. All methods raise StoreError."""

    def __init__(self, folder: Path) -> None:
        self.file = folder / FILE
        with store_errors(folder):
            folder.mkdir(parents=True, exist_ok=True)
            self.file.touch(mode=0o600)
        with self._transaction() as db:
            for table in TABLES:
                db.execute(f"CREATE TABLE IF NOT EXISTS {table}")
            new = X25519PrivateKey.generate().private_bytes_raw()
            db.execute("INSERT OR IGNORE INTO private_key VALUES (1, ?)", (new,))
            self._key = X25519PrivateKey.from_private_bytes(db.execute("SELECT key FROM private_key").fetchone()[0])

    def public_key(self) -> str:
        """The key for which clients seal their seeds, in hexadecimal digits."""
        return self._key.public_key().public_bytes_raw().hex()

    def enrol(self, clients: Sequence[str]) -> dict[str, str]:
        """New tokens for these clients. From the first one on, only seeds with a valid token are opened."""
        tokens = {client: secrets.token_bytes(masks.TOKEN_BYTES) for client in clients}
        with self._transaction() as db:
            db.executemany("REPLACE INTO clients VALUES (?, ?)", [(c, digest(token)) for c, token in tokens.items()])
        return {client: token.hex() for client, token in tokens.items()}

    def check(self, request: MaskRequest) -> None:
        """Raise MaskRefused unless all seeds can be opened. It reveals nothing and uses no seed up."""
        self._open(request)

    def sum_masks(self, request: MaskRequest) -> bytes:
        """The sum of the masks modulo 2**bits, as little-endian integers. Raises MaskRefused.

        A seed enters one sum only, because the difference of two sums could be a single mask. The very same sum may be
        asked again: that tells nothing new, and an orchestrator needs it after a crash.
        """
        count, terms = len(request.seeds), request.terms
        if not terms.threshold <= count <= MAX_SUMMANDS:
            raise MaskRefused(f"a sum needs {terms.threshold} to {MAX_SUMMANDS} updates, but this one has {count}")
        if len({sealed.client for sealed in request.seeds}) < count:
            raise MaskRefused("an owner is in the sum twice")
        if terms.members and {sealed.client for sealed in request.seeds} != set(terms.members):
            raise MaskRefused("the sum has other owners than those for which its masks were made")
        seeds = self._open(request)
        if len(set(seeds)) < count:
            raise MaskRefused("a seed is in the sum twice")
        self._use(seeds, terms.bits)
        total = np.zeros(terms.length, dtype=terms.dtype)
        for seed in seeds:
            masks.add_mask(total, seed)
        return total.tobytes()

    def _open(self, request: MaskRequest) -> list[bytes]:
        with self._transaction() as db:
            enrolled: dict[str, str] = dict(db.execute("SELECT name, token_sha256 FROM clients"))
        seeds = []
        for sealed in request.seeds:
            seed, token = masks.unseal(sealed, request.terms, self._key)
            if enrolled and not secrets.compare_digest(enrolled.get(sealed.client, ""), digest(token)):
                raise MaskRefused(f"{sealed.client} has no valid token; `quorate key-holder enrol` makes one")
            seeds.append(seed)
        return seeds

    def _use(self, seeds: list[bytes], bits: Bits) -> None:
        """Record on disk which sum the seeds are in, before that sum is given out.

        Another width makes another sum, because the two answers together would show the carries.
        """
        hashes = sorted(map(digest, seeds))
        this = digest(canonical(hashes if bits == 32 else [bits, *hashes]))
        with self._transaction() as db:
            for seed in hashes:
                db.execute("INSERT OR IGNORE INTO used_seeds VALUES (?, ?)", (seed, this))
                if db.execute("SELECT sum_sha256 FROM used_seeds WHERE seed_sha256 = ?", (seed,)).fetchone()[0] != this:
                    raise MaskRefused("one of the updates was already part of another sum")

    @contextmanager
    def _transaction(self) -> Iterator[sqlite3.Connection]:
        try:
            with closing(sqlite3.connect(self.file, timeout=30)) as db, db:
                db.execute("BEGIN IMMEDIATE")
                yield db
        except sqlite3.Error as e:
            raise StoreError(f"{self.file}: {e}") from e
