"""Writes docs/photos-methods.md from the measured tables."""

from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import product
from math import sqrt
from pathlib import Path
from statistics import fmean, variance

from benchmarks import machine, markdown
from benchmarks.photos import experiments, opacus_job, private
from benchmarks.photos.layout import Rows, minus, place, table
from benchmarks.photos.results import Table, newest

PAGE = machine.ROOT / "docs" / "photos-methods.md"

INTRODUCTION = f"""\
# All methods on photographs

This page compares methods and privacy on six of the [sets of photographs](photos.md#the-sets-of-the-published-figures).
All of them get the embedding of `{experiments.BACKBONE}`, without inner blocks. Unlike the
default, the runs have [a fixed split, fp32 and 20 rounds](photos.md#with-a-fixed-split). Figures are the owners'
mean test accuracy in percent. `make bench-photos SETS=FOLDER` writes this page.

*Alone* and *pooled* are scikit-learn's logistic regression on the features of one owner or of all, with the run's
split. Validation accuracy chooses its C from five values.
"""

CONDITIONS = f"""\
## Harder conditions

The joint model of `logistic` minus pooled, in points. Means of {experiments.CONDITION_SEEDS} seeds; one seed for
100 owners. *Late*: a round closes without its slowest quarter, or without one of two owners. *Absent*: a quarter of the
tasks get no answer.
"""

PRIVACY = f"""\
## Differential privacy

[Privacy per image](privacy.md#per-image-or-patient) at delta {experiments.DELTA:g}, with four owners and seed 0. Pooled
without noise has a mean of {{pooled:.1f}}, and zero-shot of {{zero_shot:.1f}}. `quorate init` writes floor 2.

Opacus {private.OPACUS.version} takes {opacus_job.STEPS} full-batch steps on the pooled features, with the clipping norm
{opacus_job.CLIP}, no bias and, unlike Quorate, no private centring. Validation images choose its learning rate and
start for each set and epsilon; on trashnet the lowest rate won. Quorate's one setting was tuned on the training and
validation images of these sets.

Opacus has {opacus_job.DRAWS} draws of the noise. Quorate has {{draws}}, too few to settle 2 points: their
standard deviation is {{spread}} at the three epsilons.
"""

ICONS = f"""\
## Icons

The examples `demo` (40 rounds) and `logistic` (20 rounds), with the bundled model. Means of {experiments.SEEDS} seeds.
"""

METHODS = f"""\
## All methods

Only the word after `method:` changes. Seed 0, without `evaluate.personal`. A method that needs public images gets those
of another set, which is a poor choice for distillation. `promptfl` has only
{experiments.PROMPT_VERSIONS} rounds, because each of its steps passes through the text tower. In these it gains
little where zero-shot is weak, and nothing on steel.
"""

PAPER = """\
## The experiment of the FedCLIP paper

`python -m benchmarks.photos SETS --pacs FOLDER` adds these tables. They use {images:,.0f} of the 9,991 images
of PACS, split as in the authors' code, with seed 0. Three domains train, and the one that the column names is held out.
Validation accuracy picks the version: among every 10th of 200 for the preset `paper`, and every 5th of 20 otherwise.
With art_painting held out, no version of the preset `paper` beat its untrained gate on validation.

The backbones differ: the authors use OpenAI's ViT-B/32, and these runs use SigLIP B/16. So compare each method with the
zero-shot row of its own backbone.
"""

PUBLISHED = {
    "held_out": ("On the held-out domain", "zero-shot, ViT-B/32, published", (95.85, 97.65, 99.70, 85.47)),
    "domains": ("Mean of all four domains", "FedCLIP, ViT-B/32, published", (95.15, 95.36, 95.46, 94.99)),
}

SOURCES = """\
The published rows are from the READMEs of the authors' repositories, jindongwang/transferlearning and
microsoft/PersonalizedFL. The latter does not define its figures; they fit the mean of all four domains.
"""

OPENVINO = """\
On the AMD EPYC, OpenVINO computed most of the cached features in float32, to save time. In a check they differed from
torch's by 4e-6, which is far less than the cache's rounding to half precision.
"""


def text(folder: Path) -> str:
    """The page, with the tables that are complete in a folder of results."""
    return "\n".join([INTRODUCTION, OPENVINO, *_sections(folder)])


def _sections(folder: Path) -> Iterator[str]:
    main = newest("embedding", folder)
    if found := newest("conditions", folder):
        rows = {"unchanged": _gaps(main.first_seeds(experiments.CONDITION_SEEDS), "logistic")} if main else {}
        rows |= {row: _gaps(found, row) for row in found.rows}
        yield from (CONDITIONS, table("", found, rows, "+z.1f"), place(found))
    if (found := newest("privacy", folder)) and (peer := newest("opacus", folder)):
        yield from _privacy(found, peer)
    if found := newest("methods", folder):
        yield from (METHODS, table("", found, _methods(found, main)), place(found))
    if found := newest("paper", folder):
        yield PAPER.format(images=sum(run.numbers["images"] for run in found.runs if run.row == found.rows[0]))
        yield from (*(_paper(found, number) for number in PUBLISHED), SOURCES, place(found))
    if found := newest("icons", folder):
        rows = {"zero-shot": found.means("logistic", "zero_shot")} | _methods(found, None)
        yield from (ICONS, markdown.table(list(rows), [[f"{row[0]:.1f}" for row in rows.values()]]), place(found))


def _privacy(found: Table, peer: Table) -> Iterator[str]:
    """The table, and each case in which a masked run is more than 2 points below Opacus."""
    means = {name: found.means(found.rows[0], name)[-1] for name in ("pooled", "zero_shot")}
    draws = " or ".join(map(str, sorted(set(Counter((run.row, run.column) for run in found.runs).values()))))
    spread = ", ".join(f"{_spread(found, epsilon):.1f}" for epsilon in experiments.EPSILONS)
    yield PRIVACY.format(**means, draws=draws, spread=spread)
    rows = Rows()
    for epsilon in experiments.EPSILONS:
        rows[f"{epsilon}: Opacus"] = peer.means(f"{epsilon}: Opacus", "opacus")
        rows |= {f"{epsilon}: {arm}": found.means(f"{epsilon}: {arm}", "joint") for arm in experiments.PRIVATE_ARMS}
    yield table("epsilon", found, rows)
    misses = (f"- {arm}: {_misses(rows, arm, found.columns)}\n" for arm in list(experiments.PRIVATE_ARMS)[:2])
    yield from ("More than 2 points below Opacus (epsilon):\n", "".join(misses), place(found))


def _misses(rows: Rows, arm: str, sets: Sequence[str]) -> str:
    cells = product(enumerate(sets), experiments.EPSILONS)
    missed = [f"{name} ({e})" for (i, name), e in cells if rows[f"{e}: {arm}"][i] < rows[f"{e}: Opacus"][i] - 2]
    return ", ".join(missed) or "none"


def _spread(found: Table, epsilon: float) -> float:
    """The standard deviation over the draws in points, pooled over sets and arms."""
    cells = product((f"{epsilon}: {arm}" for arm in experiments.PRIVATE_ARMS), found.columns)
    draws = ([run.numbers["joint"] for run in found.runs if (run.row, run.column) == cell] for cell in cells)
    return 100 * sqrt(fmean(variance(cell) for cell in draws if len(cell) > 1))


def _methods(found: Table, main: Table | None) -> Rows:
    """The baselines and the recommended method, and then the others from best to worst."""
    rows = {"pooled": found.means(found.rows[0], "pooled")}
    if main:
        rows["alone"] = main.first_seeds(1).means("logistic", "alone")
        rows["`logistic`"] = main.first_seeds(1).means("logistic", "joint")
    ranked = sorted(found.rows, key=lambda row: -found.means(row, "joint")[-1])
    return rows | {f"`{row}`": found.means(row, "joint") for row in ranked}


def _paper(found: Table, number: str) -> str:
    title, name, published = PUBLISHED[number]
    rows = {row: found.means(row, number) for row in found.rows}
    return table(title, found, rows | {name: [*published, fmean(published)]})


def _gaps(found: Table, row: str) -> list[float]:
    return minus(found.means(row, "joint"), found.means(row, "pooled"))
