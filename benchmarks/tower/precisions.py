"""What int8 and bf16 do to a model: `python -m benchmarks.tower.precisions SET...`, folders that `init` reads.

Each fifth of a shuffle is kept outside of the run in turn. The runs of a fold differ only in their features, and each
model answers for the features of every precision. It needs a processor without bf16, and continues after an
interruption. The figures go to benchmarks/results/tower/precisions.json, and replace a set's older ones.

With one laboratory of blood-cells in each of int8, simulated bf16 and fp32, the accuracy was 0.1 points below fp32.
The int8 scheme was chosen by the distances between the features of 20 of these images, without their labels.

The runs use the 60/20/20 split. The gain of one point on blood-cells may be chance: its standard error is 0.6.
"""

import json
import random
import shutil
import tempfile
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import chdir
from itertools import product
from pathlib import Path
from statistics import fmean, stdev
from typing import Any
from unittest.mock import patch

import click
import torch
from torch import nn

import quorate
from benchmarks.machine import here
from benchmarks.markdown import table
from benchmarks.photos.experiments import LAST_ONLY, THREE_UPDATES
from benchmarks.tower.parts import IMAGES, RESULTS
from benchmarks.tower.timing import SIGLIP
from quorate.compute import device
from quorate.data.encoding.features import Encoded, Features
from quorate.infra import logs, settings
from quorate.learning.inference.classifier import Answer
from quorate.models import _packed
from quorate.models._inner_blocks import WithStatistics
from quorate.models.open_clip import OpenClip
from quorate.pixels.decoding import find_images

SHUFFLES, FOLDS = 2, 5
FILE = RESULTS / "precisions.json"

Table = dict[Path, torch.Tensor]
"""The feature of each image, by its path in its set."""

Figures = Iterator[tuple[str, float]]
"""Shares by name, such as `accuracy int8 fp32`: of the model trained in int8, for features in fp32."""


def features(images: Path, precision: str, step: int = 1) -> Table:
    """Those of SigLIP with inner blocks, for every `step`th image. bf16 is simulated, and has a cache of its own."""
    paths, is_bf16 = find_images([images])[0][::step], precision == "bf16"
    clip = OpenClip(OpenClip.Params.model_validate(_backbone("auto" if is_bf16 else precision)["params"]))
    cache = settings.read().cache / ("simulated-bf16" if is_bf16 else "")
    with (
        patch.object(device, "has_fast_bf16", lambda _: is_bf16),
        patch.object(_packed, "_pack", _rounding_product if is_bf16 else _packed._pack),
    ):
        assert (clip.image_variant or "fp32") == precision
        rows = Features(WithStatistics(clip), cache).images(paths).features
    return {path.relative_to(images): row for path, row in zip(paths, rows, strict=True)}


def _backbone(precision: str) -> dict[str, Any]:
    return {"name": SIGLIP.name, "params": {**SIGLIP.params, "precision": precision, "reduced_decoding": False}}


def _rounding_product(layer: nn.Linear, *_: object) -> _packed.Product:
    """Like the kernels, it rounds inputs, weights and outputs to bf16, and adds in fp32."""
    weight, bias = (tensor.bfloat16().float() for tensor in (layer.weight, layer.bias))

    def rounded(x: torch.Tensor) -> torch.Tensor:
        with torch.autocast("cpu", enabled=False):
            return nn.functional.linear(x.bfloat16().float(), weight, bias).bfloat16()

    return rounded


def in_folds(images: Path, tables: Mapping[str, Table], foreign: Mapping[str, torch.Tensor]) -> Figures:
    """The figures of each fold. tables, foreign: by precision, the features of this set and of the other sets."""
    experiment = quorate.init("images", verbose=False) | {"use_all_labels": False, "evaluate": LAST_ONLY}
    zero_shot = _trained(experiment | {"method": "zero_shot", "model": {"backbone": _backbone("fp32")}}, {})
    embeddings = {name: _rows(rows, list(rows))[:, : zero_shot._classifier.widths[0]] for name, rows in tables.items()}
    yield from _figures("zero-shot", zero_shot, list(tables["fp32"]), embeddings)
    for shuffle, fold in product(range(SHUFFLES), range(FOLDS)):
        files = list(tables["fp32"])
        random.Random(shuffle).shuffle(files)
        outside = files[fold::FOLDS]
        for file in outside:
            Path("images", file).unlink()
        for arm, rows in (dict(tables) | _mixed(tables)).items():
            backbone = _backbone("int8" if arm == "int8" else "fp32")
            model = {"backbone": backbone, "inner_blocks": True, "zero_shot_for_visitors": 0}
            result = _trained(experiment | {"seed": shuffle, "model": model, "rounds": THREE_UPDATES}, rows)
            yield from _figures(arm, result, outside, {name: _rows(rows, outside) for name, rows in tables.items()})
            for name, others in foreign.items():
                yield f"foreign {arm} {name}", _unfamiliar(result._classifier._answers_to(others))
        for file in outside:
            shutil.copyfile(images / file, Path("images", file))


def _mixed(tables: Mapping[str, Table]) -> dict[str, Table]:
    """If there are features in bf16 too, each owner has another precision."""
    files, precisions = list(tables["fp32"]), list(tables.values())[::-1]
    owners = sorted({file.parent.parent for file in files})
    rows = {file: precisions[owners.index(file.parent.parent) % len(precisions)][file] for file in files}
    return {"mixed": rows} if len(owners) > 1 and "bf16" in tables else {}


def _trained(experiment: dict[str, Any], rows: Table) -> quorate.Result:
    """A run in which these features stand for those of the folder `images`."""
    encode, known = Features.images, {Path("images", file).resolve(): row for file, row in rows.items()}

    def images(self: Features, paths: Sequence[Path], *, half: bool = False) -> Encoded:
        if not known or not paths or Path.cwd() / "images" not in paths[0].resolve().parents:
            return encode(self, paths, half=half)
        return Encoded(_rows(known, [path.resolve() for path in paths]), 0)

    with patch.object(Features, "images", images):
        return quorate.run(experiment, verbose=False)


def _rows(rows: Table, files: Sequence[Path]) -> torch.Tensor:
    return torch.stack([rows[file] for file in files])


def _figures(arm: str, result: quorate.Result, files: Sequence[Path], inputs: Mapping[str, torch.Tensor]) -> Figures:
    classes = result._classifier.facts.classes
    truth = torch.tensor([classes.index(file.parent.name) for file in files])
    answers = {name: result._classifier._answers_to(x) for name, x in inputs.items()}
    found = {name: torch.stack([answer.probabilities for answer in some]) for name, some in answers.items()}
    best = {name: probabilities.max(dim=1) for name, probabilities in found.items()}
    for name, (confidence, chosen) in best.items():
        accuracy = float((chosen == truth).float().mean())
        yield f"accuracy {arm} {name}", accuracy
        yield f"gap {arm} {name}", abs(float(confidence.mean()) - accuracy)
        yield f"loss {arm} {name}", float(nn.functional.nll_loss(found[name].clamp_min(1e-12).log(), truth))
        yield f"differs {arm} {name}", float((chosen != best["fp32"].indices).float().mean())
        yield f"unfamiliar {arm} {name}", _unfamiliar(answers[name])


def _unfamiliar(answers: Sequence[Answer]) -> float:
    return fmean(bool(answer.unfamiliar) for answer in answers)


def measure(images: Path, sets: Sequence[Path], *, with_bf16: bool) -> dict[str, float]:
    """The mean of each figure times 100, and the standard error of the change in accuracy over the folds."""
    tables = {name: features(images, name) for name in ("fp32", "int8", *(["bf16"] if with_bf16 else []))}
    others = [other for other in sets if other != images]
    foreign = {
        name: torch.stack([row for other in others for row in features(other, name, step=20).values()])
        for name in (("fp32", "int8") if others else ())
    }
    found = defaultdict[str, list[float]](list)
    with tempfile.TemporaryDirectory() as folder, chdir(folder):
        shutil.copytree(images, "images")
        for name, share in in_folds(images, tables, foreign):
            found[name].append(share)
    changes = [a - b for a, b in zip(found["accuracy int8 int8"], found["accuracy fp32 fp32"], strict=True)]
    found |= {"change": changes, "error of change": [stdev(changes) / len(changes) ** 0.5]}
    return {name: round(100 * fmean(shares), 3) for name, shares in found.items()}


BY_SET = {
    "fp32": "accuracy fp32 fp32",
    "int8": "accuracy int8 int8",
    "trained in fp32, used in int8": "accuracy fp32 int8",
    "trained in int8, used in fp32": "accuracy int8 fp32",
    "class differs": "differs int8 int8",
}
BY_USE = {
    "accuracy": "accuracy",
    "gap between confidence and accuracy": "gap",
    "log loss × 100": "loss",
    "own images flagged as unfamiliar": "unfamiliar",
    "other sets flagged as unfamiliar": "foreign",
}


def summary(names: Sequence[str] = ()) -> list[str]:
    """A table by set, and a table of means over the sets. names: only these sets."""
    stored = json.loads(FILE.read_text(encoding="utf-8"))
    sets = {name: stored[name]["figures"] for name in names or stored}

    def mean(figure: str) -> str:
        return f"{fmean(figures[figure] for figures in sets.values()):.1f}"

    rows = [[name, *(f"{figures[figure]:.1f}" for figure in BY_SET.values())] for name, figures in sets.items()]
    by_set = table(["set", *BY_SET], [*rows, ["mean", *map(mean, BY_SET.values())]])
    uses = [figure.removeprefix("accuracy") for figure in BY_SET.values() if figure.startswith("accuracy")]
    rows = [[name, *(mean(figure + use) for use in uses)] for name, figure in BY_USE.items()]
    rows.append(["zero-shot accuracy", mean("accuracy zero-shot fp32"), mean("accuracy zero-shot int8"), "", ""])
    return [by_set, table(["mean of the sets", *list(BY_SET)[: len(uses)]], rows)]


@click.command(help=__doc__)
@click.argument("sets", nargs=-1, required=True, type=IMAGES)
@click.option("--bf16", multiple=True, metavar="NAME", help="Also simulate bf16 for the set of this name.")
def main(sets: tuple[Path, ...], bf16: tuple[str, ...]) -> None:
    if len(sets) < 2:
        raise click.UsageError("name two or more sets: each serves as the unfamiliar images of the others")
    logs.setup("error")
    stored = json.loads(FILE.read_text(encoding="utf-8")) if FILE.exists() else {}
    commit = here().commit
    done = {name for name, found in stored.items() if found["where"]["commit"] == commit}
    for images in sets:
        if images.name not in done:
            figures = measure(images, sets, with_bf16=images.name in bf16)
            stored[images.name] = {"figures": figures, "where": here().model_dump(mode="json")}
            FILE.write_text(json.dumps(stored, indent=1) + "\n", encoding="utf-8")
    click.echo("\n\n".join(summary([images.name for images in sets])))


if __name__ == "__main__":
    main()
