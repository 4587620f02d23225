"""The releases of Compose that `make test-compose` installs."""

import os
import re
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.compose.stack import ROOT, run

RELEASES = re.findall(r"bin/docker-compose,([\d. ]+)", (ROOT / "Makefile").read_text())[0].split()
OLDEST, *_, NEWEST = RELEASES


def program(release: str) -> Path:
    return ROOT / os.environ.get("COMPOSE_RELEASES", ".venv/compose") / release / "bin/docker-compose"


@contextmanager
def using(release: str) -> Iterator[None]:
    """In the block, `docker compose` is this release, if it is installed. The rest of Docker's settings stay."""
    own = Path(os.environ.get("DOCKER_CONFIG") or Path.home() / ".docker")
    links = {str(path.relative_to(own)): path for path in (*own.glob("*"), *own.glob("cli-plugins/*"))}
    links.pop("cli-plugins", None)
    if program(release).exists():
        links["cli-plugins/docker-compose"] = program(release)
    with tempfile.TemporaryDirectory() as folder, pytest.MonkeyPatch.context() as patch:
        Path(folder, "cli-plugins").mkdir()
        for name, target in links.items():
            Path(folder, name).symlink_to(target)
        patch.setenv("DOCKER_CONFIG", folder)
        yield


def has_buildx() -> bool:
    """Whether Compose 5 can build. It refuses the buildx of conda-forge, which does not know its own version."""
    found = re.search(r"(\d+)\.(\d+)", run("docker", "buildx", "version", check=False))
    return bool(found and (int(found[1]), int(found[2])) >= (0, 17))
