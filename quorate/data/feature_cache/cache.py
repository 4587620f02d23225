"""The features of one backbone on disk."""

import io
from collections.abc import Callable, Iterable, Iterator, Mapping
from concurrent.futures import Executor
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import TypeVar

import structlog

from quorate.data.feature_cache.claims import CLAIMS, EncodingClaims
from quorate.data.feature_cache.sqlite_store import Read, SqliteStore
from quorate.pixels import image_files, jpeg_reduction
from quorate.pixels.decoding import is_plain, open_image
from quorate.pixels.no_data import depends_on_no_data
from quorate.schemas.base import digest
from quorate.schemas.errors import DataError, StoreError
from quorate.schemas.migrations import features as stored_features

T = TypeVar("T")

IMAGE = "image:shown:"
"""Prefix of the keys of images."""

log = structlog.get_logger()


def image_key(content: bytes, min_side: int = 0) -> str:
    """The key of an image's feature: the content of the file, and its scale if `decode` reduces it with `min_side`.

    The key also says if a "no data" value changes the pixels, because a cache may hold a feature that ignores it.
    """
    if depends_on_no_data(content):
        return f"{IMAGE}{digest(content)}:no-data"
    factor = jpeg_reduction.factor(content, min_side)
    return f"{IMAGE}{digest(content)}" + (f":1/{factor}" if factor > 1 else "")


def _has_stored_pixels(path: Path, content_digest: str) -> bool:
    """Whether a feature that is to be migrated was computed from today's pixels. False if the file is no image."""
    try:
        data = image_files.read(path)
        with open_image(io.BytesIO(data)) as image:
            if is_plain(image):
                return digest(data) == content_digest
            stored = stored_features.encoded_pixels(image).tobytes()
        return digest(data) == content_digest and stored == image_files.decode(path, data).tobytes()
    except DataError, ValueError, OSError:
        return False  # the error is reported when the image is encoded


class FeatureCache:
    """The features of one backbone, in `<folder>/features/<fingerprint>.sqlite`.

    Without a working disk it is empty and keeps nothing, and logs a warning once: features are computed all the same.
    has_failed: the last write did.
    """

    def __init__(self, folder: Path, fingerprint: str) -> None:
        self.folder, self.has_failed, self._warned = folder, False, False
        self._store = SqliteStore(folder / "features" / f"{fingerprint}.sqlite")
        self._claims = SqliteStore(self._store.path.with_suffix(CLAIMS), durable=False)

    def claims(self) -> EncodingClaims:
        """A new holder of claims on images to encode."""
        return EncodingClaims(self._claims)

    def claim(self, claims: EncodingClaims, keys: Iterable[str]) -> set[str]:
        """Claim keys, and return those that no other process has claimed."""
        return self._try(lambda: claims.take(keys), set(keys))

    def read(self, keys: Iterable[str], size: int) -> dict[str, bytes]:
        """The cached values of `size` bytes among these keys."""
        with self.reading() as read:
            return read(keys, size)

    @contextmanager
    def reading(self) -> Iterator[Read]:
        """`read` for many calls over one connection."""
        with ExitStack() as stack:
            read: Read | None = self._try(lambda: stack.enter_context(self._store.reading()), None)
            yield lambda keys, size: self._try(lambda: read(keys, size), {}) if read else {}

    def write(self, values: dict[str, bytes]) -> dict[str, bytes]:
        """Cache the values, and return them as cached: what another process wrote first stays."""
        stored = self._try(lambda: self._store.write(values), None)
        self.has_failed = stored is None
        return stored or values

    def migrate(self, files: Mapping[str, Path], size: int, read: Read, pool: Executor) -> dict[str, bytes]:
        """Move these files' features from the keys of `migrations.features` to today's, and delete wrong ones."""
        old_keys = {stored_features.stored_key(key.removeprefix(IMAGE)): key for key in files}
        if not (rows := read(old_keys, size)):
            return {}
        keys = [old_keys[old] for old in rows]
        reusable = pool.map(lambda key: _has_stored_pixels(files[key], key.removeprefix(IMAGE)), keys)
        adopted = self.write({key: row for key, row, ok in zip(keys, rows.values(), reusable, strict=True) if ok})
        with suppress(StoreError):
            self._store.delete(rows)
        return adopted

    def _try(self, access: Callable[[], T], default: T) -> T:
        """The result of an access to the disk, or the default if it fails."""
        try:
            return access()
        except StoreError as e:
            if not self._warned:
                log.warning("features are not kept on disk", error=e.message, hint=e.hint)
            self._warned = True
            return default
