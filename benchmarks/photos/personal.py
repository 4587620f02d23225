"""What an owner's personal model wins back after a private run: docs/reference/measurements.md.

Each owner adds all the noise. Its models are scored on images outside the run: its own, and those of the other owners.
"""

import shutil
from collections import defaultdict
from collections.abc import Iterator, Mapping
from contextlib import chdir
from pathlib import Path
from statistics import fmean
from tempfile import TemporaryDirectory

import click
import numpy as np
import torch

import quorate
from benchmarks import markdown
from quorate.compute.tensors import omit
from quorate.infra import logs
from quorate.learning.inference.classifier import Classifier, attached, readable
from quorate.orchestrator.storage.model_lookup import Wanted
from quorate.schemas.adapter import PERSONAL
from quorate.schemas.names import reading
from quorate.use.open_model import Opened, open_model

FOLDS, OWNERS, ALPHA = 5, 4, 0.5
"""A set without folders for owners gets so many, with a Dirichlet distribution over the classes."""
COLUMNS = [(images, model) for images in ("own", "others'") for model in ("alone", "joint", "personal")]


@click.command()
@click.argument("sets", nargs=-1, required=True, type=click.Path(exists=True, resolve_path=True, path_type=Path))
@click.option("--method", default="logistic", show_default=True)
@click.option("--epsilon", default=8.0, show_default=True)
@click.option("--seeds", default=1, show_default=True, help="Each draws other owners and fifths.")
def main(sets: tuple[Path, ...], method: str, epsilon: float, seeds: int) -> None:
    """Each of SETS has class folders, or a folder of them for each owner. Each fifth of it is left out in turn."""
    logs.set_up_library()
    rows: dict[str, list[float]] = {}
    for root in sets:
        right = defaultdict[tuple[str, str], list[bool]](list)
        for seed in range(seeds):
            for column, is_right in _answers(root, method, epsilon, seed):
                right[column].append(is_right)
        rows[root.name] = [100 * fmean(right[column]) for column in COLUMNS]
        click.echo(f"{root.name}: {rows[root.name]}", err=True)
    rows["mean"] = [fmean(column) for column in zip(*rows.values(), strict=True)]
    cells = [[name, *(f"{value:.1f}" for value in row)] for name, row in rows.items()]
    click.echo(markdown.table(["set", *(f"{model}, {images} images" for images, model in COLUMNS)], cells))


def _answers(root: Path, method: str, epsilon: float, seed: int) -> Iterator[tuple[tuple[str, str], bool]]:
    """For each model of each owner and each image that was left out: its column, and whether the model is right."""
    generator = np.random.default_rng(seed)
    owner_of = _owners(root, generator)
    files = [list(owner_of)[place] for place in generator.permutation(len(owner_of))]
    for fold in range(FOLDS):
        outside = files[fold::FOLDS]
        with TemporaryDirectory(prefix="quorate-bench-") as folder, chdir(folder):
            inside = {file: owner_of[file] for file in set(files) - set(outside)}
            result = _run(inside, method, epsilon, seed=FOLDS * seed + fold)
            for owner in sorted(set(inside.values())):
                with open_model(Wanted(str(result.folder), client=owner)) as opened:
                    for name, model in _models(opened).items():
                        for file, is_right in zip(outside, _right(model, outside), strict=True):
                            yield ("own" if owner_of[file] == owner else "others'", name), is_right


def _owners(root: Path, generator: np.random.Generator) -> dict[Path, str]:
    files = sorted(path for path in root.rglob("*") if path.is_file())
    if files[0].parents[1] != root:
        return {file: file.parents[1].name for file in files}
    shares = {folder: generator.dirichlet([ALPHA] * OWNERS) for folder in sorted({file.parent for file in files})}
    return {file: "abcd"[generator.choice(OWNERS, p=shares[file.parent])] for file in files}


def _run(owner_of: Mapping[Path, str], method: str, epsilon: float, seed: int) -> quorate.Result:
    for file, owner in owner_of.items():
        copy = Path("images", owner, file.parent.name, file.name)
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(file, copy)
    experiment = quorate.init("images", method=method, verbose=False)
    changes = {"evaluate": {"every": 0, "personal": True}, "privacy": {"epsilon": epsilon}, "seed": seed}
    return quorate.run(experiment | changes, verbose=False)


def _models(opened: Opened) -> dict[str, Classifier]:
    """The head of a personal model is the owner's baseline, the model of its images alone."""
    adapter, features = opened.adapter, opened.classifier.features
    joint = adapter.with_tensors(omit(adapter.tensors, PERSONAL), client=None)
    head = omit(adapter.tensors, PERSONAL + "kept", PERSONAL + "doubt") | {PERSONAL + "factor": torch.zeros(1)}
    alone = adapter.with_tensors(head)
    return {"alone": attached(alone, features), "joint": attached(joint, features), "personal": opened.classifier}


def _right(model: Classifier, files: list[Path]) -> list[bool]:
    answers = (model.facts.classes[int(row.argmax())] for row in readable(model.classify(files)))
    return [reading(answer) == reading(file.parent.name) for answer, file in zip(answers, files, strict=True)]


if __name__ == "__main__":
    main()
