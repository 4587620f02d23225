"""A container that writes the host's files starts as root, only to become the user who owns the clone."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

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
