"""Moves the objects of a stack from MinIO to SeaweedFS.

The copy grows in a folder of its own, and one rename puts it in place. Until then the stack keeps MinIO, so an
interrupted move changes nothing. MinIO's objects are never deleted.
"""

import os
import secrets
import shutil
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from quorate.infra.disk.file_status import exists
from quorate.infra.local.child_process import Child
from quorate.infra.local.local_servers import INSTALL, start_s3, weed
from quorate.infra.object_store.blobs import BlobStore
from quorate.schemas.errors import ConfigError

LARGEST = 5 * 2**30
"""The most bytes that S3 takes in one PUT. A larger object stops the move."""


def runs_on_minio(folder: Path) -> bool:
    """Whether the objects of this stack are in MinIO."""
    return exists(folder / "minio") and not exists(folder / "s3")


def move_to_seaweedfs(
    folder: Path, fds: Sequence[int], cancelled: Callable[[], bool], started: Callable[[Child], object] = lambda _: None
) -> int | None:
    """Copy the objects of a stopped stack, and check each copy. Returns their number, or None if it was cancelled.

    started: gets each server, so that the caller can record its process. Raises ConfigError, StoreError, BlobError.
    """
    if weed() is None:
        raise ConfigError("--move-store needs SeaweedFS (weed)", hint=INSTALL.format("it"))
    draft = folder / "moving"
    shutil.rmtree(draft, ignore_errors=True)  # of a move that was killed
    try:
        with _running(folder, fds, started) as source, _running(draft, fds, started) as target:
            count = _copy(source, target, cancelled)
        if count is not None:
            os.sync()  # the operator may delete the original next
            (draft / "s3").rename(folder / "s3")
    finally:
        shutil.rmtree(draft / "s3", ignore_errors=True)  # an error may point to the log beside it
    shutil.rmtree(draft)
    return count


def _copy(source: BlobStore, target: BlobStore, cancelled: Callable[[], bool]) -> int | None:
    keys = list(source.keys(""))
    for key in keys:
        if cancelled():
            return None
        copy = target.put(key, source.read(key, limit=LARGEST), if_absent=True)
        target.get(copy)  # checks its hash
    return len(keys)


@contextmanager
def _running(folder: Path, fds: Sequence[int], started: Callable[[Child], object]) -> Iterator[BlobStore]:
    """The store that has data in the folder, or a new SeaweedFS."""
    from quorate.infra.object_store.s3_blobs import S3Blobs  # noqa: PLC0415  other starts need no client

    s3 = start_s3(folder, fds=fds, public=True, access_key=secrets.token_hex(10))  # enough to write to MinIO
    try:
        started(s3.child)
        yield S3Blobs(s3.url, access_key=s3.access_key, secret_key=s3.secret_key, region="us-east-1")
    finally:
        s3.child.stop()
