"""Notices a ledger that is out of date, such as one from a backup. Never imports torch.

A site at the level `noise` leaves a tally of its releases with the coordinator, which has seen them all anyway. If that
counts more releases than the ledger, the site stops until its owner restores the ledger, or has the difference charged.
So a tally can only raise the spending, and only with the owner's consent. A lower one is ignored.
"""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime

from pydantic import ValidationError

from quorate.infra.disk.files import os_errors, read_whole, write_whole
from quorate.infra.state_store.state import StateStore, site_beat
from quorate.infra.state_store.stream import Author, Entry, StreamWriter
from quorate.protection.accounting import epsilon_of
from quorate.schemas.base import canonical, digest
from quorate.schemas.errors import LedgerError
from quorate.schemas.experiment import SiteData
from quorate.schemas.privacy import rounded_up
from quorate.schemas.site_records import NOWHERE, SentRecord, Tally
from quorate.workers.governance.ledger import Ledger
from quorate.workers.governance.spending import Spending

FILE = ".tally.json"
"""In the private folder: the highest tally that the coordinator has shown."""

TALLIES = "@tallies"
"""Tallies are stored as heartbeats of a run with this name. No run has an @ in its name."""

KEPT_S = 100 * 365 * 86_400
LARGEST = 1000

RUN = "lost-releases"
"""What the ledger has in place of the name of a run."""


class Shortfall:
    """What a site's ledger lacks of the highest tally. It needs no connection."""

    def __init__(self, site: SiteData) -> None:
        self._policy = site.policy
        self._file = site.private / FILE
        self._ledger = Ledger(site.private)

    def own(self) -> Tally | None:
        """Return the ledger's tally; None if the ledger is damaged, which stops all spending by itself."""
        with suppress(LedgerError):
            return self._ledger.spending().tally()
        return None

    def hear(self, told: Tally) -> None:
        """Keep a tally of the coordinator, if it is the highest. Raises LedgerError."""
        if told.releases > self._highest().releases:
            with os_errors(LedgerError, f"cannot write {self._file}"):
                write_whole(self._file, canonical(told))

    def in_words(self) -> list[str]:
        """Return the loss, and what a confirmation costs; nothing if the ledger is up to date."""
        if not (lines := self._lost_lines()):
            return []
        known = self._ledger.spending()
        whole = Spending(dict(known.runs))
        for line in lines:
            whole.add(line)
        counts = f"{known.releases} of the {known.releases + whole.releases} releases that the coordinator has counted"
        before, after = (rounded_up(spending.charged(self._policy)) for spending in (known, whole))
        cure = f"restore the newest {self._ledger.path}, or confirm that epsilon {after:g} is spent, and not {before:g}"
        return [f"the ledger has only {counts} ({cure})"]

    def charge(self) -> None:
        """Add the lost releases to the ledger. Raises LedgerError."""
        if not self._lost_lines():
            return
        with self._ledger.appending() as write:
            for line in self._lost_lines():  # another process may have been faster
                write(line)

    def _highest(self) -> Tally:
        with suppress(OSError, ValidationError):  # the coordinator shows it again
            return Tally.model_validate_json(read_whole(self._file, LARGEST))
        return Tally()

    def _lost_lines(self) -> list[SentRecord]:
        told = self._highest()  # before the ledger, to which another worker may be adding
        own = self.own()
        if own is None or own.releases >= told.releases:
            return []
        return list(_lines_between(own, told, self._policy.delta))


def _lines_between(own: Tally, told: Tally, delta: float) -> Iterator[SentRecord]:
    """The lines that raise each figure to the one that was told. The count is last, so a crash cannot hide a charge."""
    whole = max(0.0, told.whole - own.whole)
    if whole:
        yield _line(0, epsilon=whole)
    cost = told.cost - own.cost
    epsilon = max(told.summed - own.summed - whole, epsilon_of(cost, delta))
    charge = {"epsilon": epsilon, "noise_multiplier": cost**-0.5} if cost > 0 else {}
    yield _line(told.releases - own.releases, **charge)


def _line(releases: int, **charge: float) -> SentRecord:
    now = datetime.now(UTC)
    experiment = digest(canonical([now.isoformat(), releases]))  # each charge counts as a run of its own
    facts = {"time": now, "run": RUN, "experiment": experiment, "lost_releases": releases}
    nothing = {"what": "failure", "to": NOWHERE, "bytes": 0, "sha256": digest(b"")}
    return SentRecord.model_validate({**facts, **nothing, **charge})


class Witness:
    """The coordinator's state store, as the keeper of a site's tally. is_confined: the site has its own Redis user."""

    def __init__(self, state: StateStore, name: str, site: SiteData, *, is_confined: bool) -> None:
        self._state = state
        self._written_as = name
        self._read_as = site_beat(name, name) if is_confined else name
        self._has_budget = site.policy.level == "noise"
        self.shortfall = Shortfall(site)

    def compare(self) -> None:
        """Take note of the coordinator's tally, and replace it if the ledger has more releases. Raises StoreError."""
        if not self._has_budget:
            return
        told = self._told()
        self.shortfall.hear(told)
        own = self.shortfall.own()
        if own and own.releases > told.releases:
            self._state.beat(TALLIES, self._written_as, KEPT_S, own.model_dump_json())

    def _told(self) -> Tally:
        note = self._state.notes(TALLIES, [self._read_as]).get(self._read_as, "")
        with suppress(ValidationError):
            return Tally.model_validate_json(note[:LARGEST])
        return Tally()


@dataclass(frozen=True)
class WitnessedStream:
    """A stream that gets an answer only when the coordinator's tally includes what the answer has cost."""

    stream: StreamWriter
    witness: Witness

    def append(self, run: str, author: Author, body: str) -> Entry:
        """As StreamWriter."""
        self.witness.compare()
        return self.stream.append(run, author, body)
