"""Times `quorate adapt` beside `quorate evaluate`: `python -m benchmarks.scale.adapting FOLDER IMAGES...`.

Both get the same made-up images of a new owner, whose features are cached. It prints the figures of
docs/measured-speed.md. FOLDER keeps the sets for the next time.

The times include starting Python and writing an export. The tower is small, so exporting SigLIP takes longer.
"""

import argparse
import os
import resource
import shutil
import subprocess
import sys
from pathlib import Path

import yaml

from benchmarks.machine import ROOT, here
from benchmarks.markdown import place, table
from benchmarks.scale import made_up

TRAINING_IMAGES, CLASSES = 300, 10


def core_seconds(folder: Path, *words: str) -> float:
    """Run a command in the folder of a set, on one thread. Returns its processor time."""
    settings = {"PYTHONPATH": str(ROOT), "QUORATE_CACHE": str(folder / "cache"), "OMP_NUM_THREADS": "1"}
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    command = [sys.executable, "-m", "quorate", *words]
    subprocess.run(command, cwd=folder, env=os.environ | settings, stdout=sys.stderr, check=True)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def train(folder: Path) -> None:
    """Make the run `given` from the images of the first owner, with inner blocks."""
    experiment = {
        "name": "given",
        "data": {"params": {"root": "data/site-0"}},
        "model": {"backbone": made_up.backbone(folder), "inner_blocks": True},
        "method": "logistic",
        "rounds": {"versions": 3},
    }
    (folder / "given.yaml").write_text(yaml.safe_dump(experiment), encoding="utf-8")
    core_seconds(folder, "run", "given.yaml", "--name", "given")


def measure(folder: Path, owner: int) -> list[str]:
    """The seconds of both commands for the images of an owner, and their ratio."""
    images = f"data/site-{owner}"
    shutil.rmtree(folder / "adapted", ignore_errors=True)
    core_seconds(folder, "evaluate", "given", images)  # so that both find the thumbnails in the cache
    evaluate_s = core_seconds(folder, "evaluate", "given", images)
    adapt_s = core_seconds(folder, "adapt", "given", images, "--to", "adapted")
    return [f"{evaluate_s:.1f}", f"{adapt_s:.1f}", f"{adapt_s / evaluate_s:.1f}"]


def main() -> None:
    """Print the table."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path)
    parser.add_argument("images", type=int, nargs="+")
    given, where = parser.parse_args(), here()
    folder = given.folder.absolute() / "-".join(["adapting", *map(str, given.images)])
    made_up.prepare(folder, [TRAINING_IMAGES, *given.images], CLASSES)
    if not (folder / "runs/given").exists():
        train(folder)
    rows = [[f"{images:,}", *measure(folder, owner)] for owner, images in enumerate(given.images, start=1)]
    print(table(["images", "`evaluate`, core-seconds", "`adapt`, core-seconds", "ratio"], rows), place(where), sep="\n")


if __name__ == "__main__":
    main()
