"""Erases deleted runs from the files of the servers that `quorate up` runs in this folder.

Each server keeps what was deleted for a while: SeaweedFS in its volumes, MinIO in a trash folder, Valkey in its log of
commands. A backup of the folder would copy that.
"""

import os
import shutil
from dataclasses import dataclass
from pathlib import Path

from quorate.infra.disk.disk_space import room_if_full
from quorate.infra.disk.file_status import exists, matching
from quorate.infra.local.weed_volumes import BUCKET, RunningWeed, erase_deleted
from quorate.infra.settings import Settings
from quorate.infra.site_access import UP_FOLDER, read_environment
from quorate.schemas.advice import Command, advise
from quorate.schemas.errors import StoreError


@dataclass(frozen=True)
class OwnServers:
    """The running servers. redis_url: of their Valkey; empty if the settings name another state store."""

    folder: Path
    redis_url: str = ""

    @classmethod
    def of(cls, settings: Settings, folder: Path = UP_FOLDER) -> "OwnServers | None":
        """The servers of this folder, if the settings name its object store."""
        own = read_environment(folder / "env") if os.access(folder / "env", os.R_OK) else {}
        if own.get("QUORATE_BLOBS") != settings.blobs:
            return None
        return cls(folder, settings.state_url if own.get("QUORATE_STATE") == settings.state else "")

    def reminder(self, run: str) -> Path:
        """The file that exists from the start of a deletion until the run is erased."""
        return self.folder / f"{run}.erasing"

    def moved_objects(self, prefix: str) -> Path | None:
        """Where `--move-store` has left the originals of the objects with this prefix; None without a move."""
        return self.folder / "minio" / BUCKET / prefix if exists(self.folder / "s3") else None

    def erase(self, *, has_writers: bool, now: float) -> None:
        """Erase all that has been deleted. The arguments are those of `erase_deleted`. Raises StoreError, OSError."""
        is_seaweedfs, minio = exists(self.folder / "s3"), self.folder / "minio/.minio.sys"
        for name in ("tmp", "multipart") if is_seaweedfs else ("tmp/.trash",):  # a running MinIO needs the others
            _empty(minio / name)
        _empty(minio / "tmp-old")
        _empty(self.folder / "moving")  # of a move that was killed
        if room_if_full(self.folder) is not None:
            raise StoreError("the disk is full")
        if self.redis_url:
            from quorate.infra.state_store.redis_state import rewrite_log  # noqa: PLC0415

            rewrite_log(self.redis_url)
        if is_seaweedfs:
            erase_deleted(self.folder / "s3", self._weed(), has_writers=has_writers, now=now)

    def _weed(self) -> RunningWeed:
        from quorate.infra.local.local_servers import WEED_FILE  # noqa: PLC0415 (`quorate runs` starts no server)

        file = self.folder / WEED_FILE
        if not exists(file):
            raise StoreError(
                advise("the `{}` that runs has no record of its store, and must be started again", Command("up"))
            )
        return RunningWeed.model_validate_json(file.read_bytes())


def has_own_store() -> bool:
    """Whether `quorate up` has kept objects in this folder."""
    return any(os.path.exists(UP_FOLDER / name) for name in ("s3", "minio"))


def _empty(folder: Path) -> None:
    """Delete what a folder holds now. MinIO may be doing the same."""
    for path in matching(folder, "*"):
        shutil.rmtree(path, ignore_errors=True)
        path.unlink(missing_ok=True)  # a file; or it raises, because the folder has stayed
