"""Writes the generated parts of docs/photos.md from the measured tables."""

from collections.abc import Callable, Iterator, Mapping
from pathlib import Path

from benchmarks import machine, markdown
from benchmarks.photos import experiments, private, resnet
from benchmarks.photos.results import QUESTIONS, Table, newest

RESULTS, PAGE = machine.ROOT / "benchmarks" / "results", machine.ROOT / "docs" / "photos.md"
JOINT = "**`logistic`, joint**"

Rows = dict[str, list[float]]
Sections = Mapping[Callable[..., str], tuple[str, ...]]
"""What writes each section, and the tables that it needs."""


def text(folder: Path) -> str:
    """The page, with the sections whose tables are complete in a folder of results."""
    default: Sections = {_default: ("default",), _questions: ("default",)}
    fixed_split: Sections = {
        _fixed_split: ("recommended",),
        _visitors: ("visitors",),
        _resnet: ("resnet", "recommended"),
        _siglip2: ("siglip2", "recommended"),
        _conditions: ("disturbed", "recommended", "conditions", "embedding"),
        _noise: ("privacy", "opacus", "private_features"),
        _methods: ("methods", "embedding"),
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

`make bench-photos SETS=FOLDER` tests each image once, by cross-validation. These are means of
{experiments.CONDITION_SEEDS} seeds. {_stamp(found)}

{_table(found, rows)}
*Pooled* is scikit-learn's logistic regression on all owners' frozen features, with the same folds. A nested
cross-validation chooses its penalty, and whether it uses inner blocks. *Local-only* is each owner's own model.
*Personal* is the joint model after each owner has adapted it.
"""


def _questions(found: Table) -> str:
    rows = Rows()
    for key, words in list(QUESTIONS.items())[1:]:
        rows |= _named(found, {f"{key}_alone": f"{words}: local-only", f"{key}_joint": f"**{words}: joint**"})
    signs = [[run.numbers[f"{key}_sign"] for run in found.runs] for key in QUESTIONS]
    first, second, third = (each.count(1) for each in signs)
    return f"""## Where joining helps

Every run answers [three questions](reports.md). The table above shows the first, and this one shows the other two.

{_table(found, rows)}
![The local-only and the joint model on each set](images/photos.png)

With each class counting the same, the gain is large only on the last four sets, whose owners are simulated.

With a few hundred images per owner, even a large gain may not be significant. Of {len(found.runs)} runs, {first} said
"helped" on the first question, {second} on the second and {third} on the third.
They said "hurt" {sum(each.count(-1) for each in signs)} times.
"""


def _fixed_split(found: Table) -> str:
    rows = _named(found, {"pooled": "pooled", "embedding": "`logistic` without inner blocks", "joint": JOINT})
    return f"""## With a fixed split

`make bench-photos` also measures this whole section. Unlike the default, these runs have a 60/20/20 split, fp32 and 20
rounds. The table has means of {experiments.SEEDS} seeds. {_stamp(found)}

{_table(found, rows)}"""


def _visitors(found: Table) -> str:
    gains = [100 * (run.numbers["held_out_owners"] - run.numbers["held_out_visitors"]) for run in found.runs]
    return f"""For an owner who took no part, inner blocks changed the balanced accuracy by {min(gains):+.0f} to
{max(gains):+.0f} points.
"""


def _resnet(found: Table, main: Table) -> str:
    return f"""### Beside a fine-tuned ResNet

On {" and ".join(found.columns)}, a ResNet-18 fine-tuned on pooled images averages
{_mean(found, "resnet", "resnet"):.1f} %, and `logistic` {_mean(main.like(found)):.1f} %. The ResNet had one seed and
{resnet.EPOCHS} epochs at {resnet.SIDE} pixels, so more tuning may do better.
"""


def _siglip2(found: Table, main: Table) -> str:
    validation, test = (_mean(found, number=n) - _mean(main.like(found), number=n) for n in ("validation", "joint"))
    return f"""### SigLIP 2

On {len(found.columns)} sets with {experiments.CONDITION_SEEDS} seeds, SigLIP 2 changes the validation accuracy by
{validation:+.1f} points, and the test accuracy by {test:+.1f}. So `init` writes the smaller SigLIP.
"""


def _conditions(disturbed: Table, main: Table, harder: Table, embedding: Table) -> str:
    late, absent, secure = (_mean(disturbed, row) - _mean(main.like(disturbed)) for row in experiments.DISTURBANCES)
    names = _mean(harder, "class names without meaning") - _mean(embedding.like(harder))
    skewed, crowd = (
        _mean(harder, row) - _mean(harder, row, "pooled") for row in ("Dirichlet(0.1), 4 owners", experiments.CROWD)
    )
    changes = {
        "rounds close without their slowest quarter": late,
        "a quarter of the tasks get no answer": absent,
        "secure aggregation": secure,
        "class names without meaning": names,
        "strongly non-IID, Dirichlet(0.1), against pooled": skewed,
        f"{experiments.CROWD}, against pooled": crowd,
    }
    return f"""### Harder conditions

{markdown.table(["condition", "change in points"], [[name, f"{change:+z.1f}"] for name, change in changes.items()])}
These are means of one to three seeds. The last three rows use {len(harder.columns)} sets and no inner blocks.
"""


def _noise(found: Table, peer: Table, features: Table) -> str:
    four, two, plain = (_mean(found, f"3: {arm}") for arm in experiments.PRIVATE_ARMS)
    strict_four, strict_two, strict = (_mean(found, f"1: {arm}") for arm in experiments.PRIVATE_ARMS)
    inner = _mean(features, "3: with statistics", "validation") - _mean(features, "3: embedding", "validation")
    return f"""### Choices under privacy

At epsilon 3 with four owners, secure aggregation gains {two - plain:.1f} points with `rounds.floor: 2`, and
{four - plain:.1f} with a floor of 4. At epsilon 1, it gains {strict_two - strict:.1f} and {strict_four - strict:.1f}.

At epsilon 3, Opacus {private.OPACUS.version} on pooled features differs from Quorate without secure aggregation
by {_mean(peer, "3: Opacus", "opacus") - plain:+.1f} points. These means of {len(found.columns)} sets
rest on few draws of the noise, and Opacus wins on some sets. At epsilon 1, draws differ by several points.
{_stamp(found)}

All inner blocks would change the validation accuracy by {inner:+.1f} points, so private runs read at most two means.
That is at epsilon 3, with four owners, secure aggregation, a floor of 4 and one draw of the noise.
"""


def _methods(found: Table, main: Table) -> str:
    means = {"logistic": _mean(main.like(found))} | {row: _mean(found, row) for row in found.rows}
    alike: dict[str, list[str]] = {}
    for name in sorted(means, key=lambda name: -means[name]):
        alike.setdefault(f"{means[name]:.0f}", []).append(f"`{name}`")
    return f"""### All methods

Here only the word after `method:` changes. The runs have one seed, no inner blocks and no blood cells, so they do not
compare [what `init` writes](#fedclip-beside-logistic). Some are from other commits, or from an Intel Xeon.
{_stamp(found)}

{markdown.table([f"mean of {len(found.columns)} sets", "methods"], [[m, ", ".join(n)] for m, n in alike.items()])}
`promptfl` had only {experiments.PROMPT_VERSIONS} rounds, because it is slow. Methods that need public images got those
of another set, which is a poor choice for distillation.
"""


def _stamp(found: Table) -> str:
    return markdown.stamp(found.where, f"commit {found.where.commit[:8]}")


def _mean(found: Table, row: str = "logistic", number: str = "joint") -> float:
    return found.means(row, number)[-1]


def _named(found: Table, names: dict[str, str]) -> Rows:
    return {name: found.means("logistic", number) for number, name in names.items()}


def _table(found: Table, rows: Rows) -> str:
    """A column for each set, and one for the mean."""
    heads = [column.replace("|", "\\|") for column in found.columns]
    lines = [[name, *(f"{value:.1f}" for value in values)] for name, values in rows.items()]
    return markdown.table(["", *heads, "mean"], lines)
