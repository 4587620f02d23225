"""Private state: the tensors that one client keeps from task to task, and that are never aggregated.

In a simulation they are blobs of the run, read and written by grant. At a site they are files there, named by their
hash, and only that id leaves the site. Each file holds random bytes, so that its id confirms no guess of the tensors.
"""

import contextlib
import os
import re
import secrets
import time
from dataclasses import dataclass
from pathlib import Path

from quorate.compute.tensors import Tensors, pack, unpack
from quorate.infra.disk.file_status import exists, is_dir, is_file
from quorate.infra.disk.files import open_regular, store_errors, write_whole
from quorate.infra.object_store import blobs
from quorate.schemas.base import digest
from quorate.schemas.errors import BlobMissing, StoreError
from quorate.schemas.messages import OWN, BlobRef, ClientSlot, Ref
from quorate.workers.execution.blob_client import BlobClient

DAY_S = 86_400.0
KEPT_VERSIONS = 8
"""Files kept per client. There are several, because only the orchestrator knows which update it last accepted."""


@dataclass(frozen=True)
class PrivateBlobs:
    """The private state of simulated clients, as blobs of the run."""

    blobs: BlobClient

    def read(self, run: str, slot: ClientSlot) -> Tensors:
        """The client's private state as of its last accepted update; empty at first. Raises BlobError, CodecError."""
        return unpack(self.blobs.get(slot.private)) if slot.private else {}

    def write(self, run: str, slot: ClientSlot, tensors: Tensors) -> BlobRef | None:
        """Keep the client's next private state; None if it is empty. Raises BlobError."""
        return self.blobs.upload(slot.outputs["private"], pack(tensors))[0] if tensors else None


@dataclass(frozen=True)
class PrivateFiles:
    """The private state of a site's own clients, as files under `<root>/<run>/<client>/`.

    keep_days: when a run begins, the state of runs unused for this many days is deleted; None keeps it forever.
    A site cannot know which runs have ended, because it has no credentials for their store.
    """

    root: Path
    keep_days: int | None = None

    def read(self, run: str, slot: ClientSlot) -> Tensors:
        """See PrivateBlobs. Raises BlobMissing, BlobCorrupt, StoreError."""
        if slot.private is None:
            return {}
        ref = slot.private.blob
        path = self._path(run, slot.client, ref.sha256)
        try:
            os.utime(path)
            with open_regular(path) as file:
                data = file.read()
            return unpack(blobs.verified(ref.model_copy(update={"size": len(data)}), data))
        except FileNotFoundError:
            raise BlobMissing(f"private state {ref.sha256[:12]} is missing") from None
        except OSError as e:
            raise StoreError(f"cannot read private state: {e.strerror}") from None

    def write(self, run: str, slot: ClientSlot, tensors: Tensors) -> BlobRef | None:
        """See PrivateBlobs. The key is an opaque id, and the size stays here. Raises StoreError."""
        if not tensors:
            return None
        data = pack(tensors, {"salt": secrets.token_hex(16)})
        sha256 = digest(data)
        path = self._path(run, slot.client, sha256)
        with store_errors("cannot write private state"):
            if self.keep_days is not None and not exists(self.root / run):
                _delete_unused_runs(self.root, before=time.time() - self.keep_days * DAY_S)
            path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
            write_whole(path, data)
            _delete_old_versions(path.parent)
        return BlobRef(key=f"{OWN}{sha256}", sha256=sha256, size=0)

    def find(self, run: str, client: str, sha256: str) -> Tensors:
        """The private state with this id; empty if it is not here. Raises BlobCorrupt, StoreError."""
        path = self._path(run, client, sha256)
        if not is_file(path):
            return {}
        blob = BlobRef(key=f"{OWN}{sha256}", sha256=sha256, size=0)
        return self.read(run, ClientSlot(client=client, private=Ref(blob=blob)))

    def _path(self, run: str, client: str, sha256: str) -> Path:
        return self.root / run / client / f"{sha256}.safetensors"


PrivateStore = PrivateBlobs | PrivateFiles


def _delete_unused_runs(root: Path, before: float) -> None:
    """Delete the private state of runs that was last used before that time, and nothing else."""
    for run in [p for p in root.glob("[!.]*") if is_dir(p)]:  # hidden folders hold the site's records
        files = [p for p in run.glob("*/*.safetensors") if re.fullmatch("[0-9a-f]{64}", p.stem)]
        if files and max(p.stat().st_mtime for p in files) < before:
            for path in files:
                path.unlink(missing_ok=True)
            for folder in [*{p.parent for p in files}, run]:
                with contextlib.suppress(OSError):  # the folder also holds other files, which stay
                    folder.rmdir()


def _delete_old_versions(folder: Path) -> None:
    files = sorted(folder.glob("*.safetensors"), key=lambda p: p.stat().st_mtime_ns, reverse=True)
    for path in files[KEPT_VERSIONS:]:
        path.unlink(missing_ok=True)
