"""The section on accuracy of the full report."""

from statistics import median

from benchmarks import accuracy, process
from benchmarks.accuracy import EQUAL_MB, METHODS, NUMBERS, SEEDS, Scores
from benchmarks.markdown import place, table

HEADS = ["method", "mean", "worst", "held out", f"mean at {EQUAL_MB:g} MB", "MB up", "MB down"]


def section(found: Scores) -> str:
    """The accuracies of the methods, and their differences."""
    return f"""## Accuracy on icons

`experiments/demo.yaml` with `defaults: 0.3` and the options below:
icons by 12 design teams, each an owner with 66 to 310 training images
of up to 77 things, and emoji that nobody trains on; the bundled CLIP `small`. The table shows the mean ± half of the
95 % interval over the seeds {SEEDS[0]} to {SEEDS[-1]}, in percent. *mean* and *worst* are over the owners' test splits.

- A seed changes the splits, batches, initial values and who answers in time. It does not change the pictures, the
  owners or the backbone. So the intervals say nothing about other pictures.
- *mean at {EQUAL_MB:g} MB* compares at equal bytes: the accuracy when all clients have sent {EQUAL_MB:g} MB.
- `promptfl` and `lora` pass texts or images through a tower in every step. They have 10 versions instead of 40, and the
  seeds 0 to 2. `licfl` has 60 versions, because each is of one of its cohorts.
- `local_only` and `perada` evaluate each owner with its own model. `centralised` trains 40 times on all images in
  one place.

{table(HEADS, [score_row(found, m) for m in METHODS])}
`fedclip` and `gda` gain most, and lose nothing on emoji. `gda` needs one round for it, and a sixth of the bytes. The
linear head learns two images of each class by heart, so it gains nothing, and heads of one owner alone (`local_only`,
`perada`) fall far below zero-shot. `ridge` prefers classes with more images. The paper's preset stays near zero-shot,
also with the highest learning rate that its authors tried.

Differences in percentage points, paired by seed. An interval without 0 is significant at 95 %, not corrected for the
number of comparisons.

{table(["", "mean", "worst", "held out"], [_difference(found, m, o) for m, o in _pairs()])}
The methods, as options of `quorate run experiments/demo.yaml`:

{_options()}

{place(found.where)}
"""


def score_row(found: Scores, method: str) -> list[str]:
    """The line of a method in the table."""
    cells = [_interval([*accuracy.values(found, method, number).values()]) for number in NUMBERS]
    runs = found.scores[method].values()
    equal = _interval([100 * score.after(EQUAL_MB) for score in found.scores[method].values()])
    sizes = [f"{median(getattr(r, n) for r in runs) / 1e6:.2f}" for n in ("bytes_up", "bytes_down")]
    return [method, *cells, equal, *sizes]


def _pairs() -> list[tuple[str, str]]:
    others = [(m, "zero_shot") for m in METHODS if m != "zero_shot"]
    return [*others, *(("fedclip", other) for other in ("fedavg linear", "fedavg residual", "fedavg lora"))]


def _difference(found: Scores, method: str, other: str) -> list[str]:
    cells = (_interval(accuracy.differences(found, method, other, number), sign="+") for number in NUMBERS)
    return [f"{method} - {other}", *cells]


def _interval(values: list[float], sign: str = "") -> str:
    middle, half = accuracy.interval(values)
    return f"{middle:{sign}.1f} ± {half:.1f}"


def _options() -> str:
    return "\n".join(f"- {name}: `{process.sets(changes)}`" for name, changes in METHODS.items() if changes)
