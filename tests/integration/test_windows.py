"""On Windows, locks work without the modules of Unix, and the stack is refused."""

import fcntl
import re
import subprocess
import sys
from pathlib import Path

import pytest

from quorate import ConfigError
from quorate.infra.local.local_servers import refuse_windows
from tests.support.product import FileState

ROOT = Path(__file__).parents[2]


def test_the_stack_is_refused_on_windows_in_one_line(monkeypatch: pytest.MonkeyPatch) -> None:
    refuse_windows("the stack")
    monkeypatch.setattr(sys, "platform", "win32")
    with pytest.raises(ConfigError, match=r"the stack does not run on Windows \(use WSL or the containers"):
        refuse_windows("the stack")


def test_the_owner_of_a_lock_is_found_without_fcntl(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setitem(sys.modules, "fcntl", None)
    state = FileState(tmp_path)
    assert state.acquire("run", "me", 1)
    assert FileState(tmp_path).owner("run") == ("me", None)
    state.release("run", "me")
    assert FileState(tmp_path).owner("run") is None


def test_a_lock_that_another_process_holds_is_not_ours(tmp_path: Path) -> None:
    state = FileState(tmp_path)
    assert state.acquire("run", "me", 1)
    state.release("run", "me")
    with (tmp_path / "run.lock").open("rb") as other:
        fcntl.flock(other, fcntl.LOCK_EX)
        assert not state.acquire("run", "me", 1)
        assert state.owner("run") == ("me", None)
    assert state.owner("run") is None


def test_make_env_fills_every_password_in_a_checkout_with_the_line_ends_of_windows(tmp_path: Path) -> None:
    for name in ("Makefile", ".env.example"):
        (tmp_path / name).write_bytes((ROOT / name).read_bytes().replace(b"\n", b"\r\n"))
    subprocess.run(["make", "env", f"PYTHON={sys.executable}"], cwd=tmp_path, capture_output=True, check=True)
    written = (tmp_path / ".env").read_bytes()
    assert len(re.findall(rb"_PASSWORD=[0-9a-f]{48}\n", written)) == written.count(b"_PASSWORD=") == 4
    assert b"\r" not in written


def test_a_checkout_has_the_line_ends_of_unix_and_pictures_as_they_are() -> None:
    asked = ["git", "check-attr", "eol", "text", "--", "Makefile", "docs/images/report.png"]
    said = subprocess.run(asked, cwd=ROOT, capture_output=True, encoding="utf-8", check=False).stdout
    if "Makefile" not in said:
        pytest.skip("no checkout of git")
    assert "Makefile: eol: lf" in said and "report.png: text: unset" in said
