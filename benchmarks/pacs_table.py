"""The table of the FedCLIP paper with its backbone: `python -m benchmarks.pacs_table PACS [ROW...]`.

Each domain is held out in turn. The preset `paper` runs as in `benchmarks.parity`. The rows `fedclip` and `logistic`
are what `quorate init` writes for OpenAI's ViT-B/32, at the last version.

The published rows are from the READMEs of the authors' repositories, jindongwang/transferlearning and
microsoft/PersonalizedFL. The latter does not define its figures; they fit the mean of all four domains.
"""

from collections.abc import Iterator, Sequence
from pathlib import Path
from statistics import fmean

import click

from benchmarks import parity
from benchmarks.new_owner import METHODS, run_without
from benchmarks.parity import DOMAINS
from quorate.cli.app import program
from quorate.infra import logs, settings

BACKBONE = "ViT-B-32:openai"
PUBLISHED_ZERO_SHOT = (95.85, 97.65, 99.70, 85.47)
ROWS = ("paper", *METHODS)


def line(name: str, held_out: Sequence[float] = (), of_all: Sequence[float] = ()) -> str:
    """A row from accuracies, 0 to 1, with each domain held out: on that domain, and the mean of all four."""
    each = [f"{100 * value:.2f}" for value in held_out] or [""] * len(DOMAINS)
    means = [f"{100 * fmean(values):.2f}" if values else "" for values in (held_out, of_all)]
    return f"| {' | '.join([name, *each, *means])} |"


def published() -> Iterator[str]:
    """The head of the table, and the authors' rows."""
    yield f"| held out | {' | '.join(DOMAINS)} | mean | mean of all four domains |"
    yield "|---" * (len(DOMAINS) + 3) + "|"
    yield line("zero-shot, published", [value / 100 for value in PUBLISHED_ZERO_SHOT])
    yield line("FedCLIP, published", of_all=[value / 100 for value in parity.PUBLISHED.values()])


def of_paper(root: Path, rounds: int) -> Iterator[str]:
    """The rows of zero-shot and of the preset `paper`."""
    cache, any_sample = settings.read().cache, ["data.params.expect=null"]
    folds = [parity.run(d, parity.planned(root, d, rounds, any_sample), rounds, cache)[0] for d in DOMAINS]
    yield line("zero-shot", [f.zero_shot[f.target] for f in folds], [fmean(f.zero_shot.values()) for f in folds])
    yield line("preset `paper`", [f.test[f.target] for f in folds], [f.mean for f in folds])


def of_init(root: Path, method: str) -> Iterator[str]:
    """The row of a method, and that of its model for visitors without zero-shot."""
    runs = [run_without(domain, root, method, BACKBONE) for domain in DOMAINS]
    held_out = [own.final or 0.0 for run in runs for own in run.scores.held_out.values()]
    yield line(f"`init --method {method}`", held_out)  # in the training domains, it tests on other images
    yield line("the same, not mixed with zero-shot", [float(run.right(0.0).mean()) for run in runs])


@click.command("pacs_table", help=__doc__)
@click.argument("root", type=click.Path(exists=True, file_okay=False, path_type=Path))
@click.argument("rows", nargs=-1, type=click.Choice(ROWS))
@click.option("--rounds", default=20, show_default=True, type=click.IntRange(1), help="Of the preset `paper`.")
def main(root: Path, rows: tuple[str, ...], rounds: int) -> None:
    logs.setup("error")
    for part in (published(), *(of_paper(root, rounds) if r == "paper" else of_init(root, r) for r in rows or ROWS)):
        click.echo("\n".join(part))


if __name__ == "__main__":
    program(main)
