"""Finds and types the commands on a page of the documentation."""

import os
import re
import shlex
import subprocess
import sys
from pathlib import Path

from click.testing import CliRunner

from quorate.cli.app import quorate

ROOT = Path(__file__).parents[2]
FENCE = re.compile(r"^(?: *<!-- ([^\n]*) -->\n)? *```([^\n]*)\n(.*?)^ *```$", re.DOTALL | re.MULTILINE)


def type_line(line: str) -> None:
    """Run a command; `quorate` in this process, which has loaded torch already."""
    words = shlex.split(line, comments=True)
    env = {}
    while words and re.match(r"[A-Z_0-9]+=", words[0]):
        env.update([words.pop(0).split("=", 1)])
    match words:
        case ["quorate", *arguments]:
            done = CliRunner().invoke(quorate, arguments, env=env, catch_exceptions=False)
            assert done.exit_code == 0, f"{line}\n{done.output}"
        case ["python", *arguments]:
            subprocess.run([sys.executable, *arguments], env=os.environ | env, check=True)
        case ["cp" | "mkdir" | "mv" | "rm" | "head" | "cat" | "ls", *_]:
            subprocess.run(["sh", "-c", line], check=True)
        case _:
            assert not words, f"say why this is not run: {line}"
