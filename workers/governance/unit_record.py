"""Remembers which unit of privacy a site's data gave when it first started with them. This never leaves the site."""

from contextlib import suppress
from pathlib import Path
from typing import Self

from quorate.infra.disk.files import read_whole, write_whole
from quorate.infra.terminal.formatting import counted
from quorate.schemas.base import Frozen
from quorate.schemas.experiment import SiteData
from quorate.schemas.privacy import unit_word

RECORD, TABLE = ".units.json", "fixed-groups.csv"
"""In the private folder. A site has the table if it has groups."""

_LARGEST = 4096


class UnitRecord(Frozen):
    """has_groups: some images have a patient or another group. alone: the images without one.

    is_adopted: the site has found these groups by likeness. data: a digest of the keys that gave them.
    has_later_groups: the data had none then, but had some when a run last read them.
    """

    has_groups: bool
    alone: int
    is_adopted: bool = False
    data: str = ""
    has_later_groups: bool = False

    @classmethod
    def read(cls, private: Path) -> Self | None:
        """Return None if the site has no record. Raises ValueError for a damaged one, and OSError."""
        with suppress(FileNotFoundError):
            return cls.model_validate_json(read_whole(private / RECORD, _LARGEST))
        return None

    def write(self, private: Path) -> None:
        """Raises OSError."""
        write_whole(private / RECORD, self.model_dump_json().encode())

    def in_words(self, unit: str) -> str:
        """Return what follows "privacy per", under this `unit` of a policy or a run."""
        if self.has_later_groups:
            return unit_word(unit)
        if unit in ("auto", "image") and not self.has_groups:
            return "image (no patients are named)"
        if unit not in ("auto", "group") or not self.has_groups:
            return unit_word(unit)
        if self.is_adopted:
            return f"adopted group ({TABLE} lists them)"
        if unit == "auto" and self.alone:
            return f"patient or other group (per image for {counted(self.alone, 'image')} without one)"
        return "patient or other group"


def recorded_unit(site: SiteData) -> str:
    """Return the unit of the site's budget in words. Until it has started, only its policy is known."""
    with suppress(OSError, ValueError):
        if record := UnitRecord.read(site.private):
            return record.in_words(site.policy.unit)
    return unit_word(site.policy.unit)
