"""A site's record of the noised updates that it has sent. It bounds the spending whatever the orchestrator asks.

An update is on disk before it leaves. A question that comes again gets the same update, even if the images have
changed, and so reveals nothing new. Any other question costs budget, and is refused if too little is left. The budget
belongs to the name of a run.
"""

import sqlite3
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path

from quorate.compute.tensors import Tensors, pack, unpack
from quorate.learning.setting import Setting
from quorate.protection.accounting import least_noise
from quorate.schemas.base import canonical, digest
from quorate.schemas.errors import Refused, StoreError
from quorate.schemas.privacy import Privacy
from quorate.workers.governance.approvals import experiment_hash
from quorate.workers.governance.ledger import Ledger

FILE = ".answers.sqlite"
COLUMNS = "run, client, question, noise_multiplier, data"
TABLE = f"answers ({COLUMNS}, PRIMARY KEY (run, client, question))"
OWN = "FROM answers WHERE run = ? AND client = ?"
NEW_NAME = "use another run name; it has a new budget, and budgets add up"


def scope_of(setting: Setting) -> str:
    """Return a hash of all that shapes an answer. Of the rounds, that is only the floor for which a share is sized."""
    experiment = setting.experiment
    floor = experiment.rounds.floor if experiment.secure_aggregation else None
    return digest(canonical([experiment_hash(experiment), floor, setting.classes, setting.left_out_labels]))


def has_answered(private: Path, run: str) -> bool:
    """Whether the site has made a noised update for a run of this name. Raises StoreError."""
    with _transaction(private) as db:
        return bool(db.execute("SELECT 1 FROM answers WHERE run = ?", (run,)).fetchone())


@dataclass(frozen=True)
class Answers:
    """The answers of a site's client in one run.

    private: the site's private folder. scope: what the answers depend on besides their questions, from `scope_of`.
    on_answer: is called whenever an answer is handed out.
    """

    private: Path
    run: str
    client: str
    budget: Privacy
    scope: str
    on_answer: Callable[[], None] = lambda: None

    def once(self, question: str, noise_multiplier: float, make: Callable[[], Tensors]) -> Tensors:
        """The earlier answer to the question, or else a new one with this noise. Raises Refused, StoreError."""
        own = (self.run, self.client)
        question = self._key(question)
        with _transaction(self.private) as db:
            if earlier := db.execute(f"SELECT data {OWN} AND question = ?", (*own, question)).fetchone():
                return self._repeated(*earlier)
            self._check_new(db, noise_multiplier)
            answer = make()
            row = (*own, question, noise_multiplier, pack(answer))
            db.execute(f"INSERT INTO answers ({COLUMNS}) VALUES (?, ?, ?, ?, ?)", row)
        self.on_answer()
        return answer

    def earlier(self, question: str) -> Tensors | None:
        """The answer to the question, if it has one. Raises Refused, StoreError."""
        with _transaction(self.private) as db:
            query = f"SELECT data {OWN} AND question = ?"
            found = db.execute(query, (self.run, self.client, self._key(question))).fetchone()
        return self._repeated(*found) if found else None

    def check_new(self, noise_multiplier: float) -> None:
        """Raise Refused if there may be no new answer with this noise. Raises StoreError."""
        with _transaction(self.private) as db:
            self._check_new(db, noise_multiplier)

    def has_any(self) -> bool:
        """Whether this client has answered at all. Raises StoreError."""
        with _transaction(self.private) as db:
            return bool(db.execute(f"SELECT 1 {OWN}", (self.run, self.client)).fetchone())

    def _key(self, question: str) -> str:
        return digest(canonical([self.scope, question]))

    def _repeated(self, data: bytes) -> Tensors:
        self.on_answer()
        return unpack(data)

    def _check_new(self, db: sqlite3.Connection, noise_multiplier: float) -> None:
        own = (self.run, self.client)
        if not db.execute("SELECT 1 FROM answers WHERE run = ?", (self.run,)).fetchone():
            self._check_new_run()
        self._check([noise_multiplier, *(z for (z,) in db.execute(f"SELECT noise_multiplier {OWN}", own))])

    def _check_new_run(self) -> None:
        """The ledger charges a run only once, so the loss of this record must not renew the budget."""
        runs = Ledger(self.private).spending().runs
        if any(run == self.run and own.has_sent for (run, _), own in runs.items()):
            raise Refused(f"this site has no record of what is left of the budget of run {self.run}", hint=NEW_NAME)

    def _check(self, multipliers: list[float]) -> None:
        least = least_noise(self.budget.epsilon, self.budget.delta)
        if min(multipliers) < least or sum((least / z) ** 2 for z in multipliers) > 1:
            raise Refused(
                f"another update would take this site beyond epsilon {self.budget.epsilon:g} in run {self.run}",
                hint=NEW_NAME,
            )


@contextmanager
def _transaction(private: Path) -> Iterator[sqlite3.Connection]:
    try:
        private.mkdir(parents=True, exist_ok=True, mode=0o700)
        (private / FILE).touch(mode=0o600)
        with closing(sqlite3.connect(private / FILE, timeout=30)) as db, db:
            db.execute("PRAGMA synchronous = EXTRA")  # a power cut must not undo what was spent
            db.execute("BEGIN IMMEDIATE")
            db.execute(f"CREATE TABLE IF NOT EXISTS {TABLE}")
            yield db
    except (OSError, sqlite3.Error) as e:
        raise StoreError(f"cannot record the spent privacy budget: {getattr(e, 'strerror', e)}") from None
