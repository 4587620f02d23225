"""Writes the generated parts of docs/photos.md from the measured tables."""

from collections.abc import Callable, Iterator, Mapping
from pathlib import Path

from benchmarks import machine, markdown
from benchmarks.photos import all_methods, choice, experiments
from benchmarks.photos.results import QUESTIONS, Table, newest

RESULTS, PAGE = machine.ROOT / "benchmarks" / "results", machine.ROOT / "docs" / "photos.md"
JOINT = "**`logistic`, joint**"

Rows = dict[str, list[float]]
Sections = Mapping[Callable[..., str], tuple[str, ...]]
"""What writes each section, and the tables that it needs."""


def text(folder: Path) -> str:
    """The page, with the sections whose tables are complete in a folder of results."""
    default: Sections = {
        _default: ("default",),
        _questions: ("default",),
        _methods: ("methods", "prompts", "choice"),
        choice.section: ("methods", "choice"),
    }
    fixed_split: Sections = {
        _inner_blocks: ("recommended",),
        _visitors: ("visitors",),
        _siglip2: ("siglip2", "recommended"),
    }
    return markdown.with_generated(PAGE, *("\n".join(_written(part, folder)) for part in (default, fixed_split)))


def _written(sections: Sections, folder: Path) -> Iterator[str]:
    for write, names in sections.items():
        tables = [newest(name, folder) for name in names]
        if all(tables):
            yield write(*tables)


def _default(found: Table) -> str:
    names = {"zero_shot": "zero-shot", "own_images_alone": "local-only", "pooled": "pooled", "joint": JOINT}
    rows = _named(found, names | {"personal": "`logistic`, personal"})
    return f"""## The default beside pooled data

Each image is tested once, by cross-validation. These are means of {experiments.CONDITION_SEEDS} seeds.
{markdown.stamp(found.where)}

{_table(found, rows)}
*Local-only* is each owner's own model. *Pooled* is scikit-learn's tuned logistic regression on all owners' features in
one place. *Personal* is the joint model after each owner has adapted it.
"""


def _questions(found: Table) -> str:
    names = {
        "equal_classes_alone": "balanced accuracy: local-only",
        "equal_classes_joint": "**balanced accuracy: joint**",
        "other_owners_alone": "other owners' images: local-only",
    }
    own, balanced, others = (_significant(found, key) or "none" for key in QUESTIONS)
    losses = sum(_significant(found, key, -1) for key in QUESTIONS)
    return f"""## Where joining helps

On an owner's own images, joining gains little. Every run also answers
[two more questions](reports.md#the-three-questions):

{_table(found, _named(found, names))}
Balanced accuracy gives each class the same weight. By that measure, joining helps a lot only on the last four sets,
whose owners are simulated. The last row shows how badly a local-only model transfers to the other owners; compare it
with the joint model in the first table.

![The local-only and the joint model on each set](images/photos.png)

With a few hundred images per owner, even a large gain may not be significant. Of the {len(found.runs)} runs,
{others} gained significantly on the other owners' images, {own} on the owners' own images, and {balanced} in balanced
accuracy. There were {losses or "no"} significant losses.
"""


def _significant(found: Table, question: str, sign: int = 1) -> int:
    return sum(run.numbers[f"{question}_sign"] == sign for run in found.runs)


def _inner_blocks(found: Table) -> str:
    *without, mean_without = found.means("logistic", "embedding")
    *inner, mean_inner = found.means("logistic", "joint")
    gains = [after - before for before, after in zip(without, inner, strict=True)]
    return f"""## Inner blocks

[Inner blocks](accuracy.md#inner-blocks) added {mean_inner - mean_without:.1f} points on average, and between
{min(gains):.1f} and {max(gains):.1f} on each of {len(gains)} sets (`--table recommended`).
{markdown.stamp(found.where)}
"""


def _visitors(found: Table) -> str:
    gains = [100 * (run.numbers["held_out_owners"] - run.numbers["held_out_visitors"]) for run in found.runs]
    return f"""For a new owner, they changed the balanced accuracy by {min(gains):+.0f} to {max(gains):+.0f} points
(`--table visitors`).
"""


def _siglip2(found: Table, main: Table) -> str:
    validation, test = (_mean(found, number=n) - _mean(main.like(found), number=n) for n in ("validation", "joint"))
    return f"""## SigLIP 2

On {len(found.columns)} sets, SigLIP 2 changed the validation accuracy by {validation:+.1f} points, and the test
accuracy by {test:+.1f} (`--table siglip2`). {markdown.stamp(found.where)}
"""


def _methods(found: Table, prompts: Table, dealt: Table) -> str:
    means = {row: _mean(found, row) for row in found.rows}
    ranked = sorted(means, key=lambda row: -means[row])
    rows = [[all_methods.label(row), f"{means[row]:.1f}", *choice.accuracies(dealt, row)] for row in ranked]
    images = sum(run.numbers["images"] for run in found.runs if run.row == "logistic")
    stamps = " ".join(dict.fromkeys(markdown.stamp(table.where) for table in (found, dealt)))
    return f"""## All methods

With `--table methods`, each method runs once on the sets with real owners, and classifies the same {images:,.0f}
held-out images. Pooled data reach {_mean(found, number="pooled"):.1f} % there. {stamps}

{markdown.table(["", "real owners", *choice.DEALS], rows)}
**The table compares Quorate's defaults, and not the papers' ideas.** We tuned most methods with three of these sets,
which may flatter them. `logistic` and `fedclip` train on all of a run's images, and most others on seven eighths.
`gda`, `ridge` and `local_only` train on 60 % and have no inner blocks. Distillation used another set as its
public images, which is a poor choice.

`promptfl` is slow, and reached {_mean(prompts, "promptfl"):.1f} % in {all_methods.PROMPT_VERSIONS} rounds
(`--table prompts`). {markdown.stamp(prompts.where)}
"""


def _mean(found: Table, row: str = "logistic", number: str = "joint") -> float:
    return found.means(row, number)[-1]


def _named(found: Table, names: dict[str, str]) -> Rows:
    return {name: found.means("logistic", number) for number, name in names.items()}


def _table(found: Table, rows: Rows) -> str:
    """A column for each set, and one for the mean."""
    heads = [column.replace("|", "\\|") for column in found.columns]
    lines = [[name, *(f"{value:.1f}" for value in values)] for name, values in rows.items()]
    return markdown.table(["", *heads, "mean"], lines)
