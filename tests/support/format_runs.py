"""Four tiny runs whose answers have every optional part between them. The tests of formats share them."""

import functools
import json
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from PIL import Image

from tests.support.site_federation import TOY, command

COLOURS = {"amber": 1, "blue": -1}
ROUNDS = {"versions": 2, "in_flight": 2, "quorum": 2, "floor": 2}


def printed(line: str, code: int = 0) -> str:
    """What a command prints on stdout."""
    done = command(*line.split())
    assert done.exit_code == code, done.output or done.exception
    assert done.stdout, done.exception
    return done.stdout


def _draw() -> None:
    """Yellowish and bluish noise with an overlap, and tables of it. An error rate needs hundreds of images."""
    draw, rows = np.random.default_rng(0), []
    Path("images").mkdir()
    for number in range(400):
        name, sign = list(COLOURS.items())[number % 2]
        colour = np.array([140, 200, 140]) + draw.normal(sign * 15, 11) * np.array([1, 0, -1])
        pixels = (colour + draw.normal(0, 12, (8, 8, 3))).clip(0, 255).astype(np.uint8)
        Image.fromarray(pixels).save(f"images/{number}.png")
        rows.append(f"images/{number}.png,{name},{'ab'[number // 2 % 2]}")
    Path("all.csv").write_text("\n".join(["path,label,client", *rows]))
    Path("few.csv").write_text("\n".join(["path,label,domain", *rows[:72]]))
    several = [row.replace("amber", "amber|green") if n % 3 else row for n, row in enumerate(rows[:60])]
    Path("several.csv").write_text("\n".join(["path,labels,client", *several]))
    detailed = [f"{row},room-{n % 3},{n // 4},{'test' if n >= 48 else 'train'}" for n, row in enumerate(rows[:60])]
    Path("detailed.csv").write_text("\n".join(["path,label,client,domain,patient,split", *detailed]))
    captions = [row.replace(",", f",picture {n % 5} in ", 1) for n, row in enumerate(rows[:40])]
    Path("captions.csv").write_text("\n".join(["path,caption,client", *captions]))
    Path("new").mkdir()
    Image.new("RGB", (8, 8), "blue").save("new/blue.png")
    Path("new/broken.png").write_bytes(Path("new/blue.png").read_bytes()[:40])
    Path("new/notes.txt").write_text("no image")


def _train(name: str, table: str, data: dict[str, Any] | None = None, **keys: Any) -> None:
    data = {"name": "csv", "params": {"file": table}, **(data or {})}
    Path(f"{name}.yaml").write_text(json.dumps({"name": name, "data": data, "model": TOY, "rounds": ROUNDS, **keys}))
    printed(f"run {name}.yaml")


def _enter(patch: pytest.MonkeyPatch, folder: Path) -> None:
    patch.chdir(folder)
    patch.setenv("QUORATE_CACHE", str(folder / "cache"))


@functools.cache
def _trained(folder: Path) -> Path:
    folder.mkdir()
    with pytest.MonkeyPatch.context() as patch:
        _enter(patch, folder)
        _draw()
        _train(
            "plain",
            "few.csv",
            {"hold_out": ["b"], "partition": {"name": "iid", "params": {"clients": 2}}},
            method="fedclip",
        )
        _train("flags", "all.csv", method="logistic", evaluate={"error_rate": 0.25, "personal": True})
        _train("labels", "several.csv", method="fedavg", objective="multi_label", evaluate={"thresholds": True})
        _train("captions", "captions.csv", method="fedavg", objective="captions")
    return folder


@pytest.fixture
def runs(tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch) -> None:
    """Enter a folder with the runs `plain`, `flags` (both of them), `labels` (several, thresholds) and `captions`."""
    _enter(monkeypatch, _trained(tmp_path_factory.getbasetemp() / "formats"))
