"""docs/images/photos.png: the accuracy of the recommended method on each set, beside its baselines."""

from pathlib import Path

from matplotlib.figure import Figure

from benchmarks.photos.results import Table

BARS = {
    "zero_shot": ("zero-shot", "#CCCCCC"),
    "alone": ("each owner alone", "#E69F00"),
    "pooled": ("all data pooled", "#666666"),
    "joint": ("Quorate's joint model", "#0072B2"),
}
"""Label and colour of each number. None of these models trains on validation images, so they compare as equals."""
WIDTH = 0.22


def draw(found: Table, path: Path) -> None:
    """Write the picture. found: the table `recommended`."""
    names = [*found.columns, "mean"]
    figure = Figure(figsize=(9.6, 3.0), layout="constrained")
    axes = figure.add_subplot()
    for index, (number, (label, colour)) in enumerate(BARS.items()):
        places = [column + (index - (len(BARS) - 1) / 2) * WIDTH for column in range(len(names))]
        bars = axes.bar(places, found.means("logistic", number), WIDTH, label=label, color=colour)
        axes.bar_label(bars, fmt="%.1f", fontsize=7, padding=1)
    axes.set_xticks(range(len(names)), names)
    axes.set(xlim=(-0.55, len(names) - 0.45), ylim=(0, 106), ylabel="test accuracy, %")
    axes.spines[["top", "right"]].set_visible(False)
    figure.legend(loc="outside upper center", ncols=len(BARS), frameon=False)
    figure.savefig(path, dpi=160, metadata={"Software": None})
