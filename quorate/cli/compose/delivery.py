"""Copies the result of every run to the host: once, with its page, and never in place of another."""

import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from itertools import count
from pathlib import Path

from quorate.infra.disk.file_locks import wait_for_lock
from quorate.infra.disk.file_status import exists, matching
from quorate.infra.disk.files import read_whole, write_whole
from quorate.infra.terminal.formatting import print_warning
from quorate.orchestrator.storage.commits import LARGEST
from quorate.orchestrator.storage.run_folder import FOLDER, REPORT, atomic_folder
from quorate.orchestrator.storage.run_listing import runs_with
from quorate.schemas.base import digest
from quorate.schemas.errors import QuorateError

PAGE = "report.html"


@contextmanager
def holding(folder: Path) -> Iterator[None]:
    """Wait for the lock on a folder, and hold it in the block."""
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        wait_for_lock(descriptor)
        yield
    finally:
        os.close(descriptor)


def saved_runs() -> dict[str, int]:
    """The runs that have a result, each with the time at which it was written, in nanoseconds."""
    found = {}
    for name in runs_with(REPORT, FOLDER):
        with suppress(FileNotFoundError):  # it was just deleted
            found[name] = (FOLDER / name / REPORT).stat().st_mtime_ns
    return found


@dataclass
class Copier:
    """record: a folder with a file for each result that was delivered, so that a deleted copy does not come back.

    A result is known by its report. A run that goes on after its end has a new result, which gets a folder of its own.
    """

    results: Path
    record: Path
    _seen: set[tuple[str, int]] = field(default_factory=set)

    def deliver_new(self) -> Iterator[tuple[str, str]]:
        """Deliver what is missing, and yield each run with its folder's name.

        One run does not hold the others back. If a later attempt may succeed, OSError is raised at the end.
        """
        failure = None
        for name, written in sorted(saved_runs().items() - self._seen, key=lambda run: run[1]):
            try:
                folder, is_new = self.deliver(name)
            except OSError as e:
                failure = e
                continue
            except QuorateError as e:
                print_warning(f"run {name} is not copied: {e}")
            else:
                yield from [(name, folder)] if is_new else ()
            self._seen.add((name, written))
        if failure:
            raise failure

    def deliver(self, run: str) -> tuple[str, bool]:
        """The name of the folder with the run's result, and whether it was copied now. Raises OSError, QuorateError."""
        with holding(self.record):
            report = _report_in(FOLDER / run)
            if report is None:
                raise QuorateError(f"{FOLDER / run / REPORT} cannot be read")
            entry = self.record / f"{run}.{digest(report)}"
            if exists(entry):
                return entry.read_text(encoding="utf-8"), False
            # A copy may lack its entry, for example after a crash between the two.
            earlier = next((copy for copy in matching(self.results, f"{run}*") if _report_in(copy) == report), None)
            copy = earlier or copy_with_page(FOLDER / run, self.results)
            write_whole(entry, copy.name.encode())
            return copy.name, earlier is None


def _report_in(folder: Path) -> bytes | None:
    with suppress(OSError):
        return read_whole(folder / REPORT, LARGEST)
    return None


def copy_with_page(run: Path, results: Path) -> Path:
    """Copy the folder of a run, and write its page there. Returns the copy, which never replaces an earlier one."""
    from quorate.orchestrator.storage.journal import read_journal  # noqa: PLC0415
    from quorate.reports.html.file import write_page  # noqa: PLC0415
    from quorate.reports.run_catalog import saved_timeline  # noqa: PLC0415

    names = (run.name if number == 1 else f"{run.name}-{number}" for number in count(1))
    target = next(results / name for name in names if not os.path.lexists(results / name))
    with atomic_folder(target) as part:
        shutil.copytree(run, part, dirs_exist_ok=True)
        try:
            write_page(saved_timeline(run), read_journal(run), part / PAGE, folder=run)
        except QuorateError as e:
            print_warning(f"run {run.name} has no page: {e}")
    return target
