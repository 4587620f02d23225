"""Peak memory of a run with the bundled `small`: `python -m benchmarks.tower.memory [IMAGES]...`.

The images are noise, and all differ. Each number of them gets a new process and an empty cache. Needs Linux.
"""

import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path

import numpy as np
from PIL import Image

from benchmarks.machine import ROOT, here

RESULT, COUNTS = ROOT / "benchmarks" / "results" / "tower" / "memory.json", (10_000, 100_000)
CLASSES, DIM = ("boat", "car", "house", "tree"), 256
EXPERIMENT = """\
name: memory
data: {params: {root: images}, partition: {name: iid, params: {clients: 4}}}
model: {backbone: small}
method: logistic
rounds: {versions: 3, in_flight: 4, quorum: 4}
"""
RUN = """\
import resource, quorate
from quorate.data.encoding.features import Features

def peak(): return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss

def images(self, paths, encode=Features.images, **options):
    encoded = encode(self, paths, **options)
    peaks.append(peak())
    return encoded

peaks, Features.images = [], images
quorate.run("memory.yaml", verbose=False)
print(peaks[-1], peak())
"""


def draw(folder: Path, count: int) -> None:
    """Write images into a folder for each class."""
    noise = np.random.default_rng(0)
    for number in range(count):
        file = folder / CLASSES[number % len(CLASSES)] / f"{number}.png"
        file.parent.mkdir(parents=True, exist_ok=True)
        Image.fromarray(noise.integers(0, 256, (16, 16, 3), dtype=np.uint8)).save(file, compress_level=0)


def measure(count: int) -> dict[str, int]:
    """The most resident memory of a run until all images are encoded and in all, and its features in float32, in MB."""
    with tempfile.TemporaryDirectory() as folder:
        draw(Path(folder, "images"), count)
        Path(folder, "memory.yaml").write_text(EXPERIMENT, encoding="utf-8")
        env = os.environ | {"QUORATE_CACHE": f"{folder}/cache"}
        peaks = subprocess.run([sys.executable, "-c", RUN], cwd=folder, env=env, stdout=subprocess.PIPE, check=True)
    encoded, whole = (round(int(kib) * 1024 / 1e6) for kib in peaks.stdout.split())
    return {"images": count, "features_mb": round(4 * DIM * count / 1e6), "encoding_mb": encoded, "run_mb": whole}


if __name__ == "__main__":
    found = {"where": here().model_dump(mode="json"), "runs": [measure(int(n)) for n in sys.argv[1:] or COUNTS]}
    RESULT.write_text(json.dumps(found, indent=1) + "\n", encoding="utf-8")
    print(*found["runs"], sep="\n")
