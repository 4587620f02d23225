"""For docs/reference/measurements.md: calibration, unfamiliar images, membership, and the error rate.

`logistic` chooses its penalty by the quality of its probabilities, so the temperature changed little. With 45 to 70
certifying images, three of seven sets could not promise an error rate of 5 % (without cross-validation).

Each test image has the same weight here, whereas docs/photos.md averages over owners. Setting half of the validation
images aside to certify the rate cost 0.2 points of accuracy on average.
"""

import tempfile
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cache
from itertools import product
from pathlib import Path

import click
import torch
from PIL import Image
from sklearn.metrics import roc_auc_score

from benchmarks import markdown
from benchmarks.photos import baselines, experiments, page, results
from benchmarks.photos.__main__ import FOLDER, measure
from benchmarks.photos.runner import Numbers, Runner
from benchmarks.photos.sets import sets_in
from quorate.api.functions import read
from quorate.data.encoding._statistics import UnitParts
from quorate.infra import logs, settings
from quorate.learning.inference._familiar import Distance, distance_of, outline
from quorate.learning.inference.adapter_file import Adapter
from quorate.learning.inference.classifier import Classifier, attached
from quorate.orchestrator.storage.run_folder import Version, adapter_file
from quorate.pixels.decoding import find_images
from quorate.schemas.experiment import Experiment
from quorate.schemas.messages import ALL

SEEDS, MANY_SEEDS = range(6, 11), range(6, 26)
"""The method was designed with the seeds below these."""
RATE, PLAIN, WITH_RATE = 0.05, "default", "error rate"
KNOWN_DIRECTIONS = 60
"""The third membership test ignores so many main directions of its own images."""


@click.command()
@click.argument("sets", type=FOLDER)
@click.option("--out", type=FOLDER, help="A folder for the results, in place of the checkout.")
def main(sets: Path, out: Path | None) -> None:
    """SETS has a folder for each data set. Prints the tables, and continues after an interruption."""
    folders = sets_in(sets)
    logs.set_up_library()
    with tempfile.TemporaryDirectory(prefix="quorate-bench-") as stores:
        trial = Trial(Runner(Path(stores), settings.read().cache), tuple(folders), Path(stores, "black.png"))
        Image.new("RGB", (224, 224)).save(trial.black)
        measure(cells(folders), trial.numbers, results.file_of("doubt", out or page.RESULTS))
    table = results.newest("doubt", out or page.RESULTS)
    assert table is not None
    click.echo("\n\n".join(tables(table)))


def cells(sets: Sequence[Path]) -> Iterator[experiments.Cell]:
    for row, seed, folder in product((PLAIN, WITH_RATE), MANY_SEEDS, sets):
        if seed in SEEDS or (row, folder.name) == (WITH_RATE, "eurosat"):
            evaluate = experiments.LAST_ONLY | ({"error_rate": RATE} if row == WITH_RATE else {})
            changes = {"seed": seed, "evaluate": evaluate}
            yield experiments.Cell(row, folder.name, read(experiments._proposed(folder), None, changes))


@dataclass(frozen=True, eq=False)
class Trial:
    """Trains a model, and asks it as `quorate predict` would."""

    runner: Runner
    sets: tuple[Path, ...]
    black: Path

    def numbers(self, experiment: Experiment) -> Numbers:
        outcome = self.runner._run(experiment)
        version = Version(outcome.report.version, outcome.tensors, {})
        facts, _ = adapter_file("bench", experiment.model_dump(mode="json"), outcome.events, version)
        model = attached(Adapter(facts, outcome.tensors[ALL]), self.runner._features(experiment))
        parts = self._parts(experiment)
        answers = model._answers_to(_features(model, parts["test"]))
        probabilities = torch.stack([answer.probabilities for answer in answers])
        named = [facts.classes[k] for k in probabilities.argmax(dim=1)]
        wrong = [name != path.parent.name for name, path in zip(named, parts["test"], strict=True)]
        found = {"images": float(len(wrong)), "accuracy": 1 - sum(wrong) / len(wrong)}
        if experiment.evaluate.error_rate:
            answered = [is_wrong for is_wrong, answer in zip(wrong, answers, strict=True) if not answer.unsure]
            return found | {"answered": len(answered), "wrong": sum(answered)}
        assert outcome.report.reliability and outcome.report.reliability.uncalibrated
        found["uncalibrated"] = outcome.report.reliability.uncalibrated
        found["confidence"] = float(probabilities.amax(dim=1).mean())
        others = [path for folder in self.sets if folder not in parts["test"][0].parents for path in _sample(folder)]
        for name, paths in {"own": parts["test"], "others": others, "black": [self.black]}.items():
            found[name] = sum(bool(a.unfamiliar) for a in model._answers_to(_features(model, paths))) / len(paths)
        return found | membership(outcome.tensors[ALL], *(_features(model, paths) for paths in parts.values()))

    def _parts(self, experiment: Experiment) -> dict[str, list[Path]]:
        owners = baselines.owners_in(experiment, self.runner.cache).clients.values()
        return {
            part: [owner.images.paths[i].resolve() for owner in owners for i in getattr(owner.parts, part)]
            for part in ("train", "val", "test")
        }


@cache
def _sample(folder: Path) -> list[Path]:
    """Every fifth image."""
    return find_images([folder])[0][::5]


def _features(model: Classifier, paths: Sequence[Path]) -> torch.Tensor:
    return model._image_features.images(paths).features


def membership(
    tensors: dict[str, torch.Tensor], members: torch.Tensor, known: torch.Tensor, others: torch.Tensor
) -> Numbers:
    """The AUCs with which three tests tell members from others by a model's outline.

    known: more features of the same kind, which the second and the third test compare with.
    """
    count = len(tensors["familiar.spreads"])
    widths = [members.shape[1] // count] * count
    x, known = (UnitParts(widths)(features) for features in (torch.cat([members, others]), known))
    rows = [torch.nn.functional.pad(part.double(), (0, 1), value=1.0) for part in torch.split(known, widths, dim=1)]
    theirs, ours = distance_of(tensors | outline([z.T @ z for z in rows]), widths), distance_of(tensors, widths)
    assert isinstance(theirs, Distance) and isinstance(ours, Distance)
    parts = zip(*(torch.split(t, widths, dim=-1) for t in (x, known, ours.mean)), strict=True)
    scores = {"distance": -ours(x), "reference": theirs(x) - ours(x), "mean": sum(_pull(*part) for part in parts)}
    truth = [1] * len(members) + [0] * len(others)
    return {f"member_{name}": float(roc_auc_score(truth, score)) for name, score in scores.items()}


def _pull(x: torch.Tensor, known: torch.Tensor, mean: torch.Tensor) -> torch.Tensor:
    """How far the published mean has moved towards each image, in the directions in which images vary little."""
    centre = known.mean(dim=0)
    main = torch.linalg.svd(known - centre, full_matrices=False).Vh[:KNOWN_DIRECTIONS]
    rest = (x - centre) - (x - centre) @ main.T @ main
    pull: torch.Tensor = rest @ (mean - centre) / rest.square().mean()
    return pull


def tables(table: results.Table) -> Iterator[str]:
    """Calibration, flags and membership, and the error rate."""
    names = [*table.columns, "mean"]
    accuracy, *confidences = (table.means(PLAIN, name) for name in ("accuracy", "uncalibrated", "confidence"))
    gaps = [[abs(c - a) for c, a in zip(some[:-1], accuracy, strict=False)] for some in confidences]
    gaps += [[_gap_of_runs(table, name, kind) for name in table.columns] for kind in ("uncalibrated", "confidence")]
    columns = [accuracy, confidences[1], *([*gap, sum(gap) / len(gap)] for gap in gaps)]
    head = ["set", "accuracy", "confidence", "gap before", "gap", "of one run, before", "of one run"]
    yield markdown.table(head, [[name, *(f"{c[i]:.1f}" for c in columns)] for i, name in enumerate(names)])
    shares = [table.means(PLAIN, name) for name in ("others", "own", "black")]
    aucs = [table.means(PLAIN, f"member_{name}") for name in ("distance", "reference", "mean")]
    rows = [[n, *(f"{c[i]:.1f}" for c in shares), *(f"{c[i] / 100:.2f}" for c in aucs)] for i, n in enumerate(names)]
    yield markdown.table(["set", "other sets", "own", "black", "AUC 1", "AUC 2", "AUC 3"], rows)
    head = ["set", "runs", "with a promise", "answered in %", "wrong among them in %", "runs above 5 %", "accuracy"]
    yield markdown.table(head, [_promises(table, name) for name in table.columns])


def _gap_of_runs(table: results.Table, name: str, kind: str) -> float:
    """The mean gap in points, if each run's sign is dropped first."""
    runs = [run.numbers for run in table.runs if (run.row, run.column) == (PLAIN, name)]
    return 100 * sum(abs(run[kind] - run["accuracy"]) for run in runs) / len(runs)


def _promises(table: results.Table, name: str) -> list[str]:
    runs = [run.numbers for run in table.runs if (run.row, run.column) == (WITH_RATE, name)]
    images, answered, wrong = (sum(run[number] for run in runs) for number in ("images", "answered", "wrong"))
    promised, above = sum(r["answered"] > 0 for r in runs), sum(r["wrong"] > RATE * r["answered"] for r in runs)
    error = f"{100 * wrong / answered:.1f}" if answered else "–"
    accuracy = f"{100 * sum(run['accuracy'] for run in runs) / len(runs):.1f}"
    return [name, str(len(runs)), str(promised), f"{100 * answered / images:.0f}", error, str(above), accuracy]


if __name__ == "__main__":
    main()
