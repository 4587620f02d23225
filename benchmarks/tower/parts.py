"""The parts of the benchmark, and its table."""

import json
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from itertools import chain
from pathlib import Path
from statistics import median

import click

from benchmarks.markdown import table
from benchmarks.tower import encoding, lora
from benchmarks.tower.timing import QUORATE, SIGLIP, Row
from quorate.compute.device import use_exact_arithmetic
from quorate.infra import logs
from quorate.infra.plugins import load
from quorate.models._clip import Clip
from quorate.schemas.base import Choice

RESULTS = Path(__file__).parents[1] / "results" / "tower"
IMAGES = click.Path(exists=True, file_okay=False, resolve_path=True, path_type=Path)


@dataclass(frozen=True)
class Subject:
    """What is measured: a backbone, and image files."""

    clip: Clip
    paths: list[Path]


Part = Callable[[Subject], Iterable[Row]]
"""Measures some lines of the table."""

ON_CPU: dict[str, Part] = {
    "texts": lambda s: chain(*(encoding.class_texts(s.clip, count, 11) for count in (2, 10))),
    "small": lambda s: encoding.files(s.clip, s.paths[:3], 5),
    "files": lambda s: encoding.files(s.clip, s.paths[:8], 3),
    "limit": lambda s: encoding.limit(s.clip, s.paths[0], 9),
    "lora": lambda s: chain(*(lora.last_blocks(s.clip, s.paths[:8], blocks, 3) for blocks in (1, 2))),
}
ON_GPU: dict[str, Part] = {name: part for name, part in ON_CPU.items() if name != "limit"} | {
    "files": lambda s: encoding.files(s.clip, s.paths[:1000], 3),
    "lora": lambda s: lora.last_blocks(s.clip, s.paths[:256], 2, 3),
}


def record(images: Path, parts: Mapping[str, Part], results: Path, backbone: Choice = SIGLIP) -> str:
    """Measure some parts, and save each beside the others in the file. Returns the table of all."""
    logs.setup("error")
    use_exact_arithmetic()
    paths = sorted(path for path in images.rglob("*") if path.suffix in (".jpg", ".png"))
    subject = Subject(load("quorate.models", backbone), paths)
    stored = json.loads(results.read_text(encoding="utf-8")) if results.exists() else {}
    for name, part in parts.items():
        stored[name] = [row.model_dump(mode="json") for row in part(subject)]
        results.write_text(json.dumps(stored, indent=1) + "\n", encoding="utf-8")
    return summary(results)


def summary(results: Path) -> str:
    """The table of the stored results."""
    stored = json.loads(results.read_text(encoding="utf-8"))
    cells = [
        [row.work, f"{median(row.seconds[QUORATE]):.2f}",
         ", ".join(f"{row.ratio(peer):.2f} × {peer}" for peer in row.seconds if peer != QUORATE)]
        for name in ON_CPU
        for row in map(Row.model_validate, stored.get(name, []))
    ]  # fmt: skip
    return table(["work", "seconds", "time beside peers"], cells)
