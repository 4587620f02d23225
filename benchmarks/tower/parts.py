"""The parts of the benchmark, and its table."""

import json
from collections.abc import Callable, Iterable, Mapping
from itertools import chain
from pathlib import Path
from statistics import median

import click

from benchmarks.markdown import table
from benchmarks.tower import encoding, lora, runs
from benchmarks.tower.timing import BACKBONE, QUORATE, Row
from quorate.infra import logs
from quorate.schemas.base import Choice
from quorate.workers.device import use_exact_arithmetic
from quorate.workers.models._clip import Clip
from quorate.workers.plugins import load

RESULTS = Path(__file__).parents[1] / "results" / "tower"
IMAGES = click.Path(exists=True, file_okay=False, resolve_path=True, path_type=Path)

Part = Callable[[Clip, Path, list[Path]], Iterable[Row]]
"""From the backbone, the folder of images and its files to lines of the table."""

ON_CPU: dict[str, Part] = {
    "predict": lambda clip, images, paths: runs.prediction(clip, images, paths[0], 9),
    "texts": lambda clip, *_: chain(*(encoding.class_texts(clip, count, 5) for count in (2, 10))),
    "small": lambda clip, _, paths: encoding.files(clip, paths[:3], 5, runtimes=False),
    "files": lambda clip, _, paths: encoding.files(clip, paths[:8], 3, runtimes=True),
    "lora": lambda clip, _, paths: chain(*(lora.last_blocks(clip, paths[:24], blocks, 1) for blocks in (1, 2))),
    "second": lambda clip, images, _: runs.second_run(clip, images, 3),
}
ON_GPU: dict[str, Part] = ON_CPU | {
    "files": lambda clip, _, paths: encoding.files(clip, paths[:1000], 3, runtimes=False),
    "lora": lambda clip, _, paths: lora.last_blocks(clip, paths[:256], 2, 3),
}


def record(images: Path, parts: Mapping[str, Part], results: Path) -> str:
    """Measure some parts, and save each beside the others in the file. Returns the table of all."""
    logs.setup("error")
    use_exact_arithmetic()
    clip = load("quorate.workers.models", Choice(name="open_clip", params={"repo": BACKBONE}))
    paths = sorted(path for path in images.rglob("*") if path.suffix in (".jpg", ".png"))
    stored = json.loads(results.read_text(encoding="utf-8")) if results.exists() else {}
    for name, part in parts.items():
        stored[name] = [row.model_dump(mode="json") for row in part(clip, images, paths)]
        results.write_text(json.dumps(stored, indent=1) + "\n", encoding="utf-8")
    return summary(results)


def summary(results: Path) -> str:
    """The table of docs/backbones.md."""
    stored = json.loads(results.read_text(encoding="utf-8"))
    cells = [
        [row.work, f"{median(row.seconds[QUORATE]):.2f}",
         ", ".join(f"{row.ratio(peer):.2f} × {peer}" for peer in row.seconds if peer != QUORATE)]
        for name in ON_CPU
        for row in map(Row.model_validate, stored.get(name, []))
    ]  # fmt: skip
    return table(["work", "seconds", "time beside peers"], cells)
