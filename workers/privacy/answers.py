"""A site's record of the noised updates that it has sent. It bounds the spending whatever the orchestrator asks.

An update is on disk before it leaves. A question that comes again gets the same update, which reveals nothing new. Any
other question costs budget, and is refused if too little is left. The budget belongs to the name of a run.
"""

import sqlite3
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path

from quorate.schemas.errors import Refused, StoreError
from quorate.schemas.privacy import Privacy
from quorate.workers.privacy.accounting import least_noise
from quorate.workers.tensors import Tensors, pack, unpack

FILE = ".answers.sqlite"
TABLE = "answers (run TEXT, question TEXT, noise_multiplier REAL NOT NULL, data BLOB, PRIMARY KEY (run, question))"


@dataclass(frozen=True)
class Answers:
    """The answers of a site in one run. private: the site's private folder."""

    private: Path
    run: str
    budget: Privacy

    def once(self, question: str, noise_multiplier: float, make: Callable[[], Tensors]) -> Tensors:
        """The earlier answer to the question, or else a new one with this noise. Raises Refused, StoreError."""
        with self._transaction() as db:
            key = (self.run, question)
            if earlier := db.execute("SELECT data FROM answers WHERE run = ? AND question = ?", key).fetchone():
                return unpack(earlier[0])
            spent = [z for (z,) in db.execute("SELECT noise_multiplier FROM answers WHERE run = ?", (self.run,))]
            self._check([*spent, noise_multiplier])
            answer = make()
            db.execute("INSERT INTO answers VALUES (?, ?, ?, ?)", (*key, noise_multiplier, pack(answer)))
        return answer

    def _check(self, multipliers: list[float]) -> None:
        least = least_noise(self.budget.epsilon, self.budget.delta)
        if min(multipliers) < least or sum((least / z) ** 2 for z in multipliers) > 1:
            raise Refused(
                f"another update would take this site beyond epsilon {self.budget.epsilon:g} in run {self.run}",
                hint="a run with another name has a new budget, and budgets add up",
            )

    @contextmanager
    def _transaction(self) -> Iterator[sqlite3.Connection]:
        try:
            self.private.mkdir(parents=True, exist_ok=True, mode=0o700)
            (self.private / FILE).touch(mode=0o600)
            with closing(sqlite3.connect(self.private / FILE, timeout=30)) as db, db:
                db.execute("PRAGMA synchronous = EXTRA")  # a power cut must not undo what was spent
                db.execute("BEGIN IMMEDIATE")
                db.execute(f"CREATE TABLE IF NOT EXISTS {TABLE}")
                yield db
        except (OSError, sqlite3.Error) as e:
            raise StoreError(f"cannot record the spent privacy budget: {getattr(e, 'strerror', e)}") from None
