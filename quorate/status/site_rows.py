"""The table of sites."""

import time
from collections.abc import Sequence

from quorate.infra.sites.status import SiteStatus
from quorate.infra.terminal.formatting import ago

HEAD = ("site", "state", "last seen", "version", "device", "waiting tasks", "keys")


def cells(status: SiteStatus) -> list[str]:
    """The texts of a site below HEAD."""
    seen = ago(None if status.silent_s is None else time.time() - status.silent_s)
    waiting = "-" if status.waiting is None else str(status.waiting)
    return [status.name, status.state, seen, status.version or "-", status.device or "-", waiting, str(status.keys)]


def with_work(row: Sequence[str], work: str) -> list[str]:
    """The row with what the site does, after its state."""
    return [*row[:2], work, *row[2:]]
