"""A file system without locks is named as the cause, and no other process is blamed."""

import errno
import fcntl
import os
from unittest.mock import Mock

import pytest

import quorate
from quorate import StoreError
from quorate.infra.disk.file_locks import has_owner, locked
from quorate.infra.disk.files import move_once, write_whole
from quorate.schemas.errors import LedgerError
from tests.support.product import FileState, Ledger
from tests.support.toys import experiment, paint

CAUSE = "its file system cannot lock files: .*use a local disk, or mount the share with locks"


def fail(monkeypatch, code):
    monkeypatch.setattr(fcntl, "flock", Mock(side_effect=OSError(code, os.strerror(code))))


@pytest.mark.parametrize("code", [errno.ENOSYS, errno.ENOLCK, errno.EOPNOTSUPP], ids=errno.errorcode.get)
def test_every_kind_of_lock_names_the_file_system(code, tmp_path, monkeypatch):
    fail(monkeypatch, code)
    with pytest.raises(StoreError, match=f"run.lock: {CAUSE}"):
        FileState(tmp_path).acquire("run", "me", 1)
    with pytest.raises(StoreError, match=f"run.lock: {CAUSE}"):
        FileState(tmp_path).owner("run")
    with (tmp_path / "other").open("ab") as file, pytest.raises(StoreError, match=f"other: {CAUSE}"):
        locked(file)
    with pytest.raises(LedgerError, match=CAUSE) as raised:
        Ledger(tmp_path).check()  # as a site's worker does when it starts
    assert raised.value.exit_code == 2
    monkeypatch.setattr(os, "link", Mock(side_effect=PermissionError))
    with pytest.raises(OSError, match=CAUSE):
        write_whole(tmp_path / "once", b"", move_once)


@pytest.mark.parametrize("code", [errno.EWOULDBLOCK, errno.EACCES], ids=errno.errorcode.get)
def test_a_lock_with_an_owner_is_no_error(code, tmp_path, monkeypatch):
    fail(monkeypatch, code)
    assert not FileState(tmp_path).acquire("run", "me", 1)


def test_one_who_only_looks_is_not_taken_for_the_owner(tmp_path):
    path = tmp_path / "lock"
    with path.open("ab") as owner:
        with path.open("rb") as one, path.open("rb") as other:
            assert not has_owner(one, path) and not has_owner(other, path)
        assert locked(owner)
        with path.open("rb") as late:
            assert has_owner(late, path)


def test_the_first_run_on_such_a_share_ends_as_a_mistake_of_the_user(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    fail(monkeypatch, errno.ENOSYS)
    with pytest.raises(quorate.StoreError, match=CAUSE) as raised:
        quorate.run(experiment(paint(tmp_path / "images", per_class=5)), verbose=False)
    assert raised.value.exit_code == 2
