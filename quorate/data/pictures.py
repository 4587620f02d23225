"""Recognises a picture by its decoded pixels, whatever the format and the metadata of its file.

Unlike the search for copies, this compares no image with another, so units of privacy may depend on it.
"""

import hashlib
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace
from itertools import batched
from pathlib import Path

from quorate.data.feature_cache.sqlite_store import SqliteStore
from quorate.data.image_contents import THREADS, short_hash, with_contents
from quorate.data.images import Images
from quorate.data.thumbnails import BATCH, FILE
from quorate.infra import activity
from quorate.pixels import image_files
from quorate.schemas.errors import DataError, StoreError
from quorate.schemas.splits import KEY_LENGTH

KIND = "picture:"
"""Before the content of a file, this is its key in the cache."""


def with_pictures(images: Images, cache: Path) -> Images:
    """Return the images with their `pictures`. Decodes each file that the cache does not know."""
    if images.pictures:
        return images
    images = with_contents(images)
    store = SqliteStore(cache / FILE, durable=False)
    files = dict(zip(images.contents, images.paths, strict=True))
    found: dict[str, str] = {}
    for number, contents in enumerate(batched(files, BATCH, strict=False)):
        activity.report("hashing files", number * BATCH, len(files))
        found |= _pictures({content: files[content] for content in contents}, store)
    return replace(images, pictures=tuple(found.get(content, "") for content in images.contents))


def _pictures(files: Mapping[str, Path], store: SqliteStore) -> dict[str, str]:
    """The picture of each content whose file can be decoded. Without a working cache it only takes longer."""
    known: dict[str, bytes] = {}
    with suppress(StoreError), store.reading() as read:
        known = read([KIND + content for content in files], KEY_LENGTH)
    missing = {content: path for content, path in files.items() if KIND + content not in known}
    with ThreadPoolExecutor(THREADS) as pool:
        decoded = zip(missing, pool.map(_picture, missing, missing.values()), strict=True)
        new = {KIND + content: picture.encode() for content, picture in decoded if picture}
    with suppress(StoreError):
        store.write(new)
    return {key.removeprefix(KIND): picture.decode() for key, picture in (known | new).items()}


def _picture(content: str, path: Path) -> str:
    """A hash of the pixels. It is empty if the file is no image, or no longer has this content."""
    try:
        data = image_files.read(path)
        image = image_files.decode(path, data)
    except DataError:
        return ""
    if short_hash(data) != content:
        return ""
    return short_hash(f"picture {image.size}".encode() + hashlib.sha256(image.tobytes()).digest())
