"""Workers of sites with painted images, as processes, and an experiment on such images."""

import shlex
import sys
from collections.abc import Mapping
from pathlib import Path

import yaml

from quorate.infra.local.child_process import Child, wait_for
from tests.support.fork_server import start
from tests.support.toys import paint

ROOT = Path(__file__).parents[2]
CLI = [sys.executable, "-m", "quorate.cli.app"]


def exported(path: Path) -> dict[str, str]:
    """The variables in a file for the shell."""
    return dict(shlex.split(line)[1].split("=", 1) for line in path.read_text().splitlines())


def small_file(folder: Path, **keys: object) -> Path:
    """Write an experiment on a few painted images. A command reads its images before it looks at its servers."""
    data = {"params": {"root": str(paint(folder / "images", per_class=5))}, "partition": "by_domain"}
    document = {"name": "x", "data": data, "model": "tiny", "method": "fedclip"} | keys
    (file := folder / "x.yaml").write_text(yaml.safe_dump(document))
    return file


def start_site(name: str, folder: Path, env: Mapping[str, str], more_yaml: str = "") -> Child:
    """Start the worker of a site in `<folder>/<name>`. more_yaml: further lines of its site.yaml."""
    own = folder / name
    if not own.exists():
        paint(own / "images", domains=("flat",))
        site = {"data": {"name": "folder", "params": {"root": "images"}}, "plugins": ["tests.support.toys:ToyBackbone"]}
        (own / "site.yaml").write_text(yaml.safe_dump(site | {"policy": {"protection": "none"}}) + more_yaml)
    (own / "worker.log").unlink(missing_ok=True)
    env = {"PYTHONPATH": str(ROOT), **env, "QUORATE_CACHE": str(own / "cache")}
    return start("worker", [*CLI, "worker", "--site", name, "--data", "site.yaml"], own, env=env, cwd=own)


def wait_until_ready(worker: Child) -> None:
    wait_for(lambda: '"event": "ready"' in worker.log.read_text(), worker, 120)
