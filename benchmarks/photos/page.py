"""Writes the generated parts of docs/photos.md from the measured tables."""

from collections.abc import Callable, Iterator, Mapping
from pathlib import Path

from benchmarks import machine, markdown
from benchmarks.photos import all_methods, choice, experiments, unseen_owner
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
        _methods: ("methods", "prompts"),
        choice.section: ("methods", "choice"),
        unseen_owner.section: ("unseen",),
    }
    fixed_split: Sections = {
        _fixed_split: ("recommended",),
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
    rows["rounds"] = [mean / 100 for mean in found.means("logistic", "versions")]
    return f"""## The default beside pooled data

`python -m benchmarks.photos SETS --table default` tests each image once, by cross-validation. These are means of
{experiments.CONDITION_SEEDS} seeds. {markdown.by_commit(found.where)}

{_table(found, rows)}
*Pooled* is scikit-learn's logistic regression on all owners' frozen features, with the same folds. A nested
cross-validation chooses its penalty, and whether it uses inner blocks. *Local-only* is each owner's own model.
*Personal* is the joint model after each owner has adapted it.
"""


def _questions(found: Table) -> str:
    rows = Rows()
    for key, words in list(QUESTIONS.items())[1:]:
        rows |= _named(found, {f"{key}_alone": f"{words}: local-only", f"{key}_joint": f"**{words}: joint**"})
    signs = {words: [run.numbers[f"{key}_sign"] for run in found.runs] for key, words in QUESTIONS.items()}
    counts = [[words, str(each.count(1)), str(each.count(-1))] for words, each in signs.items()]
    return f"""## Where joining helps

Every run answers [three questions](reports.md#the-three-questions). The table above shows the first, and this one shows
the other two.

{_table(found, rows)}
![The local-only and the joint model on each set](images/photos.png)

- **Balanced accuracy** gives each class the same weight. By that measure, joining helps a lot only on the last four
  sets, whose owners are simulated.
- **The other owners' images** show how badly a local-only model transfers. The other owners' local-only models classify
  each owner's test images, and so does the joint model. All these owners trained the joint model, so its row repeats
  the table above. It says nothing about [a new owner](#a-new-owner).

With a few hundred images per owner, even a large gain may not be significant. This table counts how many of the
{len(found.runs)} runs found a significant difference between the joint and the local-only model:

{markdown.table(["question", "significant gain", "significant loss"], counts).strip()}
"""


def _fixed_split(found: Table) -> str:
    rows = _named(found, {"pooled": "pooled", "embedding": "`logistic` without inner blocks", "joint": JOINT})
    return f"""## Inner blocks

`make bench-photos SETS=FOLDER` also measures what the features of intermediate layers add. These runs have a 60/20/20
split, fp32 and 20 rounds, and the table has means of {experiments.SEEDS} seeds. {markdown.by_commit(found.where)}

{_table(found, rows)}"""


def _visitors(found: Table) -> str:
    gains = [100 * (run.numbers["held_out_owners"] - run.numbers["held_out_visitors"]) for run in found.runs]
    return f"""For a new owner, who took no part, inner blocks changed the balanced accuracy by {min(gains):+.0f} to
{max(gains):+.0f} points.
"""


def _siglip2(found: Table, main: Table) -> str:
    validation, test = (_mean(found, number=n) - _mean(main.like(found), number=n) for n in ("validation", "joint"))
    return f"""## SigLIP 2

The same command replaces SigLIP with SigLIP 2 on {len(found.columns)} sets, with {experiments.CONDITION_SEEDS} seeds.
That changes the validation accuracy by {validation:+.1f} points, and the test accuracy by {test:+.1f}.
So `init` chooses SigLIP, which is smaller.
"""


def _methods(found: Table, prompts: Table) -> str:
    rows = {all_methods.label(row): found.means(row, "joint") for row in found.rows} | {
        "*pooled*": found.means("logistic", "pooled")
    }
    images = sum(run.numbers["images"] for run in found.runs if run.row == "logistic")
    return f"""## All methods

`python -m benchmarks.photos SETS --table methods` takes the sets with real owners, and sets a third of each aside.
Every method runs once on the rest, with the file from `init` and its own name after `method:`. Each owner's model
then classifies its share of the same {images:,.0f} images. {markdown.by_commit(found.where)}

{_table(found, dict(sorted(rows.items(), key=lambda row: -row[1][-1])))}
- **The table compares Quorate's defaults, and not the papers' ideas.** `logistic`, `fedclip` and *pooled* train on
  all of the run's images, and the methods with [standardised features](methods.md#standardised-features) on seven
  eighths. We chose the settings of these on the training images of all sets but `pacs`. We had seen an earlier
  table when we chose the last ones, so the figures may flatter these methods a little.
- `gda`, `ridge` and `local_only` read only the embedding, and train on 60 %. So use the first table to
  judge what joining gains.
- `promptfl` is slow, so `--table prompts` gives it only {all_methods.PROMPT_VERSIONS} rounds. Its mean was
  {_mean(prompts, "promptfl"):.1f} %. {markdown.by_commit(prompts.where)}
- Methods that need public images got those of another set, which is a poor choice for distillation.
- [`lora`](lora.md#measurements) and [`clipped_logistic`](private-runs.md#the-cost-in-accuracy) have their own
  measurements.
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
