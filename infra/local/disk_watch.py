"""Watches the disk of `quorate up`: says when it is full, and starts SeaweedFS again when it has room.

After one write has failed, the index of SeaweedFS refuses all later writes to the same file until it is opened again.
"""

import threading
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlsplit

from quorate.infra.disk.disk_space import LEAST_SHARE, room_if_full
from quorate.infra.disk.file_status import exists
from quorate.infra.local.local_servers import S3, start_s3
from quorate.infra.network.server_readiness import Notify
from quorate.schemas.errors import StoreError

STEADY_CHECKS = 10
"""Checks in a row that must find room, so that a disk at the limit does not restart the store all the time."""


@dataclass
class DiskWatch:
    """folder: of the servers. fds: the files that the store inherits. stopped: ends any waiting."""

    folder: Path
    store: S3
    fds: Sequence[int]
    notify: Notify
    stopped: threading.Event
    _checks_left: int = 0

    def check(self) -> bool:
        """Look at the disk once. Returns whether it has just got room again.

        Raises StoreError or OSError if the store does not start although there is room.
        """
        if self._is_full():
            if not self._checks_left:
                advice = f"Sites and runs wait, and go on when more than {100 * LEAST_SHARE:g} % of it is free."
                self._say(f"warning: the disk of {self.folder} is full. {advice}")
            self._checks_left = STEADY_CHECKS
        elif self._checks_left:
            self._checks_left -= 1
            if not self._checks_left:
                self._say("the disk has room again")
                self._restart_seaweedfs()
                return True
        return False

    def _restart_seaweedfs(self) -> None:
        while exists(self.folder / "s3") and not self.stopped.is_set():
            try:
                return self._restart()
            except StoreError, OSError:
                if not self._is_full():
                    raise
                self.stopped.wait(1.0)
        return None

    def _restart(self) -> None:
        """The store keeps its address and keys, and its `Child` gets the new process."""
        store, port = self.store, urlsplit(self.store.url).port
        store.child.stop()
        new = start_s3(
            self.folder, fds=self.fds, port=port, secret=store.secret_key, access_key=store.access_key, notify=self._say
        )
        vars(store.child).update(vars(new.child))

    def _is_full(self) -> bool:
        return room_if_full(self.folder) is not None

    def _say(self, line: str) -> None:
        with suppress(OSError):  # the output may go to that disk
            self.notify(line)
