"""Remembers what a site demanded when it last started, and says what its owner must choose or confirm.

The record is neither in site.yaml nor in the private folder, because it must outlast a mistake in either.
"""

import os
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from pydantic import TypeAdapter

from quorate.infra.disk.files import read_whole, write_whole
from quorate.schemas.base import digest
from quorate.schemas.experiment import SiteData
from quorate.workers.governance.demands import Demands, weakened
from quorate.workers.governance.ledger import Ledger
from quorate.workers.governance.tally import Shortfall

_LARGEST = 10**7
_RECORD = TypeAdapter(list[Demands])


class LastStart:
    """The record of a site: in its folder, or in the cache if that folder is read-only. All may raise LedgerError."""

    def __init__(self, site: str, folder: Path, cache: Path) -> None:
        self._folder = folder
        place = digest(os.fsencode(folder.absolute()))[:16]
        self.places = (folder / ".quorate" / f"last-start-{site}.json", cache / "last-start" / f"{site}-{place}.json")

    @property
    def exists(self) -> bool:
        """Whether a site of this name has started here."""
        return any(map(os.path.exists, self.places))

    def lacks_choice(self, site: SiteData) -> bool:
        """Whether the site has worked without a level, and still has none. A new site has the default."""
        if site.policy.is_chosen:
            return False
        with suppress(OSError, ValueError):
            if starts := self._read():
                return not starts[-1].policy.is_chosen
        return {record.protection for record in Ledger(site.private).records(lambda _: None)} == {None}

    def weakenings(self, site: SiteData) -> list[str]:
        """Return each way in which the site protects less than its owner has last accepted."""
        lost = Shortfall(site).in_words()
        try:
            starts = self._read()
        except OSError, ValueError:
            return ["the record of that start is damaged, so check that the policy and the ledger are whole", *lost]
        return [*_changes(starts, Demands.of(site, self._folder)), *lost]

    def accept(self, site: SiteData) -> None:
        """Compare later starts with the site as it is now, and charge the releases that it has lost. Raises OSError."""
        Shortfall(site).charge()
        self._write([Demands.of(site, self._folder)])

    def follow_ledger(self, site: SiteData) -> list[str]:
        """Note how far the ledger of a running site has grown, unless there are weakenings to return."""
        with suppress(OSError, ValueError):  # the next start says so
            starts = self._read()
            now = Demands.of(site, self._folder)
            if changes := _changes(starts, now):
                return changes
            if starts and starts[-1].ledger_bytes < now.ledger_bytes:
                self._write([starts[-1].model_copy(update={"ledger_bytes": now.ledger_bytes})])
        return []

    def _read(self) -> list[Demands]:
        """A stored record may also have later starts that nobody has accepted. Raises OSError, ValueError."""
        newest = max(filter(os.path.exists, self.places), key=os.path.getmtime, default=None)
        return _RECORD.validate_json(read_whole(newest, _LARGEST)) if newest else []

    def _write(self, starts: Sequence[Demands]) -> None:
        """Replace the record. Raises OSError if neither place can be written."""
        data = _RECORD.dump_json(list(starts))
        try:
            _write(self.places[0], data)
        except OSError:
            _write(self.places[1], data)


def _changes(starts: Sequence[Demands], now: Demands) -> list[str]:
    changes = {key: change for earlier in starts for key, change in weakened(earlier, now)}
    return [f"{key} {change}" for key, change in changes.items()]


def _write(path: Path, data: bytes) -> None:
    path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
    write_whole(path, data)
