"""The method `lora` beside `logistic`, on images that neither run has seen: docs/lora.md."""

import json
import shutil
import time
from collections import defaultdict
from contextlib import chdir
from pathlib import Path
from statistics import fmean
from typing import Any

import click
import numpy as np
import yaml

import quorate
from benchmarks.photos.experiments import LAST_ONLY
from quorate.infra import logs
from quorate.schemas.names import reading

FOLDER = click.Path(file_okay=False, resolve_path=True, path_type=Path)


@click.command()
@click.argument("images", type=FOLDER)
@click.argument("out", type=FOLDER)
@click.option("--backbone", default="ViT-B-32-quickgelu:openai", help="As for `quorate init`.")
@click.option("--half", default=1, type=click.IntRange(0, 1), help="The half to train on. Half 0 chose the settings.")
@click.option("--without", default="", help="An owner that takes no part. All its images are scored.")
@click.option("--most", type=click.IntRange(1), help="Train on at most so many images. All others are scored.")
@click.option("--changes", default="{}", help="Keys of the experiment of lora, in YAML.")
def main(images: Path, out: Path, **options: Any) -> None:
    """IMAGES has class folders, perhaps for each owner. The new folder OUT gets half of them, and the two runs."""
    logs.set_up_library()
    outside = copy_half(images, out / "images", options["half"], options["without"], options["most"])
    with chdir(out):
        for method, changes in ("logistic", {}), ("lora", yaml.safe_load(options["changes"])):
            written = quorate.init("images", method=method, backbone=options["backbone"], verbose=False)
            began = time.process_time()
            result = quorate.run(written | {"name": method, "evaluate": LAST_ONLY} | changes, verbose=False)
            minutes = round((time.process_time() - began) / 60, 1)
            click.echo(json.dumps({"method": method, "cpu_minutes": minutes} | scores(result, outside)))


def copy_half(images: Path, target: Path, half: int, without: str = "", most: int | None = None) -> list[Path]:
    """Return the other files."""
    files = sorted(path for path in images.rglob("*") if path.is_file())
    drawn = (files[place] for place in np.random.default_rng(0).permutation(len(files))[half::2][:most])
    inside = {file for file in drawn if file.parents[1].name != without}
    for file in inside:
        copy = target / file.relative_to(images)
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(file, copy)
    return [file for file in files if file not in inside]


def scores(result: quorate.Result, files: list[Path]) -> dict[str, float]:
    """Return in percent each owner's accuracy, their mean, and by how much the confidence exceeds the accuracy."""
    right, gaps = defaultdict[str, list[bool]](list), []
    for file, row in zip(files, result.predict_proba(files), strict=True):
        is_right = reading(result.classes[int(row.argmax())]) == reading(file.parent.name)
        right[file.parents[1].name].append(is_right)
        gaps.append(float(row.max()) - is_right)
    owners = {owner: fmean(answers) for owner, answers in right.items()}
    shares = owners | {"mean": fmean(owners.values()), "overconfidence": fmean(gaps)}
    return {name: round(100 * share, 1) for name, share in shares.items()}


if __name__ == "__main__":
    main()
