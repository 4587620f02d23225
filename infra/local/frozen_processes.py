"""Tells whether a process of this machine is frozen, as after Ctrl-Z or SIGSTOP. It then keeps its locks."""

from contextlib import suppress

import psutil


def is_frozen(pid: int) -> bool:
    """False also if there is no such process."""
    with suppress(psutil.Error):
        return psutil.Process(pid).status() == psutil.STATUS_STOPPED
    return False
