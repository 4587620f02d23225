"""Peak memory of `quorate run` with the bundled `small`: `python -m benchmarks.tower.memory [IMAGES]...`.

The images are noise, and all differ. Each number of them gets a new process and an empty cache. Needs Linux.
"""

import os
import subprocess
import sys
import tempfile
from pathlib import Path

import numpy as np
from PIL import Image

CLASSES, DIM = ("boat", "car", "house", "tree"), 256
EXPERIMENT = """\
name: memory
data: {params: {root: images}, partition: {name: iid, params: {clients: 4}}}
model: {backbone: small}
method: logistic
rounds: {versions: 3, in_flight: 4, quorum: 4}
"""


def draw(folder: Path, count: int) -> None:
    """Write images into a folder for each class."""
    noise = np.random.default_rng(0)
    for number in range(count):
        file = folder / CLASSES[number % len(CLASSES)] / f"{number}.png"
        file.parent.mkdir(parents=True, exist_ok=True)
        Image.fromarray(noise.integers(0, 256, (16, 16, 3), dtype=np.uint8)).save(file, compress_level=0)


def measure(count: int) -> dict[str, float]:
    """The most resident memory of a run, and the size of its features in float32, in MB."""
    with tempfile.TemporaryDirectory() as folder:
        draw(Path(folder, "images"), count)
        Path(folder, "memory.yaml").write_text(EXPERIMENT, encoding="utf-8")
        command, env = [sys.executable, "-m", "quorate", "run", "memory.yaml"], {"QUORATE_CACHE": f"{folder}/cache"}
        with subprocess.Popen(command, cwd=folder, env=os.environ | env, stdout=subprocess.DEVNULL) as run:
            _, status, usage = os.wait4(run.pid, 0)
    if status:
        raise subprocess.CalledProcessError(os.waitstatus_to_exitcode(status), command)
    return {
        "images": count,
        "peak_mb": round(usage.ru_maxrss * 1024 / 1e6),
        "features_mb": round(4 * DIM * count / 1e6),
    }


if __name__ == "__main__":
    for images in sys.argv[1:] or (10_000, 100_000):
        print(measure(int(images)), flush=True)
