"""docs/images/photos.png: the three questions of the verdict on each set, for an owner alone and the joint model."""

from collections.abc import Collection
from pathlib import Path

from matplotlib.axes import Axes
from matplotlib.figure import Figure

from benchmarks.photos.results import QUESTIONS, Table

ALONE, JOINT, GREY = "#E69F00", "#0072B2", "#555555"
LOWEST = 30


def draw(found: Table, real: Collection[str], path: Path) -> None:
    """Write the picture. found: the table `default`. real: the sets with real owners, which come first in it."""
    figure = Figure(figsize=(9.6, 3.5), layout="constrained")
    panels = figure.subplots(1, len(QUESTIONS), sharey=True, squeeze=False)[0]
    for axes, (key, words) in zip(panels, QUESTIONS.items(), strict=True):
        _draw_question(axes, *(found.means("logistic", f"{key}_{model}")[:-1] for model in ("alone", "joint")))
        axes.set_title(words[0].upper() + words[1:], fontsize=11)
        axes.axhline(len(real) - 0.5, color="#BBBBBB", linewidth=0.8)
    names = [f"{name}\n{'real' if name in real else 'simulated'} owners" for name in found.columns]
    panels[0].set_yticks(range(len(names)), names, fontsize=8.5)
    panels[0].set_ylim(len(names) - 0.5, -0.5)
    figure.legend(*panels[0].get_legend_handles_labels(), loc="outside upper center", ncols=2, frameon=False)
    figure.savefig(path, dpi=160, metadata={"Software": None})


def _draw_question(axes: Axes, alone: list[float], joint: list[float]) -> None:
    rows = range(len(alone))
    axes.hlines(rows, alone, joint, color="#BBBBBB", linewidth=3, zorder=1)
    axes.scatter(alone, rows, s=70, color=ALONE, label="an owner alone")
    axes.scatter(joint, rows, s=34, color=JOINT, label="Quorate's joint model")
    for row, before, after in zip(rows, alone, joint, strict=True):
        axes.annotate(f"{after - before:+z.1f}", (115, row), ha="right", va="center", fontsize=9, color=GREY)
    axes.set(xlim=(min(LOWEST, *alone) - 3, 116), xticks=range(40, 101, 20), xlabel="accuracy, %")
    axes.spines[["top", "right"]].set_visible(False)
    axes.tick_params(axis="y", length=0)
