"""Pictures of patients in `data/<owner>/<class>/<patient>_<number>.png`, and an experiment on them."""

import csv
from pathlib import Path

import numpy as np
from PIL import Image

from tests.support.site_federation import TOY, command

COLOURS = {"boat": (200, 60, 60), "fish": (60, 200, 60), "star": (60, 60, 200)}
BY_PATIENT = {"roles": {"group": "name:1"}}


def draw(folder, patient, count, colour=None):
    """Return the files of one patient. The folder's name gives their colour."""
    folder, random = Path(folder), np.random.default_rng(patient)
    folder.mkdir(parents=True, exist_ok=True)
    files = [folder / f"{patient}_{number}.png" for number in range(count)]
    for file in files:
        pixels = np.array(colour or COLOURS[folder.name]) + random.normal(0, 15, 3) + random.normal(0, 30, (8, 8, 3))
        Image.fromarray(pixels.clip(0, 255).astype("u1")).save(file)
    return files


def boats_and_fish(each=3, colour=None):
    """Return the files of 20 patients: `north` and `south` have five of each class."""
    folders = [f"data/{owner}/{name}" for owner in ("north", "south") for name in ("boat", "fish") * 5]
    return [file for patient, folder in enumerate(folders) for file in draw(folder, patient, each, colour)]


def experiment(params=None, corrections=None, **changes):
    data = {"name": "folder", "params": {"root": "data", **(params or {})}, "partition": {"name": "by_domain"}}
    return {
        "name": "mine", "model": {"backbone": TOY}, "method": "logistic", "use_all_labels": True,
        "data": data | ({"corrections": corrections} if corrections else {}),
        "rounds": {"versions": 3, "in_flight": 2, "quorum": 2, "floor": 1}, "evaluate": {"every": 3},
    } | changes  # fmt: skip


def said(*words):
    """Return what a command prints, as one line."""
    result = command(*words)
    assert result.exit_code == 0, result.output
    return " ".join(result.stdout.split())


def write_csv(file, header, rows):
    with Path(file).open("w", newline="") as opened:
        csv.writer(opened).writerows([header.split(","), *rows])
    return str(file)
