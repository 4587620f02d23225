"""Refuses an object store with known holes to a public coordinator, wherever a mended one can be had."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

from quorate.infra.local._store_move import runs_on_minio
from quorate.infra.local.local_servers import INSTALL, weed
from quorate.schemas.advice import Flag, advise
from quorate.schemas.errors import ConfigError

MENDED = (4, 34)
"""The first SeaweedFS without CVE-2026-54917, CVE-2026-55873 and CVE-2026-55874."""
OF_CONDA_FORGE = (4, 18)
"""The newest build there. The gateway passes on none of the paths, methods and headers that its holes need."""


def refuse_known_holes(folder: Path, *, moves: bool) -> None:
    """Raise ConfigError unless the store of this folder may serve sites. moves: its objects will leave MinIO first."""
    program = weed()
    if program is None:
        why = "a public coordinator needs SeaweedFS (weed), because MinIO has known holes and gets no more fixes"
        raise ConfigError(why, hint=INSTALL.format("it"))
    _refuse_old_weed(program)
    if runs_on_minio(folder) and not moves:
        hint = advise("add {} once, which copies them to SeaweedFS", Flag("move-store"))
        raise ConfigError("this folder's objects are in MinIO, which has known holes and gets no more fixes", hint=hint)


def _refuse_old_weed(program: Path) -> None:
    release = _release_of(program)
    if release >= MENDED:
        return
    why = f"a public coordinator needs SeaweedFS {MENDED[0]}.{MENDED[1]} or newer, and {program} has known holes"
    if mended := next((other for other in _others_than(program) if _release_of(other) >= MENDED), None):
        raise ConfigError(why, hint=f"{mended} is mended: put its folder first on the PATH")
    if release != OF_CONDA_FORGE:
        raise ConfigError(why, hint="replace it with a new one from https://github.com/seaweedfs/seaweedfs/releases")


def _others_than(program: Path) -> list[Path]:
    folders = [*os.get_exec_path(), os.path.dirname(sys.executable)]
    found = dict.fromkeys(Path(path) for folder in folders if (path := shutil.which("weed", path=folder)))
    return [other for other in found if not other.samefile(program)]


def _release_of(program: Path) -> tuple[int, int]:
    """(0, 0) if the program does not tell."""
    shown = subprocess.run([program, "version"], capture_output=True, check=False)
    found = re.search(rb"version \S+ (\d+)\.(\d+)", shown.stdout)
    return (int(found[1]), int(found[2])) if found else (0, 0)
