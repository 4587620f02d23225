"""Remembers what a site demanded when it last started.

The record is neither in site.yaml nor in the private folder, because it must outlast a mistake in either.
"""

import os
from collections.abc import Sequence
from pathlib import Path

from pydantic import TypeAdapter

from quorate.infra.disk.files import read_whole, write_whole
from quorate.schemas.base import digest
from quorate.workers.governance.demands import Demands

_LARGEST = 10**7
_RECORD = TypeAdapter(list[Demands])


class LastStart:
    """The record of a site: in its folder, or in the cache if that folder is read-only."""

    def __init__(self, site: str, folder: Path, cache: Path) -> None:
        place = digest(os.fsencode(folder.absolute()))[:16]
        self.places = (folder / ".quorate" / f"last-start-{site}.json", cache / "last-start" / f"{site}-{place}.json")

    def read(self) -> list[Demands]:
        """Return the demands of the last start that ended well, and of later ones. Raises OSError, ValueError."""
        newest = max(filter(os.path.exists, self.places), key=os.path.getmtime, default=None)
        return _RECORD.validate_json(read_whole(newest, _LARGEST)) if newest else []

    def write(self, starts: Sequence[Demands]) -> None:
        """Replace the record. Raises OSError if neither place can be written."""
        data = _RECORD.dump_json(list(starts))
        try:
            _write(self.places[0], data)
        except OSError:
            _write(self.places[1], data)


def _write(path: Path, data: bytes) -> None:
    path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
    write_whole(path, data)
