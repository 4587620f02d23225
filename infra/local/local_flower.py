"""Starts Celery Flower and the live page on loopback, read-only and with a password."""

import errno
import os
import re
import secrets
import sys
import warnings
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

import urllib3

from quorate.infra import flower_settings
from quorate.infra.local.child_process import Child, start, wait_for
from quorate.schemas.advice import Command
from quorate.schemas.errors import SettingsError, StoreError

USER, PORT = "ops", 5555
DATABASE = "flower"
OPTIONS = (
    "--address=127.0.0.1", "--read_only=True", "--persistent=True", "--state_save_interval=10000",
    "--purge_offline_workers=600", "--max_tasks=20000", "--logging=info", "--log_to_stderr=True",
    f"--conf={os.devnull}",  # a flowerconfig.py in the current folder could remove the password
)  # fmt: skip


def checked_port() -> int:
    """Check the user's FLOWER_* variables, and return the port to try. Raises SettingsError."""
    given = flower_settings.variables()
    flower_settings.check(given)
    if given.get("unix_socket"):
        hint = "unset FLOWER_UNIX_SOCKET, or start a second one with " + Command("flower").quoted
        raise SettingsError(Command("up").quoted + " serves Celery Flower only on a port", hint=hint)
    return int(given.get("port", PORT))


class Flower:
    """One Flower with its log and database in a folder. env: the settings of the loop. fds: files it inherits."""

    def __init__(
        self, folder: Path, env: Mapping[str, str], fds: Sequence[int] = (), port: int = PORT, password: str = ""
    ) -> None:
        self.folder, self.env, self.fds = folder, env, fds
        self.password = password or secrets.token_urlsafe(12)
        self.child = self._start(port)

    @property
    def url(self) -> str:
        """The address that it logs once it holds the port, with its prefix and no slash at the end; empty before."""
        found = re.search(rb"Visit me at (\S+)\n", self.child.log.read_bytes())
        return found[1].decode().rstrip("/") if found else ""

    def wait(self, within_s: float, cancelled: Callable[[], bool] = lambda: False) -> None:
        """Wait until it answers. If another program has taken its port, start it on a free one. Raises StoreError."""

        def ready() -> bool:
            return cancelled() or (bool(self.url) and self._answers("healthcheck"))

        try:
            wait_for(ready, self.child, within_s)
        except StoreError:
            if f"[Errno {errno.EADDRINUSE}]".encode() not in self.child.log.read_bytes():
                raise
            self.child.process = self._start(0).process
            wait_for(ready, self.child, within_s)

    def refresh(self) -> None:
        """Let it inspect the workers again, if it answers."""
        self._answers("workers?json=1&refresh=1")

    def _answers(self, path: str) -> bool:
        """With TLS, its certificate is for a public name. We reach our own child on loopback, and do not verify it."""
        login = urllib3.make_headers(basic_auth=f"{USER}:{self.password}")
        quiet = warnings.catch_warnings(action="ignore", category=urllib3.exceptions.InsecureRequestWarning)
        try:
            with quiet, urllib3.PoolManager(cert_reqs="CERT_NONE", timeout=2.0, retries=False) as pool:
                return pool.request("GET", f"{self.url}/{path}", headers=login).status == 200
        except urllib3.exceptions.HTTPError:
            return False

    def _start(self, port: int) -> Child:
        (self.folder / "flower.log").unlink(missing_ok=True)  # an old address must not count
        command = [sys.executable, "-m", "quorate", "flower", *OPTIONS]
        command += [f"--db={self.folder / DATABASE}"]
        own = {
            "FLOWER_BASIC_AUTH": f"{USER}:{self.password}",  # not on the command line, which everyone can read
            "FLOWER_PORT": str(port),
        }
        return start("flower", command, self.folder, env={**self.env, **own}, fds=self.fds)
