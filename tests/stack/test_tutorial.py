"""docs/tutorial.md, typed as it stands there, on two folders of this machine. Only SSH is left out."""

import os
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from quorate.infra.local.child_process import Child, start, wait_for
from quorate.infra.local.local_servers import s3_program, valkey
from tests.stack.servers import needed

pytestmark = pytest.mark.stack
PAGE = Path(__file__).parents[2] / "docs/tutorial.md"
SERVICES = {"quorate up": b"Ctrl-C stops", "quorate worker": b'"event": "ready"'}
"""Commands that keep running, and what they print when they are ready."""


class Machine:
    """A folder in which somebody follows the page."""

    def __init__(self, folder: Path) -> None:
        folder.mkdir()
        self.folder = folder
        self.running: list[Child] = []
        clean = {name: value for name, value in os.environ.items() if not name.startswith("QUORATE_")}
        self.env = clean | {"QUORATE_CACHE": str(folder.parent / "cache")}

    def type(self, line: str) -> str:
        """What a line of the page prints. A service stays, and is ready when this returns."""
        shell = ["sh", "-c", line]
        service = next((said for command, said in SERVICES.items() if command in line), None)
        if service is None:
            done = subprocess.run(shell, cwd=self.folder, env=self.env, capture_output=True, text=True, check=False)
            assert done.returncode == 0, f"{line}\n{done.stderr}"
            return done.stdout + done.stderr
        shell[2] = line.replace("quorate ", "exec quorate ", 1)  # so that a signal reaches it
        child = start(f"shell-{len(self.running)}", shell, self.folder, cwd=self.folder, env=self.env)
        self.running.append(child)
        wait_for(lambda: service in child.log.read_bytes(), child, 120)
        return ""


def steps() -> Iterator[tuple[str, str, str]]:
    """(owner, language, text) of each block; the heading says who types."""
    for section in PAGE.read_text().split("\n## ")[1:]:
        owner = "archive" if "archive" in section.partition("\n")[0] else "clinic"
        for language, text in re.findall(r"^```(\w+)\n(.*?)^```$", section, flags=re.DOTALL | re.MULTILINE):
            yield owner, language, text


def as_typed_here(line: str, clinic: Path) -> str:
    """A line of the page without SSH and its comment, and with a shorter run."""
    line = re.sub(r"^scp HOST:(\S+) \.$", rf"cp {clinic}/\1 .", line.partition("  #")[0])
    return "true" if line.startswith("ssh ") else line.replace("owners.yaml", "owners.yaml --set rounds.versions=2")


def test_who_follows_the_tutorial_gets_an_adapter_of_both_owners(tmp_path: Path) -> None:
    needed(valkey(), "Valkey"), needed(s3_program(), "MinIO")
    machines = {owner: Machine(tmp_path / owner) for owner in ("clinic", "archive")}
    said = ""
    try:
        for owner, language, text in steps():
            if language == "yaml":
                name = "site.yaml" if text.startswith("data:") else "two-owners.yaml"
                (machines[owner].folder / name).write_text(text)
            for line in text.splitlines() if language == "sh" else []:
                said += machines[owner].type(as_typed_here(line, tmp_path / "clinic"))
    finally:
        for machine in reversed(machines.values()):
            for child in reversed(machine.running):
                child.stop()
    assert "site: 1,473 images of 77 classes" in said and "site: 1,186 images of 77 classes" in said
    assert "accuracy from zero-shot to version 2" in said
    assert re.search(r"^images/owner-1/test/tent/\S+\.png  \w", said, flags=re.MULTILINE)
    assert (tmp_path / "clinic/exported/adapter.pt2").exists()
