"""Draws label skew, the number of images of each class that each owner has. Needs matplotlib (extra `report`)."""

import io
import re
import warnings
from collections.abc import Sequence
from math import ceil

import numpy as np
from matplotlib import rc_context
from matplotlib.axes import Axes
from matplotlib.axis import Axis
from matplotlib.colors import PowerNorm
from matplotlib.figure import Figure
from numpy.typing import NDArray

from quorate.data.splitting.owners import Owner, Owners
from quorate.reports.fonts import families

CELL_IN = 0.42
"""The largest width and height of a cell in inches."""
LARGEST_IN = (11.0, 13.0)
"""The largest width and height of all cells together. With many cells, each is smaller."""
NUMBERED_IN = 0.3
"""Cells of at least this size show their number. For smaller ones, there is a colour bar."""
LINED_IN = 0.08
"""Cells of at least this size have lines between them."""
LINE_IN = 0.13
"""The height of a label. With smaller cells, not every row or column has one."""
PARTS = {"train": "#0072B2", "val": "#56B4E9", "test": "#E69F00"}
"""Okabe and Ito's palette, which is safe for colour blindness."""


def counts(owners: Owners) -> tuple[list[str], NDArray[np.int64]]:
    """Names of all owners, held-out ones last and with a star, and their images per class: int64 (owners, classes)."""
    names = [f"{o.name} *" if o.name in owners.held_out else o.name for o in _ordered(owners)]
    rows = [o.images.class_counts() for o in _ordered(owners)]
    return names, np.array(rows, dtype=np.int64)


def draw(owners: Owners, title: str, kind: str = "png") -> bytes:
    """An image file with a coloured cell per owner and class, and bars with the sizes of train, val and test."""
    with rc_context({"font.family": families(_letters(owners, title))[0]}), warnings.catch_warnings():
        warnings.filterwarnings("ignore", message="Glyph")  # about letters without a font: see `missing_letters`
        return _draw(owners, title, kind)


def missing_letters(owners: Owners, title: str) -> str:
    """The letters that are drawn as boxes because no font on this machine has them."""
    return families(_letters(owners, title))[1]


def _letters(owners: Owners, title: str) -> frozenset[str]:
    names = (title, *owners.classes, *owners.clients, *owners.held_out)
    return frozenset(letter for letter in "".join(names) if not letter.isspace())


def _draw(owners: Owners, title: str, kind: str) -> bytes:
    names, table = counts(owners)
    width, height = (min(CELL_IN, most / n) for most, n in zip(LARGEST_IN, table.T.shape, strict=True))
    wide, high = width * table.shape[1], height * table.shape[0]
    figure = Figure(figsize=(wide + 4.2, high + 2.2), layout="constrained")
    cells, bars = figure.subplots(1, 2, sharey=True, width_ratios=(max(wide, 1.5), 1.6))
    _cells(cells, table, min(width, height))
    _label(cells.yaxis, names, height)
    _label(cells.xaxis, owners.classes, width)
    _bars(bars, _ordered(owners))
    held_out = "; * held out" if owners.held_out else ""
    size = f"{len(owners.clients)} x {len(owners.classes)}{held_out}"
    figure.suptitle(f"{title}: images by owner and class ({size})", fontsize=10)
    out = io.BytesIO()
    figure.savefig(out, format=kind, dpi=150)
    return out.getvalue()


def _ordered(owners: Owners) -> list[Owner]:
    """Sorted in natural order (client-2 before client-10), held-out owners last."""
    return [part[name] for part in (owners.clients, owners.held_out) for name in sorted(part, key=_natural_order)]


def _natural_order(name: str) -> list[str | int]:
    return [int(text) if text.isdigit() else text for text in re.split(r"(\d+)", name)]


def _cells(axes: Axes, table: NDArray[np.int64], cell: float) -> None:
    """Draw the table. Zero is white, so that missing classes stand out."""
    norm = PowerNorm(0.5, 0, int(table.max()))  # square roots keep small numbers visible
    shown = np.ma.masked_equal(table, 0)
    drawn = axes.imshow(shown, cmap="Blues", norm=norm, aspect="auto", interpolation="nearest")
    axes.tick_params(axis="x", labelrotation=90)
    axes.xaxis.tick_top()
    if cell >= LINED_IN:
        axes.set_xticks(np.arange(-0.5, table.shape[1]), minor=True)
        axes.set_yticks(np.arange(-0.5, table.shape[0]), minor=True)
        axes.grid(which="minor", color="#dddddd", lw=0.4)
    axes.tick_params(which="both", length=0)
    if cell >= NUMBERED_IN:
        for (row, column), number in np.ndenumerate(table):
            axes.text(column, row, str(number) if number else "", ha="center", va="center", fontsize=7,
                      color="white" if number > 0.36 * table.max() else "black")  # fmt: skip
    else:
        bar = axes.figure.colorbar(drawn, ax=axes, location="bottom", shrink=0.4, aspect=40, pad=0.005)
        bar.ax.tick_params(labelsize=7)
        bar.set_label("images of a class", fontsize=8)


def _label(axis: Axis, names: Sequence[str], cell: float) -> None:
    step = max(1, ceil(LINE_IN / cell))
    axis.set_ticks(range(0, len(names), step), names[::step], fontsize=7, parse_math=False)  # $ is just a letter


def _bars(axes: Axes, owners: Sequence[Owner]) -> None:
    left = np.zeros(len(owners))
    for part, colour in PARTS.items():
        width = np.array([len(getattr(owner.parts, part)) for owner in owners])
        axes.barh(range(len(owners)), width, left=left, color=colour, label=part, height=0.8)
        left += width
    axes.spines[["top", "right", "left"]].set_visible(False)
    axes.tick_params(axis="y", which="both", length=0, labelleft=False)
    axes.tick_params(axis="x", labelsize=7)
    axes.set_xlabel("images", fontsize=8)
    axes.legend(loc="lower center", bbox_to_anchor=(0.5, 1.0), ncols=3, fontsize=7, frameon=False,
                handlelength=1, columnspacing=0.8)  # fmt: skip
