"""A process does not hash its own upload twice, but still finds damage in the store."""

import hashlib

import pytest

from quorate.infra.object_store import blobs
from quorate.schemas.errors import BlobCorrupt
from tests.support.product import digest

DATA = bytes(blobs.MIN_BYTES)


def uploaded(folder):
    store = blobs.FileBlobs(folder)
    return store, blobs.put(blobs.upload_target(store, "update", 60), DATA)


def test_an_upload_is_not_hashed_again(tmp_path, monkeypatch):
    store, ref = uploaded(tmp_path)
    monkeypatch.setattr(blobs, "digest", lambda _: pytest.fail("hashed again"))
    assert store.get(ref) == DATA


def test_a_blob_is_hashed_once_for_its_key_and_its_reference(tmp_path, monkeypatch):
    hashed, sha256, data = [], hashlib.sha256, bytes(100)
    monkeypatch.setattr(hashlib, "sha256", lambda data: hashed.append(data) or sha256(data))
    ref = blobs.FileBlobs(tmp_path).put(digest(data), data)
    assert ref.key == ref.sha256 == sha256(data).hexdigest() and len(hashed) == 1


def test_a_buffer_that_has_changed_is_hashed_again():
    buffer = bytearray(1)
    before = digest(buffer)
    buffer[0] = 1
    assert digest(buffer) != before


def test_a_changed_byte_is_found(tmp_path):
    store, ref = uploaded(tmp_path)
    (tmp_path / "update").write_bytes(DATA[:-1] + b"x")
    with pytest.raises(BlobCorrupt):
        store.get(ref)


def test_memory_holds_only_the_latest_unread_uploads(monkeypatch):
    monkeypatch.setattr(blobs, "MAX_BYTES", 2 * len(DATA))
    known = blobs.KnownHashes()
    for name in "abc":
        known.add(name, DATA)
    assert [known.confirm(name, DATA) for name in "abcc"] == [False, True, True, False]
