"""The object store: immutable bytes under keys, and grants for processes without credentials.

`BlobStore` is for the orchestrator, which has credentials and may use any key. `get` and `put` are for workers, which
only have grants.
"""

import os
import threading
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Literal, Protocol
from urllib.parse import quote, unquote, urlsplit

from pydantic import SecretStr

from quorate.infra.disk.file_status import is_file, means_absent, other_spelling
from quorate.infra.disk.files import move_once, open_regular, os_errors, write_whole
from quorate.infra.object_store import presigned
from quorate.schemas.base import digest
from quorate.schemas.errors import (
    BlobCorrupt,
    BlobError,
    BlobExists,
    BlobMissing,
    GrantRefused,
    ListingIncomplete,
    NameClash,
)
from quorate.schemas.messages import BlobRef, Grant, Ref, UploadTarget

LOCAL_GRANT_S = 86_400.0
"""The shortest lifetime of a local grant in seconds. Deadlines in virtual time do not limit how long work takes."""


MIN_BYTES, MAX_BYTES = 256 * 1024, 32 * 1024 * 1024
"""The smallest upload that `KnownHashes` keeps, and the size of all together."""


class KnownHashes:
    """The latest large uploads of this process that it has not read back yet, by their SHA-256.

    This saves hashing an upload twice when the worker and the orchestrator are one process. The orchestrator still
    reads the stored file. If that equals the bytes that were hashed, it has their hash, and comparing is many times as
    fast as hashing.
    """

    def __init__(self) -> None:
        self._uploads: dict[str, bytes] = {}
        self._lock = threading.Lock()

    def add(self, sha256: str, data: bytes) -> None:
        """Keep bytes whose hash was just computed. The oldest ones make room."""
        if not MIN_BYTES <= len(data) <= MAX_BYTES:
            return
        with self._lock:
            self._uploads[sha256] = data
            while sum(map(len, self._uploads.values())) > MAX_BYTES:
                del self._uploads[next(iter(self._uploads))]

    def confirm(self, sha256: str, data: bytes) -> bool:
        """Whether these bytes are known to have this hash. The upload is then forgotten."""
        with self._lock:
            return self._uploads.pop(sha256, None) == data


_known = KnownHashes()


class BlobStore(Protocol):
    """Write-once objects. Keys are slash-separated names, relative to the store's root."""

    def put(self, key: str, data: bytes, *, if_absent: bool = False) -> BlobRef:
        """Store the bytes, all or nothing. Raises BlobExists if `if_absent` and the key is taken, else BlobError."""

    def get(self, ref: BlobRef) -> bytes:
        """The bytes, checked by size before and hash after reading. Raises BlobMissing, BlobCorrupt, BlobError."""

    def read(self, key: str, *, limit: int) -> bytes:
        """At most `limit` bytes under a key whose hash is unknown. Raises BlobMissing, BlobCorrupt."""

    def grant(self, key: str, method: Literal["GET", "PUT"], ttl_s: float) -> Grant:
        """Allow one method on one key for `ttl_s` seconds; a PUT only if the key is free."""

    def delete(self, *keys: str) -> None:
        """Delete the objects. A missing key is not an error."""

    def keys(self, prefix: str) -> Iterator[str]:
        """The keys with this prefix, sorted."""


def upload_target(store: BlobStore, key: str, ttl_s: float) -> UploadTarget:
    """Grants to write a key once, and to read back what an earlier attempt wrote there."""
    return UploadTarget(key=key, put=store.grant(key, "PUT", ttl_s), get=store.grant(key, "GET", ttl_s))


def readable(store: BlobStore, blob: BlobRef, ttl_s: float) -> Ref:
    """The blob with a grant to read it."""
    return Ref(blob=blob, grant=store.grant(blob.key, "GET", ttl_s))


def key_warning(store: BlobStore, task_s: float) -> str:
    """As `S3Blobs.key_warning`. Other stores have no keys."""
    return str(store.key_warning(task_s)) if hasattr(store, "key_warning") else ""


def as_seen_by_pool(store: BlobStore) -> BlobStore:
    """As `S3Blobs.as_seen_by_pool`. Other stores have one address."""
    return store.as_seen_by_pool() if hasattr(store, "as_seen_by_pool") else store


def verified(ref: BlobRef, data: bytes) -> bytes:
    """The bytes, if size and hash match the reference. Raises BlobCorrupt."""
    if len(data) != ref.size or not (_known.confirm(ref.sha256, data) or digest(data) == ref.sha256):
        raise BlobCorrupt(f"{ref.key}: {len(data)} bytes do not match the promised {ref.size} bytes and hash")
    return data


def get(ref: Ref, progress: presigned.Progress | None = None) -> bytes:
    """Read a blob by its grant. Raises GrantRefused, BlobMissing, BlobCorrupt, BlobError.

    progress: called with the number of bytes received so far, only over HTTP.
    """
    if ref.grant is None:
        raise GrantRefused(f"{ref.blob.key}: no grant to read it")
    return verified(ref.blob, fetch(ref.grant, limit=ref.blob.size, progress=progress))


def fetch(grant: Grant, *, limit: int, progress: presigned.Progress | None = None) -> bytes:
    """The bytes behind a GET grant. Raises BlobCorrupt if there are more than `limit`."""
    url = urlsplit(grant.url.get_secret_value())
    if url.scheme == "file":
        return _read_file(unquote(url.path), limit)
    return presigned.get(grant, limit, progress)


def put(
    target: UploadTarget, data: bytes, progress: presigned.Progress | None = None, patience_s: float = 0.0
) -> BlobRef:
    """Write a blob by its grant. Raises BlobExists, GrantRefused, BlobError.

    progress: called with the number of bytes sent so far, only over HTTP. patience_s: as in `presigned.put`.
    """
    url, sha256 = urlsplit(target.put.url.get_secret_value()), digest(data)
    if url.scheme == "file":
        _write_file(unquote(url.path), data, if_absent=True)
        _known.add(sha256, data)
    else:
        presigned.put(target.put, data, progress, patience_s)
    return BlobRef(key=target.key, sha256=sha256, size=len(data))


class FileBlobs:
    """A folder as an object store. A write moves a finished file into place, so there are no partial objects."""

    def __init__(self, root: Path) -> None:
        self.root = Path(os.path.normpath(root.absolute()))
        self._inside, self._url = os.path.join(self.root, ""), self.root.as_uri().rstrip("/")

    def put(self, key: str, data: bytes, *, if_absent: bool = False) -> BlobRef:
        """As BlobStore."""
        _write_file(self._path(key), data, if_absent=if_absent)
        return BlobRef(key=key, sha256=digest(data), size=len(data))

    def get(self, ref: BlobRef) -> bytes:
        """As BlobStore."""
        return verified(ref, _read_file(self._path(ref.key), ref.size))

    def read(self, key: str, *, limit: int) -> bytes:
        """As BlobStore."""
        return _read_file(self._path(key), limit)

    def grant(self, key: str, method: Literal["GET", "PUT"], ttl_s: float) -> Grant:
        """A `file:` URL. It lasts at least a day, because virtual seconds are not wall seconds."""
        expires = time.time() + max(ttl_s, LOCAL_GRANT_S)
        inside = self._path(key)[len(self._inside) :].replace(os.sep, "/")
        return Grant(url=SecretStr(f"{self._url}/{quote(inside)}"), method=method, expires=expires)

    def delete(self, *keys: str) -> None:
        """As BlobStore."""
        for key in keys:
            with os_errors(BlobError, key), suppress(FileNotFoundError):
                os.unlink(self._path(key))

    def keys(self, prefix: str) -> Iterator[str]:
        """As BlobStore. If a folder cannot be read, it raises ListingIncomplete after the other keys."""
        folder = Path(self._path(prefix.rpartition("/")[0])) if "/" in prefix else self.root
        self._refuse_other_spelling(folder)
        errors: list[OSError] = []
        names = (path.relative_to(self.root).as_posix() for path in _files_below(folder, errors))
        yield from sorted(n for n in names if n.startswith(prefix) and not Path(n).name.startswith("."))
        for error in errors:
            if not means_absent(error):
                raise ListingIncomplete(f"cannot read {error.filename}: {error.strerror}", hint="check its permissions")

    def _refuse_other_spelling(self, folder: Path) -> None:
        """Run `First` would get the objects of `first` under keys that no commit names, and would delete them."""
        place = self.root
        for name in folder.relative_to(self.root).parts:
            place /= name
            if other := other_spelling(place):
                message = f"{place.parent} has {other}, and this file system cannot tell that from {name}"
                raise NameClash(message, hint=f"write {other}, or choose another name")

    def _path(self, key: str) -> str:
        """The file of a key. Not a Path: making one takes longer than opening the file."""
        path = os.path.normpath(os.path.join(self._inside, key))
        if not path.startswith(self._inside) or not key.isprintable():
            raise BlobError(f"key {key[:80]!r} is not a valid name")
        return path


def _read_file(path: str, limit: int) -> bytes:
    name = os.path.basename(path)
    try:
        with open_regular(path, buffering=0) as f:
            if os.fstat(f.fileno()).st_size > limit:
                raise BlobCorrupt(f"{name}: larger than {limit} bytes")
            return f.read()
    except FileNotFoundError:
        raise BlobMissing(f"{name}: not in the store") from None
    except OSError as e:
        raise BlobError(f"{name}: {e.strerror}") from e


def _write_file(path: str, data: bytes, *, if_absent: bool) -> None:
    # No fsync: a killed process loses nothing, and the hash shows damage after a power cut.
    move = move_once if if_absent else os.replace
    try:
        try:
            write_whole(path, data, move)
        except FileNotFoundError:
            os.makedirs(os.path.dirname(path), exist_ok=True)
            write_whole(path, data, move)
    except FileExistsError:
        raise BlobExists(f"{os.path.basename(path)}: written already") from None
    except OSError as e:
        raise BlobError(f"{os.path.basename(path)}: {e.strerror}") from e


def _files_below(folder: Path, errors: list[OSError]) -> Iterator[Path]:
    """The regular files that can be reached. errors: gets one for each folder or file that cannot."""
    for parent, _, names in os.walk(folder, onerror=errors.append):
        for name in names:
            try:
                if is_file(path := Path(parent, name)):
                    yield path
            except OSError as e:  # a folder may be listed, but not entered
                errors.append(e)
