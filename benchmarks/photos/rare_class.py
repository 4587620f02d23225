"""What a run says and delivers with two tiny owners and a rare class: docs/accuracy.md.

Each class in turn has 12 images, and the others 40. Two owners have three images each, and a third has the rest.
All other images of the set are the fresh ones, weighted like the classes of the run.
"""

import shutil
from contextlib import chdir
from dataclasses import replace
from pathlib import Path
from random import Random
from statistics import fmean
from tempfile import TemporaryDirectory
from typing import Any

import click
import yaml

import quorate
from benchmarks import markdown
from benchmarks.photos.experiments import LAST_ONLY
from quorate.infra import logs, settings
from quorate.learning.inference.adapter_file import Adapter, of_group, read_adapter
from quorate.learning.inference.classifier import classifier
from quorate.schemas.messages import VISITORS
from quorate.schemas.names import reading

RARE, COMMON = 12, 40
TINY_OWNERS = ["practice-a"] * 3 + ["practice-b"] * 3


@click.command(help=__doc__)
@click.argument("sets", nargs=-1, required=True, type=click.Path(exists=True, resolve_path=True, path_type=Path))
@click.option("--method", default="fedclip")
@click.option("--changes", default="{}", help="Keys of the experiment, in YAML.")
def main(sets: tuple[Path, ...], method: str, changes: str) -> None:
    logs.set_up_library()
    rows: dict[str, dict[str, float]] = {}
    for root in sets:
        files = sorted(path for path in root.rglob("*") if path.is_file())
        for rare in sorted({file.parent.name for file in files}):
            with TemporaryDirectory(prefix="quorate-bench-") as folder, chdir(folder):
                rows[f"{root.name}: {rare}"] = measure(files, rare, method, **yaml.safe_load(changes))
    head = list(next(iter(rows.values())))
    rows["mean"] = {column: fmean(row[column] for row in rows.values()) for column in head}
    cells = [[name, *(f"{100 * value:.1f}" for value in row.values())] for name, row in rows.items()]
    click.echo(markdown.table(["rare class", *head], cells))


def measure(files: list[Path], rare: str, method: str, **changes: Any) -> dict[str, float]:
    """Return how far the reported accuracies are off, and each model's recall of the rare class."""
    sizes = {file.parent.name: COMMON for file in files} | {rare: RARE}
    fresh = _deal(files, sizes, Random(rare))
    experiment = quorate.init("images", method=method, verbose=False)
    result = quorate.run(experiment | {"evaluate": LAST_ONLY}, verbose=False, **changes)
    report, model = result.details, read_adapter(result.adapter_file)
    assert report.overall and report.visitors and report.accuracy.mean is not None
    true, overall = (
        fmean([_recall(model, fresh[name]) for name in sizes], list(sizes.values())),
        report.overall.accuracy,
    )
    visitors = of_group(model, VISITORS)
    shares = {"unmixed": 0.0, "fixed share": report.visitors.asked, "delivered": report.visitors.share}
    return {
        "error of the mean": abs(report.accuracy.mean - true),
        "error over all images": abs(overall.value - true),
        "interval holds": overall.low <= true <= overall.high,
        "share": report.visitors.share,
        "main": _recall(model, fresh[rare]),
        **{name: _recall(_with_share(visitors, share), fresh[rare]) for name, share in shares.items()},
        "warned": bool(report.visitors.lost),
    }


def _deal(files: list[Path], sizes: dict[str, int], random: Random) -> dict[str, list[Path]]:
    """Copy so many images of each class to the owners, and return the others."""
    shuffled = random.sample(files, len(files))
    by_class = {name: [file for file in shuffled if file.parent.name == name] for name in sizes}
    used = [file for name, size in sizes.items() for file in by_class[name][:size]]
    for number, file in enumerate(random.sample(used, len(used))):
        folder = Path("images", TINY_OWNERS[number] if number < len(TINY_OWNERS) else "clinic", file.parent.name)
        folder.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(file, folder / f"{random.getrandbits(48):x}{file.suffix}")
    return {name: by_class[name][size:] for name, size in sizes.items()}


def _with_share(adapter: Adapter, share: float) -> Adapter:
    return replace(adapter, facts=adapter.facts.model_copy(update={"zero_shot_share": share}))


def _recall(adapter: Adapter, files: list[Path]) -> float:
    model = classifier(adapter, settings.read().cache)
    answers = model.module(model._image_features.images(files).features).argmax(dim=1).tolist()
    return fmean(reading(adapter.facts.classes[answer]) == reading(files[0].parent.name) for answer in answers)


if __name__ == "__main__":
    main()
