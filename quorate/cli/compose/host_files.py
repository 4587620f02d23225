"""Runs `quorate` on the files of the clone and the runs of the stack.

Commands find runs in `runs/`, and a mount there would leave a folder of root in the clone. So a command works in a
folder of links, and what it has written is moved into the clone afterwards.
"""

import os
import shlex
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Sequence
from pathlib import Path

from quorate.infra.disk.file_status import is_dir, matching
from quorate.infra.terminal.formatting import print_note


def call(words: Sequence[str], clone: Path, runs: Path, scratch: Path) -> int:
    """Run `quorate WORDS`, and return its exit code. scratch: a folder with room for what it writes."""
    if "serve" in words[:1]:
        print_note("with Docker Desktop or rootless Docker, the host may not reach this server; use compose.serve.yaml")
    links = {path.name: path for path in clone.iterdir() if path.name != ".quorate"} | {"runs": runs}
    with tempfile.TemporaryDirectory(dir=scratch) as folder:
        for name, target in links.items():
            Path(folder, name).symlink_to(target)
        code = _wait_for(subprocess.Popen(["quorate", *words], cwd=folder))
        for written in Path(folder).iterdir():
            if not written.is_symlink() and written.name != ".quorate":
                _move(written, clone / written.name)
    for word in words if code else ():
        if word.startswith(("/", "../")) and not os.path.lexists(clone / word):
            mount = shlex.quote(f"{word}:/outside:ro")
            print_note(f"this container sees only the clone; put --volume {mount} after `run`, and name /outside")
    return code


def link_models(downloaded: Path, own: Path) -> None:
    """Let a cache of the Hugging Face hub use the models in another one, which it may only read."""
    own.mkdir(parents=True, exist_ok=True)
    for model in matching(downloaded, "models--*") if is_dir(downloaded) else ():
        if not os.path.lexists(own / model.name):
            (own / model.name).symlink_to(model)


def _wait_for(command: "subprocess.Popen[bytes]") -> int:
    while True:
        try:
            return command.wait()
        except KeyboardInterrupt:  # also after `docker stop`
            command.send_signal(signal.SIGTERM)


def _move(written: Path, target: Path) -> None:
    if is_dir(written):
        shutil.copytree(written, target, symlinks=True, dirs_exist_ok=True)
    else:
        shutil.copy(written, target)
