"""Memory after each of many runs with SigLIP: `python -m benchmarks.repeated_runs {python,site} IMAGES`. Linux only.

IMAGES has a folder for each owner, and in it one for each class. Each run finds two new images in a copy of it, so each
needs the image tower. python: `quorate.run` does all the work in this process. site: a Celery worker has all images.
"""

import argparse
import os
import random
import shutil
import sys
import tempfile
from collections.abc import Iterator
from contextlib import chdir, contextmanager
from pathlib import Path
from typing import Any

from PIL import Image

import quorate
from benchmarks.machine import here
from benchmarks.stack import READY_S, crew, environment
from quorate.infra.local.child_process import start, wait_for

BACKBONE = "google/siglip-base-patch16-224@7fd15f0689c79d79e38b1c2e2e2370a7bf2761ed"
EXPERIMENT = {
    "name": "repeated",
    "method": "logistic",
    "use_all_labels": True,
    "rounds": {"versions": 2},
    "evaluate": {"personal": True},
}
"""The method that `quorate init` writes, with two versions in place of twenty."""

NEW_IMAGES = 2

Worker = tuple[dict[str, Any], int]
"""The keys of the experiment that name the data, and the process that works on them."""


@contextmanager
def in_python() -> Iterator[Worker]:
    """This process does the work."""
    yield {"data": {"name": "folder", "params": {"root": "images"}, "partition": "by_domain"}}, os.getpid()


@contextmanager
def at_a_site() -> Iterator[Worker]:
    """The child of a site's Celery worker does the work, with a Valkey and an S3."""
    Path("site.yaml").write_text("data: {params: {root: images}}\n", encoding="utf-8")
    command = [sys.executable, "-m", "quorate.workers.celery_worker", "--site", "north"]
    with crew(0) as (settings, folder, _):
        env = {"QUORATE_STATE": settings.state, "QUORATE_BUS": settings.bus}
        site = start("site", [*command, "--data", str(Path("site.yaml").absolute())], folder, env=env)
        try:
            wait_for(lambda: '"event": "ready"' in site.log.read_text(encoding="utf-8"), site, READY_S)
            os.environ.update(environment(settings))
            tasks = Path(f"/proc/{site.process.pid}/task").glob("*/children")
            children = [int(pid) for task in tasks for pid in task.read_text(encoding="utf-8").split()]
            yield {"sites": ["north"]}, max(children, key=lambda pid: megabytes(pid, "VmRSS"))
        finally:
            site.stop()


def megabytes(pid: int, field: str) -> int:
    """A process's resident memory: VmRSS is the present one, and VmHWM the highest so far."""
    lines = Path(f"/proc/{pid}/status").read_text(encoding="utf-8").splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith(field)) * 1024 // 10**6


def measure(worker: Worker, precision: str, runs: int, limit_mb: int) -> list[int]:
    """Print and return the memory after each run. Stops early above the limit."""
    (data, pid), found = worker, list[int]()
    model = {"backbone": {"name": BACKBONE, "params": {"precision": precision}}, "inner_blocks": True}
    folder = min(path for path in Path("images").glob("*/*") if path.is_dir())
    for run in range(1, runs + 1):
        for number in range(NEW_IMAGES):
            Image.frombytes("RGB", (8, 8), random.randbytes(192)).save(folder / f"new-{number}.png")
        quorate.run(EXPERIMENT | data | {"model": model}, verbose=False)
        found.append(megabytes(pid, "VmRSS"))
        print(f"run {run}: {found[-1]:,} MB, peak {megabytes(pid, 'VmHWM'):,} MB", flush=True)
        if found[-1] > limit_mb:
            break
    return found


def main() -> None:
    """Exits with 1 if the last run ends with more than 1.3 times the memory of the second."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("where", choices=["python", "site"])
    parser.add_argument("images", type=Path)
    parser.add_argument("--precision", default="auto")
    parser.add_argument("--runs", type=int, default=20)
    parser.add_argument("--limit-mb", type=int, default=10_000, help="stop when the process has more")
    given = parser.parse_args()
    print(here().model_dump_json())
    with tempfile.TemporaryDirectory(prefix="quorate-bench-") as folder:
        shutil.copytree(given.images, Path(folder) / "images")
        with chdir(folder), in_python() if given.where == "python" else at_a_site() as worker:
            found = measure(worker, given.precision, given.runs, given.limit_mb)
    ratio = found[-1] / found[:2][-1]
    print(f"run {len(found)} ends with {ratio:.2f} times the memory of the second")
    sys.exit(ratio > 1.3)


if __name__ == "__main__":
    main()
