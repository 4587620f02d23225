"""`make env` gives every stack an access key of its own, and keeps what an earlier `.env` has."""

import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]


def make_env(folder: Path) -> str:
    for name in ("Makefile", ".env.example"):
        shutil.copy(ROOT / name, folder)
    subprocess.run(["make", "env", f"PYTHON={sys.executable}"], cwd=folder, capture_output=True, check=True)
    return (folder / ".env").read_bytes().decode()


@pytest.mark.parametrize("earlier", [None, "S3_PASSWORD=old\n", "S3_PASSWORD=old", "S3_ACCESS_KEY=\r\n"])
def test_a_random_access_key_is_added_once(tmp_path: Path, earlier: str | None) -> None:
    if earlier:
        (tmp_path / ".env").write_bytes(earlier.encode())
    written = make_env(tmp_path)
    assert written.startswith(earlier or "#")
    assert len(re.findall(r"^S3_ACCESS_KEY=[0-9a-f]{20}$", written, re.MULTILINE)) == 1
    assert make_env(tmp_path) == written


@pytest.mark.parametrize("line", ["S3_ACCESS_KEY=mine\n", "export S3_ACCESS_KEY=mine\n"])
def test_the_users_own_access_key_stays(tmp_path: Path, line: str) -> None:
    (tmp_path / ".env").write_text(line)
    assert make_env(tmp_path) == line
