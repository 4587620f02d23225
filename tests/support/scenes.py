"""Pictures of up to two drawn things, and a table with their labels and captions."""

import csv

import numpy as np
from PIL import Image
from PIL.PngImagePlugin import PngInfo

from quorate.data.shapes import generator
from quorate.data.shapes.styles import PAINTERS

THINGS = ("boat", "fish", "house", "star", "tree")


def draw_scenes(folder, count=480):
    """Returns the table. Its three clients have equally many images."""
    random, style = np.random.default_rng(0), next(iter(PAINTERS))
    drawn = {thing: [generator.image(0, style, thing, n) for n in range(24)] for thing in THINGS}
    rows = [("path", "labels", "caption", "client", "split")]
    for n in range(count):
        split, first = (("train", 0), ("train", 6), ("val", 12), ("test", 18))[n % 4]  # no drawing is in two parts
        things = sorted(random.choice(THINGS, random.integers(1, 3), replace=False))
        pixels = np.hstack([drawn[thing][first + random.integers(6)] for thing in things])
        number = PngInfo()  # a scene may come twice, and identical test files would count once
        number.add_text("number", str(n))
        Image.fromarray(pixels).resize((64, 64)).save(folder / f"{n}.png", pnginfo=number)
        rows.append((f"{n}.png", "|".join(things), f"a {' beside a '.join(things)}", f"owner-{n % 3}", split))
    with (folder / "images.csv").open("w", newline="", encoding="utf-8") as file:
        csv.writer(file).writerows(rows)
    return folder / "images.csv"


def scenes_experiment(table, objective, method="fedavg", versions=20, **params):
    column = "caption" if objective == "captions" else "labels"
    return {
        "name": objective,
        "objective": objective,
        "data": {"name": "csv", "params": {"file": str(table), "columns": {column: column}}},
        "model": {"backbone": {"name": "tiny"}},
        "method": {"name": method, "params": params},
        "rounds": {"versions": versions, "in_flight": 3, "quorum": 3, "floor": 3},
        "evaluate": {"every": 0},
    }
