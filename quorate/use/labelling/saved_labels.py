"""Saves each answer at once, and takes over what the user changes in the table meanwhile.

An answer goes into the journal first. A small table is then replaced at once, and a large one by another thread. If
the table cannot be written, as while Excel has it open on Windows, the answers wait in the journal.
"""

import os
import shutil
import threading
from collections.abc import Callable, Mapping
from contextlib import suppress
from pathlib import Path

from quorate.infra.disk.file_status import exists
from quorate.infra.disk.files import write_whole
from quorate.infra.disk.user_files import keep_copy
from quorate.infra.terminal.formatting import counted
from quorate.schemas.errors import DataError, StoreError
from quorate.use.labelling.listing import Listing
from quorate.use.labelling.record import Journal
from quorate.use.labelling.table import Entry, LabelTable

SMALL = 5000
"""A table with up to so many rows is written in a few milliseconds."""

RETRY_S = 2.0

Stamp = tuple[int, int, int] | None


class _ChangedMeanwhile(Exception):
    """The user has saved the table since it was read."""


class SavedLabels:
    """The entries of an archive, kept in a table. All threads may call it.

    stamp: of the file before the table was read. others: gives the group, owner and domain for an image's new row.
    """

    def __init__(
        self, table: LabelTable, stamp: Stamp, listing: Listing, journal: Journal,
        others: Callable[[int], Mapping[str, str]],
    ) -> None:  # fmt: skip
        self.file = table.file
        self._table = table
        self._stamp = stamp
        self._listing = listing
        self._journal = journal
        self._others = others
        self._pending: dict[int, Entry] = {}
        self._history: dict[int, list[Entry]] = {}
        self._problem = ""
        self._notice = ""
        self._lock = threading.RLock()
        self._writing = threading.Lock()
        self._wake = threading.Event()
        self._is_wanted = False
        self._is_closed = False
        self._writer = threading.Thread(target=self._keep_writing, daemon=True)

    def begin(self) -> None:
        """Take over the answers that an earlier session could not write, and start the thread."""
        places = self._listing.places
        self._apply({places[name]: entry for name, entry in self._journal.pending().items() if name in places})
        self.write()
        self._writer.start()

    def close(self) -> None:
        """Write what is left. Raises StoreError if that fails; the next session then writes it."""
        self._is_closed = True
        self._wake.set()
        self._writer.join()
        self.write()
        if self._pending:
            raise StoreError(self._problem, hint="no answer is lost: mend that, and repeat the command")

    def entries(self) -> dict[int, Entry]:
        """Return those of all images that are not open."""
        with self._lock:
            return dict(self._table.entries)

    def entry(self, image: int) -> Entry:
        """Return that of one image."""
        return self._table.entries.get(image, Entry())

    def values(self, role: str) -> dict[int, str]:
        """Return the filled cells of a column, by image."""
        with self._lock:
            return self._table.values(role)

    def named(self, columns: Mapping[str, str | None]) -> dict[str, str]:
        """Return those of the user's columns that the table has."""
        return self._table.named(columns)

    @property
    def warnings(self) -> tuple[str, ...]:
        """What the user should know about the file."""
        waiting = f"{self._problem}; your answers are saved, and go into it as soon as possible"
        return tuple(filter(None, (self._problem and waiting, self._notice)))

    def save(self, entries: Mapping[int, Entry]) -> None:
        """Save new entries, all or none. Raises StoreError."""
        with self._lock:
            self._journal.append({self._listing.names[image]: entry for image, entry in entries.items()})
            self._apply(entries)
        if len(self._table) <= SMALL:
            self.write()
        else:
            self._wake.set()

    def create(self) -> None:
        """Write the table if it has no file yet. Without it, a filled batch could pass for earlier labels."""
        self._is_wanted = True
        self.write()

    def write(self) -> None:
        """Take over the user's changes, and write the answers into the table. A failure becomes a warning."""
        with self._writing:
            try:
                while not self._has_written():
                    pass
                self._problem = ""
            except OSError as e:
                self._problem = f"cannot write {self.file}: {e.strerror} (close it if a spreadsheet has it open)"
            except DataError as e:
                self._problem = f"the table was changed, and cannot be read: {e}"

    def _keep_writing(self) -> None:
        while not self._is_closed:
            self._wake.wait(RETRY_S)
            self._wake.clear()
            self.write()

    def _apply(self, entries: Mapping[int, Entry]) -> None:
        for image, entry in entries.items():
            self._history[image] = [*self._history.pop(image, [self.entry(image)]), entry]
            self._pending[image] = entry
            self._table.set(image, entry, self._others(image))

    def _is_behind(self) -> bool:
        """Whether the file lacks something. A table of the user stays as it is until the first answer."""
        lacks_groups = self._table.has_new_groups and not self._table.is_adopted
        return bool(self._pending) or (lacks_groups if self._stamp else self._is_wanted)

    def _has_written(self) -> bool:
        if (stamp := stamp_of(self.file)) != self._stamp:
            self._read_again(stamp)
        with self._lock:
            if not self._is_behind():
                return True
            text = self._table.text()
            written = dict(self._pending)
        if self._table.is_adopted and self._stamp:
            keep_copy(self.file)
        try:
            write_whole(self.file.resolve(), text.encoded(), self._replace)
        except _ChangedMeanwhile:
            return False
        with self._lock:
            self._table.is_adopted = False
            self._table.has_new_groups = False
            self._pending = {image: entry for image, entry in self._pending.items() if written.get(image) != entry}
            if not self._pending:
                self._journal.clear()
        return True

    def _replace(self, new: str, old: str | Path) -> None:
        """The table keeps its mode and owner, because a site may read it as another user."""
        with open(new, "rb+") as file:
            os.fsync(file.fileno())
        if stamp_of(self.file) != self._stamp:
            raise _ChangedMeanwhile
        if not exists(Path(old)):
            Path(old).touch()  # for the usual mode of new files
        shutil.copymode(old, new)
        with suppress(OSError, AttributeError):  # only root may, and Windows cannot
            os.chown(new, os.stat(old).st_uid, os.stat(old).st_gid)
        stamp = stamp_of(Path(new))
        os.replace(new, old)
        self._stamp = stamp

    def _read_again(self, stamp: Stamp) -> None:
        """A spreadsheet saves the table as it was when it was opened, so the latest answers are put back."""
        table = LabelTable.read(self.file, self._listing) if stamp else self._table
        if stamp and table.is_adopted and not self._table.is_adopted:
            raise DataError(f"{self.file} has lost its column selection", hint="put it back")
        with self._lock:
            lost = self._lost_in(table)
            self._pending = lost | self._pending
            gone = self._table.entries.keys() - table.entries.keys() - self._pending.keys()
            self._table = table
            self._stamp = stamp
            for image, entry in self._pending.items():
                table.set(image, entry, self._others(image))
        back = f"; it lacked your last {counted(len(lost), 'answer')}, which it has again" if lost else ""
        kept = f"{self.file.name} was changed by another program: the changes are kept{back}"
        if gone:
            kept += f"; {counted(len(gone), 'older answer')} went missing, so undo that change unless you meant it"
        self._notice = kept if stamp else f"{self.file.name} was removed, and is written again with the next answer"

    def _lost_in(self, table: LabelTable) -> dict[int, Entry]:
        """The latest answers, as far back as the table has an older state of each. Other differences are edits."""
        lost = {}
        for image, (*older, last) in reversed(self._history.items()):
            found = table.entries.get(image, Entry())
            if image in self._pending or (found == last and last in older):
                continue
            if found not in older:
                break
            lost[image] = last
        return dict(reversed(lost.items()))


def stamp_of(file: Path) -> Stamp:
    """Return what changes when a file is written; None if it is missing or empty."""
    try:
        status = file.stat()
    except FileNotFoundError:
        return None
    return (status.st_ino, status.st_size, status.st_mtime_ns) if status.st_size else None
