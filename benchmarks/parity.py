"""FedCLIP's own protocol on PACS: `python -m benchmarks.parity --root PACS` prints its table beside ours.

Each domain in turn is held out; the others train the paper's preset, all of them in every round. Of the rounds, the one
with the best mean validation accuracy of the owners that train counts, the first of equal ones (the code of the paper:
github microsoft/PersonalizedFL, folder fedclip). Its test accuracies are reported: of each owner on its fifth, and of
the held-out domain on all its images. Zero-shot stands beside them, on the same images.
"""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path
from statistics import fmean

import click

from benchmarks import process
from quorate.cli.app import program
from quorate.infra import logs, settings
from quorate.orchestrator.experiment import preflight
from quorate.orchestrator.experiment.loader import plan, read_experiment
from quorate.orchestrator.storage.run_folder import Outcome
from quorate.schemas.errors import RunFailed
from quorate.schemas.experiment import Experiment
from quorate.schemas.run_records import Event

PACS = Path(__file__).parent.parent / "experiments" / "pacs.yaml"
DOMAINS = ("art_painting", "cartoon", "photo", "sketch")
PUBLISHED = {"art_painting": 95.15, "cartoon": 95.36, "photo": 95.46, "sketch": 94.99}
"""FedCLIP's rows in the readme of its code, by held-out domain, ViT-B/32. What a row means is not said there; the mean
over all four domains fits the numbers (zero-shot's is 94.67), the held-out domain alone does not (99.7 for photo)."""

OTHERS = (
    ("readme, others", "FedAVG AlexNet", "FedProx AlexNet", "FedAVG CLIP", "FedProx CLIP"),
    ("art_painting", "60.93", "59.89", "64.65", "77.81"),
    ("cartoon", "57.99", "58.88", "84.50", "87.95"),
    ("photo", "59.68", "59.41", "87.87", "89.42"),
    ("sketch", "56.14", "55.89", "89.16", "90.08"),
    ("mean", "58.69", "58.52", "81.55", "86.32"),
)
"""What else the table of the readme has. Its code was never released, so none of it is run here."""

ZERO_SHOT = 94.67
"""Of ViT-B/32 without an adapter, the mean over the whole domains: github jindongwang/transferlearning, code/clip."""
NOTES = (
    "",
    "* the held-out domain, all its images; the others each on the fifth of its own that it tests on. zero-shot: the",
    "same images without an adapter. published: FedCLIP's row in the readme of its code. What a row means it does not",
    "say; the mean over all four domains fits its numbers, the held-out domain alone does not: hence that mean here.",
)
"""What has to be known to compare the columns."""


@dataclass(frozen=True)
class Fold:
    """One held-out domain. Accuracies 0 to 1 by domain: of the chosen round, and zero-shot. validation: its mean."""

    target: str
    round: int
    validation: float
    test: dict[str, float]
    zero_shot: dict[str, float]

    @property
    def mean(self) -> float:
        """Over all four domains."""
        return fmean(self.test.values())


def planned(root: Path | None, target: str, rounds: int, overrides: Iterable[str] = ()) -> Experiment:
    """The experiment of one fold. One round more than asked: validation is measured as the next one begins."""
    changes = [f"data.hold_out=[{target}]", f"rounds.versions={rounds + 1}", "evaluate={every: 1, final: true}"]
    clients = len(DOMAINS) - 1
    changes += [f"rounds.in_flight={clients}", f"rounds.quorum={clients}", f"rounds.floor={clients}"]
    changes += [f"data.params.root={root.absolute()}"] if root else []
    return read_experiment(PACS, [*changes, *overrides])


def folded(target: str, events: Iterable[Event], rounds: int) -> Fold:
    """The chosen round of a run. Raises RunFailed if a round between 1 and `rounds` lacks an evaluation."""
    validation: dict[int, dict[str, float]] = defaultdict(dict)
    test: dict[int, dict[str, float]] = defaultdict(dict)
    zero_shot: dict[str, float] = {}
    for e in events:
        if e.event in ("accepted", "late") and "validation" in e.facts["metrics"]:
            validation[e.facts["base"]][str(e.client)] = e.facts["metrics"]["validation"]
        elif e.event == "evaluated":
            test[e.version][str(e.client)] = e.facts["accuracy"]
            if e.version == 0:
                zero_shot[str(e.client)] = e.facts["zero_shot"]
    if missing := [n for n in range(1, rounds + 1) if n not in validation or set(test[n]) != set(zero_shot)]:
        raise RunFailed(f"{target}: round {missing[0]} was not evaluated by everybody")
    means = {n: fmean(validation[n].values()) for n in range(1, rounds + 1)}
    best = max(means, key=lambda n: (means[n], -n))
    return Fold(target, best, means[best], _named(test[best]), _named(zero_shot))


def run(target: str, made: Experiment, rounds: int, cache: Path) -> tuple[Fold, Outcome]:
    """One fold, in this process. Raises RunFailed."""
    _, outcome = process.run(made, cache)
    if outcome.report.status != "finished":
        raise RunFailed(outcome.report.reason)
    return folded(target, outcome.events, rounds), outcome


def lines(folds: Iterable[Fold]) -> list[str]:
    """The table: a row per held-out domain, the held-out column with a star; percent."""
    found = list(folds)
    heads = ["target", *(d[:7] for d in DOMAINS), "mean", "zero-shot", "published", "round", "validation"]
    rows = [_row(fold) for fold in found]
    average = ["mean", *("" for _ in DOMAINS), _percent(fmean(f.mean for f in found))]
    average += [_percent(fmean(fmean(f.zero_shot.values()) for f in found))]
    average += [f"{fmean(PUBLISHED[f.target] for f in found):.2f}", "", ""]
    targets = fmean(f.test[f.target] for f in found), fmean(f.zero_shot[f.target] for f in found)
    alone = f"held-out domains alone (*): {_percent(targets[0])}, zero-shot {_percent(targets[1])}"
    ours = [*_aligned([heads, *rows, average]), f"{alone}; published zero-shot {ZERO_SHOT:.2f}"]
    return [*ours, "", *_aligned(OTHERS), *NOTES]


def _aligned(rows: Sequence[Sequence[str]]) -> list[str]:
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return ["  ".join(f"{c:<{w}}" if i == 0 else f"{c:>{w}}" for i, (c, w) in enumerate(zip(r, widths, strict=True)))
            for r in rows]  # fmt: skip


def _row(fold: Fold) -> list[str]:
    cells = [_percent(fold.test[d]) + ("*" if d == fold.target else "") for d in DOMAINS]
    means = [_percent(fold.mean), _percent(fmean(fold.zero_shot.values())), f"{PUBLISHED[fold.target]:.2f}"]
    return [fold.target, *cells, *means, str(fold.round), _percent(fold.validation)]


def _percent(share: float) -> str:
    return f"{100 * share:.2f}"


def _named(found: dict[str, float]) -> dict[str, float]:
    """By domain: a client is called after its domain and a number."""
    return {next(d for d in DOMAINS if name == d or name.startswith(f"{d}-")): a for name, a in found.items()}


@click.command("parity", help=__doc__)
@click.option("--root", type=click.Path(path_type=Path), help="The folder of PACS; data/PACS by default.")
@click.option("--weights", type=click.Path(path_type=Path), help="A local file of OpenAI's ViT-B/32.")
@click.option("--rounds", default=200, show_default=True, type=click.IntRange(1))
@click.option(
    "--set", "overrides", multiple=True, metavar="PATH=VALUE", help="Any other change of experiments/pacs.yaml."
)
def main(root: Path | None, weights: Path | None, rounds: int, overrides: tuple[str, ...]) -> None:
    logs.setup("error")
    more = (f"model.backbone.params.weights={weights.absolute()}",) if weights else ()
    environment, folds = settings.read(), []
    experiments = {target: planned(root, target, rounds, [*more, *overrides]) for target in DOMAINS}
    first = experiments[DOMAINS[0]]  # the folds differ in who is held out alone
    plan(first)
    preflight.usable_owners(first, environment)
    preflight.backbone_fingerprint(first, environment)
    for target, made in experiments.items():
        fold, _ = run(target, made, rounds, environment.cache)
        folds.append(fold)
        click.echo(f"{target}: round {fold.round} of {rounds}, mean {_percent(fold.mean)}", err=True)
    click.echo("\n".join(lines(folds)))


if __name__ == "__main__":
    program(main)
