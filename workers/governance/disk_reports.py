"""Tells the coordinator that a site cannot write its ledger. Never imports torch."""

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from quorate.infra.sites.status import report_disk
from quorate.schemas.disk_faults import DiskFault, fault_in
from quorate.schemas.errors import LedgerError, StoreError
from quorate.workers.execution.heartbeat import repeating
from quorate.workers.governance.disk_check import disk_fault

EVERY_S = 2.0
"""Less than a run needs to miss a task, so it knows the cause by then."""

VALID_S, FAILED_START_S = 15.0, 600.0
"""How long a report lasts. The second outlasts the waits of Kubernetes between two starts."""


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
