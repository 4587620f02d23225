"""`make env` gives every stack an access key of its own, and keeps an existing `.env`."""

import re
import shutil
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).parents[2]


def make_env(folder: Path) -> str:
    for name in ("Makefile", ".env.example"):
        shutil.copy(ROOT / name, folder)
    subprocess.run(["make", "env", f"PYTHON={sys.executable}"], cwd=folder, capture_output=True, check=True)
    return (folder / ".env").read_bytes().decode()


def test_a_new_file_has_random_secrets_and_keeps_them(tmp_path: Path) -> None:
    written = make_env(tmp_path)
    assert len(re.findall(r"^S3_ACCESS_KEY=[0-9a-f]{20}$", written, re.MULTILINE)) == 1
    assert re.search(r"^S3_PASSWORD=[0-9a-f]{48}$", written, re.MULTILINE)
    assert make_env(tmp_path) == written


def test_an_existing_file_stays_as_it_is(tmp_path: Path) -> None:
    (tmp_path / ".env").write_text("S3_PASSWORD=mine\n")
    assert make_env(tmp_path) == "S3_PASSWORD=mine\n"
