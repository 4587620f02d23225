"""Temporary keys that a real MinIO has issued."""

from pathlib import Path
from uuid import uuid4

import pytest
from minio import MinioAdmin
from minio.credentials import AssumeRoleProvider, StaticProvider

from quorate.infra.local.local_servers import minio
from quorate.infra.object_store import blobs, s3_keys
from quorate.infra.runtime import connect_blobs
from quorate.schemas.errors import GrantRefused
from tests.stack.servers import needed
from tests.support.product import S3, settings

NAMES = ("ACCESS_KEY", "SECRET_KEY", "SESSION_TOKEN")


def test_keys_rotate_file_by_file_and_take_their_grants_with_them(
    s3_server: S3, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    needed(minio(), "MinIO")
    endpoint, root = s3_server.url.rpartition("/")[0], StaticProvider(s3_server.access_key, s3_server.secret_key)
    admin = MinioAdmin(endpoint=endpoint.removeprefix("http://"), credentials=root, secure=False)

    def rotate(user: str) -> None:
        admin.user_add(user, s3_server.secret_key)
        admin.policy_set("readwrite", user=user)
        keys = AssumeRoleProvider(sts_endpoint=endpoint, access_key=user, secret_key=s3_server.secret_key).retrieve()
        for name, value in zip(NAMES, (keys.access_key, keys.secret_key, keys.session_token), strict=True):
            (tmp_path / name).write_text(str(value))
            monkeypatch.setenv(f"QUORATE_S3_{name}_FILE", str(tmp_path / name))
            if user == "second":
                assert blobs.get(blobs.readable(store, blob, 60)) == b"data"

    monkeypatch.setattr(s3_keys, "EVERY_S", 0.0)
    monkeypatch.setenv("QUORATE_BLOBS", f"{endpoint}/{uuid4().hex}")
    rotate("first")
    store = connect_blobs(settings.read())
    blob = blobs.put(blobs.upload_target(store, "update", 60), b"data")
    old = blobs.readable(store, blob, 3600)
    rotate("second")
    admin.user_remove("first")  # revoked, because MinIO's keys last 15 minutes at least
    with pytest.raises(GrantRefused):
        blobs.get(old)
    assert store.get(store.put("commit", b"once", if_absent=True)) == b"once"
    admin.user_remove("second")
    monkeypatch.setattr(s3_keys, "EVERY_S", 1e9)  # so that only the refusal makes it read the files
    rotate("third")
    assert store.get(blob) == b"data"
