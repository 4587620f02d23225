"""Temporary keys: they rotate in their files, expire, and stay secret."""

import io
import json
import os
import time
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, datetime
from itertools import permutations
from pathlib import Path

import pytest
import structlog
from minio.credentials import Provider, providers

from quorate import SettingsError
from quorate.infra import logs
from quorate.infra.object_store import blobs, presigned, s3_keys
from quorate.infra.runtime import connect_blobs
from quorate.schemas.causes import KEY_EXPIRED
from quorate.schemas.errors import GrantRefused
from quorate.workers.execution.blob_client import BlobClient
from tests.support.aws_s3 import Aws, serving
from tests.support.product import BlobUnavailable, settings

NAMES = ("ACCESS_KEY", "SECRET_KEY", "SESSION_TOKEN")


@dataclass
class Operator:
    aws: Aws
    folder: Path
    patch: pytest.MonkeyPatch

    def write(self, name: str, text: str) -> None:
        (self.folder / name).write_text(f"{text}\n")
        self.patch.setenv(f"QUORATE_S3_{name}_FILE", str(self.folder / name))

    def rotate(self) -> str:
        """Write new keys into three files, and return the access key."""
        keys = self.aws.issue()
        for name, value in zip(NAMES, keys, strict=True):
            self.write(name, value)
        return keys[0]

    def export(self, lifetime_s: float) -> dict[str, object]:
        """Write new keys as the AWS CLI does."""
        keys = dict(zip(("AccessKeyId", "SecretAccessKey", "SessionToken"), self.aws.issue(), strict=True))
        exported = {
            "Version": 1,
            **keys,
            "Expiration": datetime.fromtimestamp(time.time() + lifetime_s, UTC).isoformat(),
        }
        self.write("CREDENTIALS", json.dumps(exported))
        return exported


@pytest.fixture
def operator(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Operator]:
    monkeypatch.setenv("QUORATE_BLOBS", "http://s3.eu-central-1.amazonaws.com/data")
    monkeypatch.setattr(s3_keys, "SETTLE_S", 0.0)
    with serving(tmp_path / "bucket") as aws:
        yield Operator(aws, tmp_path, monkeypatch)


def connect() -> blobs.BlobStore:
    return connect_blobs(settings.read())


def working_key(store: blobs.BlobStore) -> str:
    """The access key of a grant, which must work, as the store's own requests must."""
    ref = blobs.readable(store, store.put(f"k{time.time_ns()}", b"data", if_absent=True), 60)
    assert blobs.get(ref) == store.get(ref.blob) == b"data" and ref.grant
    return ref.grant.url.get_secret_value().partition("Credential=")[2].partition("%")[0]


def test_files_that_change_one_by_one_give_the_old_keys_until_all_are_new(operator: Operator) -> None:
    operator.patch.setattr(s3_keys, "EVERY_S", 0.0)
    old, store = operator.rotate(), connect()
    for order in permutations(range(3)):
        new = operator.aws.issue()
        for number in order:
            operator.write(NAMES[number], "")
            assert working_key(store) == old
            operator.write(NAMES[number], new[number])
            assert working_key(store) == (new[0] if number == order[-1] else old)
        old = new[0]
    (operator.folder / "SESSION_TOKEN").unlink()
    assert working_key(store) == old


@pytest.mark.parametrize("if_absent", [False, True])
def test_expired_keys_are_an_outage_that_ends_with_new_files(operator: Operator, if_absent: bool) -> None:
    operator.patch.setattr(s3_keys, "EVERY_S", 1e9)
    old, store = operator.rotate(), connect()
    operator.aws.expired.add(old)
    for call in (lambda: store.put("k", b"data", if_absent=if_absent), connect):
        with pytest.raises(BlobUnavailable, match=r"ExpiredToken.*renew") as caught:
            call()
        assert "Token1" not in str(caught.value)
    new = operator.rotate()
    store.put("k", b"data", if_absent=if_absent)
    assert working_key(store) == new


def test_a_start_in_the_middle_of_a_rotation_waits_for_its_end(operator: Operator) -> None:
    operator.patch.setattr(s3_keys, "SETTLE_S", 300.0)
    operator.rotate()
    new = operator.aws.issue()
    operator.write("ACCESS_KEY", "")
    steps = zip(NAMES, new, strict=True)
    operator.patch.setattr(s3_keys.time, "sleep", lambda _: operator.write(*next(steps)))
    assert working_key(connect()) == new[0]


def test_keys_in_variables_work_with_a_warning_and_are_refused_once_expired(operator: Operator) -> None:
    for name, value in zip(NAMES, operator.aws.issue(), strict=True):
        operator.patch.setenv(f"QUORATE_S3_{name}", value)
    operator.aws.expired.add(working_key(store := connect()))
    assert "files" in blobs.key_warning(store, 1)
    with pytest.raises(SettingsError, match="ExpiredToken"):
        connect()


@pytest.mark.parametrize("name", NAMES)
def test_temporary_keys_with_one_part_in_a_variable_cannot_be_renewed(operator: Operator, name: str) -> None:
    operator.rotate()
    assert not blobs.key_warning(connect(), 1)
    operator.patch.setenv(f"QUORATE_S3_{name}", (operator.folder / name).read_text().strip())
    assert "files" in blobs.key_warning(connect(), 1)


@pytest.mark.parametrize("source", ["pipe", "argument", "deleted file"])
def test_the_key_that_the_settings_hold_is_used(operator: Operator, source: str) -> None:
    operator.patch.setattr(s3_keys, "EVERY_S", 0.0)
    operator.patch.setenv("QUORATE_S3_ACCESS_KEY", "AKIA")
    operator.write("SECRET_KEY", "secret" if source == "deleted file" else "other")
    out, into = os.pipe()
    with open(out), open(into, "w") as pipe:
        pipe.write("secret")
        pipe.close()
        if source == "pipe":
            operator.patch.setenv("QUORATE_S3_SECRET_KEY_FILE", f"/dev/fd/{out}")
        given = settings.Settings(s3_secret_key="secret") if source == "argument" else settings.read()
        if source == "deleted file":
            (operator.folder / "SECRET_KEY").unlink()
        assert working_key(connect_blobs(given)) == "AKIA"
        assert settings.s3_keys(given).has_files == (source == "deleted file")


def test_settings_that_have_outlived_their_keys_connect_with_the_new_ones(operator: Operator) -> None:
    operator.aws.expired.add(operator.rotate())
    given = settings.read()
    assert operator.rotate() == working_key(connect_blobs(given))


def test_a_known_expiry_ends_grants_and_is_warned_of(operator: Operator) -> None:
    exported, store = operator.export(900), connect()
    expires = datetime.fromisoformat(str(exported["Expiration"]))
    assert store.grant("k", "GET", 86_400).expires == expires.timestamp()
    assert f"{expires:%H:%M}" in blobs.key_warning(store, 3600) and not blobs.key_warning(store, 60)
    operator.export(-10)
    store = connect()
    with pytest.raises(BlobUnavailable, match="expired"):
        store.grant("k", "GET", 60)
    operator.write("CREDENTIALS", json.dumps({"Credentials": (new := operator.export(900))}))  # as from assume-role
    assert working_key(store) == new["AccessKeyId"]


@pytest.mark.parametrize(
    ("name", "text"),
    [
        *(("CREDENTIALS", text) for text in ("", "[default]\nkey=hidden", '{"SecretAccessKey": "hidden', '["hidden"]')),
        ("CREDENTIALS", '{"AccessKeyId": "a", "SecretAccessKey": "hidden", "Expiration": "soon"}'),
        pytest.param("CREDENTIALS", "[" * 100_000, id="deep"),
        ("SESSION_TOKEN", "hidden\nline"),
        pytest.param("SESSION_TOKEN", "hidden" * 2000, id="huge"),
    ],
)
def test_a_wrong_file_is_named_and_not_shown(operator: Operator, name: str, text: str) -> None:
    operator.rotate()
    operator.write(name, text)
    with pytest.raises(SettingsError, match=f"QUORATE_S3_{name}") as caught:
        connect()
    assert "hidden" not in str(caught.value) and not operator.aws.seen


@pytest.mark.parametrize("is_cut", [False, True])
def test_a_worker_says_that_the_key_of_its_grant_has_expired(operator: Operator, is_cut: bool) -> None:
    def cut(*_: object) -> None:
        raise BlobUnavailable("PUT failed: the connection was cut")

    old, client = operator.rotate(), BlobClient()
    target = blobs.upload_target(connect(), "update", 60)
    operator.aws.expired.add(old)
    if is_cut:
        operator.patch.setattr(presigned, "put", cut)
    with pytest.raises(GrantRefused) as caught:
        client.upload(target, b"data")
    assert str(caught.value).endswith(KEY_EXPIRED) and "Token1" not in str(caught.value)


def test_no_provider_of_the_sdk_is_used_and_nothing_is_asked_without_keys(operator: Operator) -> None:
    theirs = [kind for kind in vars(providers).values() if isinstance(kind, type) and issubclass(kind, Provider)]
    assert providers.IamAwsProvider in theirs
    for kind in set(theirs) - {Provider}:
        operator.patch.setattr(kind, "__init__", lambda *_, **__: pytest.fail("a provider of the SDK"))
    operator.patch.setenv("AWS_ACCESS_KEY_ID", "AKIA")
    operator.patch.setenv("AWS_SECRET_ACCESS_KEY", "secret")
    with pytest.raises(SettingsError, match="QUORATE_S3_ACCESS_KEY"):
        connect()
    assert not operator.aws.seen
    assert operator.rotate() == working_key(connect())


def test_a_token_is_in_no_log_no_repr_and_no_child_that_needs_none(operator: Operator) -> None:
    operator.rotate()
    operator.export(900)
    logs.setup(stream=(log := io.StringIO()))
    structlog.get_logger().warning("failed", url=connect().grant("k", "GET", 60).url.get_secret_value())
    shown = f"{log.getvalue()} {settings.read()!r} {settings.s3_keys(settings.read()).first()!r}"
    assert "ASIA2" in shown and "Token2" not in shown and "a%2Bb" not in shown and "secret-2" not in shown
    assert {"QUORATE_S3_SESSION_TOKEN", "QUORATE_S3_CREDENTIALS_FILE"} <= set(settings.without_credentials())
