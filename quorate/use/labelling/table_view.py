"""Keeps the table a view of the log, and takes what people change in it into the log.

A small table is replaced at once after an answer, and a large one by another thread. If the table cannot be written,
as while Excel has it open on Windows, it catches up later.
"""

import os
import shutil
import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path

from quorate.discovery.options import Question
from quorate.infra.disk.file_status import exists
from quorate.infra.disk.files import write_whole
from quorate.infra.disk.user_files import keep_copy
from quorate.infra.terminal.formatting import listed
from quorate.schemas.errors import DataError, StoreError
from quorate.use.labelling.edits import Edits
from quorate.use.labelling.labels import Labels
from quorate.use.labelling.table import LabelTable, Line

SMALL = 1000
"""A table with up to so many rows is written in a few milliseconds."""

POLL_S = 1.0

SETTLE_S = 5.0
"""A table that lacks rows may still be being saved. It is left alone until it has not changed for so long."""

Stamp = tuple[int, int, int] | None


class _ChangedMeanwhile(Exception):
    """Somebody has saved the table since it was read."""


class TableView:
    """The table of some labels. All threads may call it, but not within `Labels.updating`."""

    table: LabelTable

    def __init__(self, file: Path, labels: Labels) -> None:
        self.file = file
        self._labels = labels
        self._places: dict[int, int] = {}
        self._stamp: Stamp = None
        self._seen: tuple[Stamp, float] = (None, 0)
        self._revision: str | None = None
        self._open_rows = 0
        self._needs_copy = False
        self._problem = ""
        self._notices: Sequence[str] = ()
        self._damage = ""
        self._writing = threading.Lock()
        self._wake = threading.Event()
        self._is_closed = False
        self._writer = threading.Thread(target=self._keep_writing, daemon=True)

    @property
    def warnings(self) -> tuple[str, ...]:
        """What the user should know about the file."""
        waiting = f"{self._problem}; your answers are saved, and go into it as soon as possible"
        return tuple(filter(None, (self._problem and waiting, self._damage, *self._notices)))

    def read(self) -> bool:
        """Take in the file, and return whether there is one. Raises DataError, StoreError."""
        try:
            self._take_whole()
        except DataError as e:
            if isinstance(e, Question) or not self._labels.history.has_answers:
                raise
            again = f"or move the table away, and it is written again from {self._labels.log.path.name}"
            raise DataError(e.message, hint=(e.hint or "mend it") + "; " + again) from None
        has_file = bool(self._stamp and self._stamp[1])
        self._note_damage(has_file=has_file)
        return has_file

    def begin_with(self, table: LabelTable) -> None:
        """Take in a table that has no file yet."""
        with self._labels.updating():
            if self._labels.history.has_answers:
                self.table = table
                self._note_removal()
            else:
                self._take(table, Edits(self._labels, table))

    def values(self, role: str) -> dict[int, str]:
        """Return the filled cells of a column, by image."""
        if role not in self.table.columns:
            return {}
        with self._labels.updating():
            rows = {image: self._labels.history.rows[key] for key, image in self._labels.images.items()}
        shown = {image: line.row for image, _, line in self._image_lines()}
        return {image: own for image, row in (rows | shown).items() if (own := dict(row.others).get(role))}

    def fill_groups(self, cells: Sequence[str]) -> None:
        """Give each row without a group that of its image. The table gets the column if there are any."""
        if any(cells):
            self.table.fill_groups({place: cells[image] for image, place, _ in self._image_lines()})

    def start(self) -> None:
        """Write the table, and start the thread that keeps it up to date."""
        self.write()
        self._writer.start()

    def close(self) -> None:
        """Write what is left. Raises StoreError if that fails; the next session then writes it."""
        self._is_closed = True
        self._wake.set()
        self._writer.join()
        self.write()
        if self._problem and self._is_behind():
            raise StoreError(self._problem, hint="no answer is lost: mend that, and repeat the command")

    def update(self) -> None:
        """Show new answers in the table, without making the user wait."""
        if max(len(self.table.lines), len(self._labels.history.rows)) <= SMALL:
            self.write()
        else:
            self._wake.set()

    def write(self) -> None:
        """Take in the user's changes, and write the table if it is behind. A failure becomes a warning."""
        with self._writing:
            try:
                self._problem = "" if self._has_written() else f"another program has not finished saving {self.file}"
            except OSError as e:
                self._problem = f"cannot write {self.file}: {e.strerror} (close it if a spreadsheet has it open)"
            except DataError as e:
                self._problem = f"the table was changed, and cannot be read: {e}"
            except StoreError as e:
                self._problem = e.message

    def _keep_writing(self) -> None:
        while not self._is_closed:
            self._wake.wait(POLL_S)
            self._wake.clear()
            self.write()

    def _image_lines(self) -> Iterator[tuple[int, int, Line]]:
        """The image, the place and the line of the open rows that name an image, and then of the rows that have one."""
        with self._labels.updating():
            table = self.table
            own = [(image, self._places[key]) for key, image in self._labels.images.items() if key in self._places]
        named = ((self._labels.cells.image(path), place) for path, place in table.open_places().items())
        return ((image, place, table.lines[place]) for image, place in (*named, *own) if image is not None)

    def _is_behind(self) -> bool:
        """A table of the user stays as it is until the first answer."""
        return self._labels.history.has_answers and self._revision != self._labels.history.revision

    def _has_written(self) -> bool:
        while True:
            if self._is_closed:
                self._take_whole()
            elif not self._has_taken(is_last_try=False):
                return False
            with suppress(_ChangedMeanwhile):
                self._write_if_behind()
                return True

    def _take_whole(self) -> None:
        while not self._has_taken(is_last_try=True):
            time.sleep(POLL_S)

    def _has_taken(self, *, is_last_try: bool) -> bool:
        """Take in the file if it has changed, unless it may not be whole. is_last_try: wait only on strong signs."""
        if (stamp := _stamp_of(self.file)) == self._stamp:
            return True
        is_fresh = self._is_fresh(stamp)
        if not (stamp and stamp[1]):
            if is_fresh and (stamp or not is_last_try):
                return False
            self._note_removal()
        elif not self._has_read(is_fresh=is_fresh, is_last_try=is_last_try):
            return False
        self._stamp = stamp
        self._revision = None
        return True

    def _has_read(self, *, is_fresh: bool, is_last_try: bool) -> bool:
        table = LabelTable.read(self.file, self._labels.listing)
        with self._labels.updating():
            edits = Edits(self._labels, table, max(self._places, key=self._places.__getitem__, default=None))
            if edits.rows and _stamp_of(self.file) != self._seen[0]:  # a colleague may have taken a later save
                return False
            is_short = edits.missing or table.unfinished is not None or len(table.open_places()) < self._open_rows
            if (is_fresh and edits.is_partial) if is_last_try else (edits.torn is not None or (is_fresh and is_short)):
                return False
            self._take(table, edits)
        self._needs_copy = table.is_adopted or edits.torn is not None
        return True

    def _is_fresh(self, stamp: Stamp) -> bool:
        """The clock of a file server may be ahead, so the time since this process saw the change counts too."""
        if stamp != self._seen[0]:
            self._seen = stamp, time.monotonic()
        age_s = time.time() - stamp[2] / 1e9 if stamp else 0
        return max(age_s, time.monotonic() - self._seen[1]) < SETTLE_S

    def _take(self, table: LabelTable, edits: Edits) -> None:
        numbers = self._labels.history.numbers
        is_of_a_colleague = numbers.get(edits.revision, -1) > numbers.get(self._revision or "", len(numbers))
        if event := edits.event():
            self._labels.append(event)
        if edits.torn is not None:
            table.remove(edits.torn)
        self.table = table
        self._places = edits.places
        self._open_rows = len(table.open_places())
        if event or edits.is_partial or not is_of_a_colleague:
            self._notices = list(edits.notices()) or self._notices

    def _note_damage(self, *, has_file: bool) -> None:
        """A table that was taken in has given the log the answers of its damaged lines."""
        log = self._labels.log
        with self._labels.updating():
            if lines := [f"line {number}" for number in log.damaged.values()]:
                result = f"so it keeps only those of their answers that {self.file.name} has"
                cure = "if some are missing, put an earlier copy of the table back"
                self._damage = f"{log.path} has damaged lines: {listed(lines)}, {result} ({cure})"
            if has_file:
                log.note_mended()

    def _note_removal(self) -> None:
        self._needs_copy = False
        if self._labels.history.has_answers:
            log = self._labels.log.path
            self._notices = [f"{self.file.name} was missing, and is written again (to begin anew, delete {log} too)"]

    def _write_if_behind(self) -> None:
        with self._labels.updating():
            if not self._is_behind():
                return
            rows = self._labels.history.rows.copy()
            revision = self._labels.history.revision
        text = self.table.showing(rows, self._places, revision)
        is_as_read = self._revision is None and self._stamp and self._stamp[1] and text == self.table.as_read
        if not is_as_read:
            if self._needs_copy:
                keep_copy(self.file)
            write_whole(self.file.resolve(), text.encoded(), self._replace)
        self._needs_copy = False
        self._revision = revision

    def _replace(self, new: str, old: str | Path) -> None:
        """The table keeps its mode and owner, because a site may read it as another user."""
        with open(new, "rb+") as file:
            os.fsync(file.fileno())
        with self._labels.updating():
            if _stamp_of(self.file) != self._stamp:
                raise _ChangedMeanwhile
            model = old if exists(Path(old)) else self._labels.log.path
            shutil.copymode(model, new)
            with suppress(OSError, AttributeError):  # only root may, and Windows cannot
                os.chown(new, os.stat(model).st_uid, os.stat(model).st_gid)
            stamp = _stamp_of(Path(new))
            os.replace(new, old)
        self._stamp = stamp
        self._seen = stamp, 0


def _stamp_of(file: Path) -> Stamp:
    """What changes when a file is written: its inode, size and time; None if it is missing."""
    try:
        status = file.stat()
    except FileNotFoundError:
        return None
    return status.st_ino, status.st_size, status.st_mtime_ns
