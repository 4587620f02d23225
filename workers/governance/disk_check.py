"""Finds out whether a site could write its ledger, and tells its coordinator if not. Never imports torch."""

import os
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from quorate.infra.disk.files import NO_WAIT
from quorate.infra.sites.status import report_disk
from quorate.schemas.disk_faults import DiskFault, fault_in
from quorate.schemas.errors import LedgerError, StoreError
from quorate.workers.execution.heartbeat import repeating
from quorate.workers.governance.ledger import BLOCK, FILE

EVERY_S = 2.0
"""Less than a run needs to miss a task, so it knows the cause by then."""

VALID_S, FAILED_START_S = 15.0, 600.0
"""How long a report lasts. The second outlasts the waits of Kubernetes between two starts."""


def disk_fault(private: Path) -> DiskFault | None:
    """Try a write like the ledger's next one, in a file that leaves no trace."""
    try:
        with tempfile.TemporaryFile(dir=private, prefix=".") as trial:
            trial.seek(_ledger_end(private))
            trial.write(os.urandom(BLOCK))  # a file system may compress anything else
    except PermissionError:
        return DiskFault.FORBIDDEN
    except OSError as e:
        return fault_in(e)
    return None


def _ledger_end(private: Path) -> int:
    """Raises OSError if it cannot be opened for writing."""
    with suppress(FileNotFoundError), os.fdopen(os.open(private / FILE, os.O_WRONLY | NO_WAIT), "ab") as ledger:
        return os.fstat(ledger.fileno()).st_size
    return 0


def report_unrecorded(site: str, error: LedgerError) -> None:
    """Say why an answer stays here. The trial misses a fault that shows only when the disk is waited for."""
    is_forbidden = isinstance(error.__cause__, PermissionError)
    with suppress(StoreError):
        report_disk(site, DiskFault.FORBIDDEN if is_forbidden else fault_in(error) or DiskFault.FAILING, VALID_S)


@contextmanager
def reporting_disk(site: str, private: Path) -> Iterator[None]:
    """Keep the coordinator informed while the block runs, and for a while after a fault has ended it."""
    is_clear = False  # an earlier start may have left a report

    def look() -> None:
        nonlocal is_clear
        fault = disk_fault(private)
        if fault or not is_clear:
            report_disk(site, fault, VALID_S)
        is_clear = fault is None

    try:
        with repeating(look, EVERY_S):
            yield
    except (StoreError, OSError) as e:
        if fault := fault_in(e) or disk_fault(private):
            with suppress(StoreError):
                report_disk(site, fault, FAILED_START_S)
        raise
