"""A container that writes the host's files starts as root, only to become the user who owns the clone."""

import os
import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from quorate.infra.memory import system_text

CONTAINER_USER = 10001
"""The user and the group of all other containers."""


def become_owner(example: Path, *folders: Path) -> None:
    """Give up root for the owner of `example`. Docker makes new folders for root, so empty ones are handed over."""
    owner = example.stat()
    for folder in folders:
        if folder.stat().st_uid == 0 and not any(folder.iterdir()):
            os.chown(folder, owner.st_uid, owner.st_gid)
    os.setgroups([])
    os.setgid(owner.st_gid)
    os.setuid(owner.st_uid)


@contextmanager
def as_container_user() -> Iterator[None]:
    """In the block, root has only the rights of a worker or a site."""
    os.setgroups([])
    os.setresgid(CONTAINER_USER, CONTAINER_USER, 0)
    os.setresuid(CONTAINER_USER, CONTAINER_USER, 0)
    try:
        yield
    finally:
        os.setresuid(0, 0, 0)
        os.setresgid(0, 0, 0)


def command_to_allow(user: int, host_folder: str, process: Path = Path("/proc/self")) -> str:
    """The host's command that lets a user of this container read a folder."""
    folder, context = shlex.quote(host_folder), system_text(process / "attr/current")
    label = f" && chcon -R -t container_file_t {folder}" if ":container_t:" in context else ""
    return f"setfacl -R -m u:{_id_on_host(user, system_text(process / 'uid_map'))}:rX {folder}{label}"


def _id_on_host(user: int, uid_map: str) -> int:
    """Rootless Docker maps the users of a container to other ids."""
    ranges = (map(int, line.split()) for line in uid_map.splitlines())
    return next((outer + user - inner for inner, outer, count in ranges if inner <= user < inner + count), user)
