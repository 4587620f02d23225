"""Each module that asks for it gets a fresh clone, without an image, a container or a volume."""

import os
import shutil
import subprocess
from collections.abc import Iterator

import pytest

from tests.compose import releases
from tests.compose.stack import CLONE, IMAGE, LABEL, ROOT, USER, missing, run


@pytest.fixture(scope="module")
def fresh_clone() -> Iterator[None]:
    """The files of this checkout that the containers use, without .env and without results."""
    for probe in (("docker", "compose", "version"), ("docker", "info")):
        try:
            subprocess.run(probe, capture_output=True, timeout=60, check=True)
        except OSError, subprocess.SubprocessError:
            missing(f"`{' '.join(probe)}` fails: no Docker engine")
    for name in ("quorate", "schemas", "infra", "workers", "orchestrator", "experiments", "requirements"):
        shutil.copytree(ROOT / name, CLONE / name, symlinks=True, ignore=shutil.ignore_patterns("__pycache__"))
    for file in (*ROOT.glob("compose*.yaml"), ".dockerignore", "pyproject.toml", "README.md", "LICENSE"):
        shutil.copy(ROOT / file, CLONE)
    for path in (CLONE, *CLONE.rglob("*")):
        os.lchown(path, *USER)
    try:
        yield
    finally:
        run("docker", "compose", "down", "--volumes", "--remove-orphans", "--timeout", "1", timeout_s=180, check=False)
        for kind in ("volume", "network"):
            for name in run("docker", kind, "ls", "-q", "--filter", LABEL).split():
                run("docker", kind, "rm", name, check=False)
        run("docker", "image", "rm", IMAGE, check=False)
        shutil.rmtree(CLONE)


@pytest.fixture(scope="module")
def oldest_compose() -> Iterator[None]:
    with releases.using(releases.OLDEST):
        yield


@pytest.fixture(scope="module")
def newest_compose() -> Iterator[None]:
    with releases.using(releases.NEWEST):
        yield
