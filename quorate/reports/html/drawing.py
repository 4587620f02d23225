"""Draws plots as SVG with matplotlib, with values that appear under the pointer although the page has no script.

matplotlib escapes names, which come from workers, and does not read formulas in them. Text stays text in the SVG, so
the browser renders it and can search it. The colours are Okabe and Ito's palette, which is safe for colour blindness.
"""

import io
import re
import warnings
from collections.abc import Callable, Mapping
from itertools import pairwise
from math import ceil
from typing import Any

import matplotlib
from matplotlib.axes import Axes
from matplotlib.axis import Axis
from matplotlib.backends.backend_svg import FigureCanvasSVG
from matplotlib.figure import Figure
from matplotlib.ticker import MaxNLocator

from quorate.infra.terminal.formatting import plain

HALF, WHOLE = 4.2, 8.6
"""Widths in inches: of one of two plots in a row, which is also the width of a phone, and of a plot across the page."""
SMALLEST = 9.5
"""The size of the smallest text in points. A phone that is 390 pixels wide shows it with 11."""
PALETTE = ("#0072B2", "#D55E00", "#009E73", "#CC79A7", "#E69F00", "#56B4E9")
GREY = "#767676"
STYLE: dict[Any, Any] = {
    "svg.fonttype": "none", "text.parse_math": False, "font.size": SMALLEST, "axes.spines.top": False,
    "axes.spines.right": False, "axes.grid": True, "axes.axisbelow": True, "grid.linewidth": 0.4, "grid.alpha": 0.5,
    "legend.frameon": False, "figure.constrained_layout.use": True,
}  # fmt: skip
NOTES = 100
"""The most places of a plot that have a note. With more versions, every second or third one has."""
LINES = 14
"""The most lines of a note."""


def svg(name: str, draw: Callable[[Axes], None], width: float, height: float) -> str:
    """A plot as an `<svg>` element. name: its parts are joined by `_`, and read by a screen reader."""
    out = io.StringIO()
    with matplotlib.rc_context({**STYLE, "svg.hashsalt": name}), warnings.catch_warnings():
        warnings.filterwarnings("ignore", message="Glyph")  # the browser has fonts for missing letters
        figure = Figure(figsize=(width, height))
        draw(figure.add_subplot())
        canvas: Any = FigureCanvasSVG(figure)  # `savefig` would draw the figure twice
        canvas.print_svg(out, metadata=dict.fromkeys(("Creator", "Date", "Format", "Type")))
    text = out.getvalue()
    text = re.sub(r'<g id="(place|note)">', r'<g class="\1">', text[text.index("<svg") :])
    text = re.sub(r'<g id="\w+">', "<g>", text)  # unused, and not unique on a page with many plots
    kind = ' class="across"' if width > HALF else ""
    return text.replace("<svg ", f'<svg{kind} role="img" aria-label="{name.replace("_", " ")}" ', 1)


def annotate(axes: Axes, notes: Mapping[int, list[str]], *, rows: bool = False) -> None:
    """Give places on the x axis notes that the page shows while the pointer is there. Call it last.

    rows: the places are on the y axis.
    """
    start, end = axes.get_ylim() if rows else axes.get_xlim()
    places = sorted(notes, reverse=bool(end < start))[:: ceil(len(notes) / NOTES) or 1]
    edges = [start, *((a + b) / 2 for a, b in pairwise(places)), end]
    for place, (low, high) in zip(places, pairwise(edges), strict=bool(places)):
        lines, is_first = notes[place], abs(place - start) < abs(place - end)
        if len(lines) > LINES:
            lines = [*lines[: LINES - 1], f"and {len(lines) - LINES + 1} more"]
        (axes.axhspan if rows else axes.axvspan)(low, high, color="black", alpha=0.001, lw=0, zorder=10, gid="place")
        at_right, at_top = rows or is_first, not (rows and is_first)
        axes.text(
            0.98 if at_right else 0.02, 0.97 if at_top else 0.03, "\n".join(map(plain, lines)),
            transform=axes.transAxes, ha="right" if at_right else "left", va="top" if at_top else "bottom",
            zorder=10, gid="note", in_layout=False, ma="left",
            bbox={"facecolor": "white", "edgecolor": "#999999", "boxstyle": "round"},
        )  # fmt: skip
    (axes.set_ylim if rows else axes.set_xlim)(start, end)


def label_ends(axes: Axes, ends: Mapping[str, tuple[float, float, str]]) -> None:
    """Write names to the right of the ends of their lines, without overlaps. ends: x, y and colour by name."""
    right = max((x for x, _, _ in ends.values()), default=0.0)
    heights = spread({name: y for name, (_, y, _) in ends.items()}, *axes.get_ylim())
    for name, (x, y, colour) in ends.items():
        axes.annotate(
            short(name), (x, y), (right + 0.03 * (right or 1), heights[name]), color=colour, va="center",
            annotation_clip=False, arrowprops={"arrowstyle": "-", "color": colour, "lw": 0.6},
        )  # fmt: skip


def spread(heights: Mapping[str, float], low: float, high: float) -> dict[str, float]:
    """Move heights apart: first upwards from the lowest, then downwards from `high`, so that all stay in the plot."""
    gap, floor, ceiling = 0.065 * (high - low), low, high
    moved: dict[str, float] = {}
    for name in sorted(heights, key=lambda n: heights[n]):
        moved[name] = max(heights[name], floor)
        floor = moved[name] + gap
    for name in reversed(list(moved)):
        moved[name] = min(moved[name], ceiling)
        ceiling = moved[name] - gap
    return moved


def legend(axes: Axes, columns: int, **more: Any) -> None:
    """Put the legend above the plot."""
    handles = more.pop("handles", None) or axes.get_legend_handles_labels()[0]
    axes.figure.legend(
        handles=handles, loc="outside upper left", ncols=columns, handlelength=1, columnspacing=1, handletextpad=0.4,
        borderpad=0, **more,
    )  # fmt: skip


def whole_numbers(axis: Axis) -> None:
    """Put ticks at whole numbers only."""
    axis.set_major_locator(MaxNLocator(integer=True, min_n_ticks=1, steps=[1, 2, 5, 10]))


def is_informative(low: float, high: float) -> bool:
    """Whether the interval of a share is worth showing: it spans at most half of the scale."""
    return high - low <= 0.5


def short(name: str) -> str:
    """A name on one line that leaves room for the plot. It keeps its end, in which the names of owners often differ."""
    text = plain(name)
    return text if len(text) <= 18 else f"{text[:9]}…{text[-8:]}"
