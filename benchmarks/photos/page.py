"""Writes docs/photos.md from the measured tables: what the experiment of `quorate init` reaches."""

from collections.abc import Iterator
from pathlib import Path

from benchmarks import machine, markdown
from benchmarks.photos import experiments, resnet
from benchmarks.photos.layout import Rows, minus, place, table
from benchmarks.photos.results import QUESTIONS, Table, newest

RESULTS, PAGE = machine.ROOT / "benchmarks" / "results", machine.ROOT / "docs" / "photos.md"

INTRODUCTION = f"""\
# Accuracy on photographs

This page shows what `quorate init` and `quorate run` reach: `logistic` on `{experiments.BACKBONE}` with [inner
blocks](backbones.md#inner-blocks). Figures are the owners' mean accuracy in percent. A set without owners of its own
gets four simulated ones, whose mixes of classes differ (Dirichlet(0.5)). The three sets with real owners come first in
each table. [Another page](photos-methods.md) compares all methods.

`make bench-photos SETS=FOLDER` writes both pages. The folder holds one data set per subfolder.
"""

DEFAULT = f"""\
## The default beside pooled data

These runs have exactly what `quorate init` writes: the image tower in int8,
[cross-validation](how-logistic-works.md#cross-validation), and rounds until the model has settled. So each image is
tested once, by a model that has learned from the other four folds. The figures are means of
{experiments.CONDITION_SEEDS} seeds.

*Pooled* is what you could do if the images were allowed to move: scikit-learn's logistic regression on the same frozen
features of all owners, with the same folds. A cross-validation within the four training folds chooses its C from five
values, and whether it takes the standardised statistics of the inner blocks or only the embedding. *Alone* is the
owner's own model as the report fits it, on the same features. *Personal* is the joint model after each owner has
adapted it (`evaluate.personal`).
"""

QUESTIONS_TEXT = """\
## Where joining helps

These are the [three questions](reports.md) with which every run ends, from the same runs.
"""

VERDICTS = """\
A run says "helped" or "hurt" only if its interval excludes zero. With a few hundred images per owner, the intervals are
wide. A difference of 5 points stayed undecided on the first question. So did one of 32 on the second, where rare
classes have few images.
"""

RECOMMENDED = f"""\
## With a fixed split

The rest of this page has `use_all_labels: false`, the tower in fp32 and 20 rounds, so that every method and baseline
has the same split 60/20/20 and the same features. These are means of {experiments.SEEDS} seeds on the test images.
Here the validation images choose the settings of *pooled*, and *alone* is the same logistic regression on one owner's
images.
"""

RESNET = f"""\
## Beside a fine-tuned ResNet

People who can pool their images often fine-tune a small network. This is `timm/{resnet.MODEL}` with all layers
trained on the pooled training images: {resnet.EPOCHS} epochs at {resnet.SIDE} pixels, with random crops, flips and
turns, and AdamW at a peak rate of {resnet.LR:g}. Validation accuracy picks the epoch. Nothing else was tuned, and a
longer training on larger images may do better. All rows have the split of seed 0.
"""

VISITORS = """\
## A new owner

Each real owner in turn is held out, and the others train. The figures are the balanced accuracy on all images of the
held-out owner, as the mean over these owners, with seed 0. The model for visitors is the one that a run without inner
blocks trains. Neither model is better everywhere: for single owners, that for visitors was between 11 points worse and
9 points better.
"""

DISTURBED = """\
## Late owners, absent owners and masks

The change of the joint model's accuracy in points, with seed 0. *Late*: a round closes without its slowest quarter, or
without one of two owners. *Absent*: a quarter of the tasks get no answer.
"""

SIGLIP2 = f"""\
## SigLIP 2

The joint model on `{experiments.SIGLIP2}`, as means of {experiments.CONDITION_SEEDS} seeds.
It gains less than half a point on the validation images, which is not worth a download of 1.5 GB. So `quorate init`
writes SigLIP.
"""

PRIVATE = """\
## Features for privacy per image

`clipped_logistic` adds noise to every number of a feature, so more numbers can cost more than they bring. These are
accuracies on the validation images, with four owners, masks, floor 4 and one draw of the noise. The statistics are not
standardised here, because their variances would have to come out of the privacy budget too. Here `blood-cells` has
simulated owners, and each type of solar cell is split in two.
"""

SETS = """\
## The sets of the published figures

They are random samples of public sets, labelled by their authors. The sets are small, so differences below 2 points on
one set and seed mean little. The defaults were chosen with these sets: most on the training and validation images of
the fixed split, and [the rule that ends a run](benchmarks.md#ending-early) on all images. So the figures are not
those of unseen sets.

| set | images | classes | owners | source |
|---|---|---|---|---|
| blood-cells | 448 | 4 | 3 laboratories | Zheng et al., and BCCD. Experts did not check the labels |
| pacs | 1,400 | 7 | 4 styles | Li et al., PACS |
| solar-cells | 700 | 2 | 2 cell types | Buerhop-Lutz, Deitsch et al., ELPV |
| brain-mri | 800 | 4 | simulated | Bhuvaji et al. It has near copies, so it only compares methods |
| eurosat | 1,000 | 10 | simulated | Helber et al., EuroSAT |
| steel | 600 | 6 | simulated | Song and Yan, NEU surface defects |
| trashnet | 700 | 6 | simulated | Thung and Yang, TrashNet |
"""


def text(folder: Path) -> str:
    """The page, with the tables that are complete in a folder of results."""
    return "\n".join([INTRODUCTION, *_sections(folder), SETS])


def _sections(folder: Path) -> Iterator[str]:
    if found := newest("default", folder):
        yield from (DEFAULT, table("", found, _default(found)), place(found))
        yield from (QUESTIONS_TEXT, table("", found, _questions(found)), VERDICTS, _verdicts(found))
    if (main := newest("recommended", folder)) is None:
        return
    yield from (RECOMMENDED, table("", main, _recommended(main)), place(main))
    if found := newest("resnet", folder):
        yield from (RESNET, table("", found, _resnet(found, main.like(found))), place(found))
    if found := newest("visitors", folder):
        names = {"held_out_visitors": "the model for visitors", "held_out_owners": "the owners' model"}
        yield from (VISITORS, table("", found, _named(found, names)), place(found))
    if found := newest("disturbed", folder):
        calm = main.like(found).means("logistic", "joint")
        rows = {row: minus(found.means(row, "joint"), calm) for row in found.rows}
        yield from (DISTURBED, table("", found, rows, "+z.1f"), place(found))
    if found := newest("siglip2", folder):
        yield from (SIGLIP2, table("", found, _siglip2(found, main.like(found))), place(found))
    if found := newest("private_features", folder):
        rows = {row: found.means(row, "validation") for row in found.rows}
        yield from (PRIVATE, table("epsilon", found, rows), place(found))


def _named(found: Table, names: dict[str, str]) -> Rows:
    return {name: found.means("logistic", number) for number, name in names.items()}


def _questions(found: Table) -> Rows:
    rows = Rows()
    for key, words in QUESTIONS.items():
        rows |= _named(found, {f"{key}_alone": f"{words}: alone", f"{key}_joint": f"**{words}: joint**"})
    return rows


def _verdicts(found: Table) -> str:
    """How many runs have said what."""
    lines = []
    for key, words in QUESTIONS.items():
        signs = [run.numbers[f"{key}_sign"] for run in found.runs]
        lines.append([words, *(str(signs.count(sign)) for sign in (1, 0, -1))])
    return markdown.table([f"of {len(found.runs)} runs", "joining helped", "undecided", "joining hurt"], lines)


def _default(found: Table) -> Rows:
    names = {
        "zero_shot": "zero-shot",
        "own_images_alone": "alone",
        "pooled": "pooled",
        "joint": "**`logistic`, joint**",
        "personal": "`logistic`, personal",
    }
    return _named(found, names) | {"rounds": [mean / 100 for mean in found.means("logistic", "versions")]}


def _recommended(found: Table) -> Rows:
    names = {
        "zero_shot": "zero-shot",
        "alone": "alone",
        "pooled": "pooled",
        "embedding": "`logistic` without inner blocks",
        "joint": "**`logistic`, joint**",
    }
    return _named(found, names)


def _resnet(found: Table, main: Table) -> Rows:
    rows = {"ResNet-18, fine-tuned on pooled images": found.means("resnet", "resnet")}
    return rows | _named(main, {"joint": "**`logistic`, joint**"})


def _siglip2(found: Table, main: Table) -> Rows:
    numbers = {"zero_shot": "zero-shot", "validation": "validation images", "joint": "test images"}
    rows = Rows()
    for number, name in numbers.items():
        rows |= {
            f"{name}: SigLIP": main.means("logistic", number),
            f"{name}: SigLIP 2": found.means("logistic", number),
        }
    return rows
