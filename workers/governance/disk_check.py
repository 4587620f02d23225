"""Finds out whether a site could write its ledger. Imports neither torch nor redis."""

import os
import tempfile
from contextlib import suppress
from pathlib import Path

from quorate.infra.disk.files import NO_WAIT
from quorate.schemas.disk_faults import DiskFault, fault_in
from quorate.workers.governance.ledger import BLOCK, FILE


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
