"""How numbers, names, lines and tables are printed."""

import os
import re
import sys
import time
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import IO, Any, cast

import click
from rich import box
from rich.console import Console
from rich.table import Table
from rich.text import Text

MOST_NAMES = 12
"""Names in one line."""


def percent(value: float | None, unit: str = " %") -> str:
    """A share as a percentage, e.g. `61.2 %`, or a dash for None. unit: empty where the heading names it."""
    return "–" if value is None else f"{100 * value:.1f}{unit}"


def share(value: float | None) -> str:
    """A percentage with three significant digits, because one of thousands of clients has a small share."""
    return "–" if value is None else f"{100 * value:.3g} %"


def plain(text: str) -> str:
    """The text without control characters: names and reasons come from workers.

    The two joiners stay because Persian, Hindi and emoji need them.
    """
    return "".join(c if c.isprintable() or c in "\u200c\u200d" else " " for c in text)


def one_line(text: object, longest: int = 2000) -> str:
    """The text of an error or a reason on one line, without control characters, cut after `longest` characters."""
    return plain(" ".join(str(text).split()))[:longest]


def path_text(path: Path) -> str:
    """A file name on one line. Bytes that are not text, as in names from old archives, are shown as `\\xfc`."""
    return plain(os.fsencode(path).decode(errors="backslashreplace"))


def counted(number: int, noun: str) -> str:
    """A number with its noun, e.g. `1 problem`, `3 problems` or `2 classes`."""
    plural = f"{noun}es" if noun.endswith("s") else f"{noun}s"
    return f"{number:,} {noun if number == 1 else plural}"


def listed(names: Sequence[str], most: int = MOST_NAMES) -> str:
    """Names on one line; of many only the first."""
    more = f" and {len(names) - most:,} more" if len(names) > most else ""
    return plain(", ".join(names[:most])) + more


def size(count: int) -> str:
    """A number of bytes with a decimal unit, e.g. `2.1 MB`."""
    value, unit = float(count), "B"
    for unit in ("B", "kB", "MB", "GB", "TB"):
        if value < 1000 or unit == "TB":
            break
        value /= 1000
    return f"{value:.0f} {unit}" if unit == "B" else f"{value:.1f} {unit}"


def duration(seconds: float) -> str:
    """A time in its largest unit of which there are two or more, e.g. `12 s` or `3 h`."""
    for unit, length in (("d", 86_400), ("h", 3600), ("min", 60)):
        if seconds >= 2 * length:
            return f"{seconds / length:.0f} {unit}"
    return f"{seconds:.0f} s"


def ago(moment: float | None) -> str:
    """How long ago a Unix time was, e.g. `12 s ago`; a dash for None."""
    return "–" if moment is None else f"{duration(max(0.0, time.time() - moment))} ago"


def dotted(value: Any, path: str = "") -> dict[str, Any]:
    """{path: value} of all leaves of nested mappings, e.g. {"rounds.quorum": 6}. An empty mapping is a leaf."""
    if not isinstance(value, Mapping) or not value:
        return {path: value}
    below = {f"{path}.{key}" if path else str(key): inner for key, inner in value.items()}
    return {at: leaf for inner_path, inner in below.items() for at, leaf in dotted(inner, inner_path).items()}


def print_error(text: object, program: str = "quorate") -> None:
    """Print one line on stderr that begins with the name of the program."""
    click.echo(f"{program}: {one_line(text)}", err=True)


def print_lines(console: Console, text: str, *, wrap: bool = False) -> None:
    """Print lines as they are: without markup and colours, which a name could switch on."""
    for line in text.split("\n"):
        console.print(plain(line), markup=False, highlight=False, soft_wrap=not wrap)


def table(
    head: Sequence[str], rows: Iterable[Sequence[str]], *, left: int = 1, shrink: int = 0, title: str | None = None
) -> Table:
    """A table with `left` columns of text before those of numbers. An empty row draws a line.

    Where the terminal is too narrow, only the cells of the column number `shrink` are cut.
    """
    result = Table(title=title, title_justify="left", box=box.SIMPLE_HEAD, show_edge=False, padding=0)
    for i, name in enumerate(head):
        result.add_column(name, justify="left" if i < left or not name else "right", no_wrap=i != shrink)
    for row in rows:
        if row:
            result.add_row(*(Text(plain(cell), no_wrap=True, overflow="ellipsis") for cell in row))
        else:
            result.add_section()
    return result


class _Trimmed:
    """A stream that drops the spaces with which rich fills up lines."""

    def __init__(self, stream: IO[str]) -> None:
        self.stream = stream

    def write(self, text: str) -> int:
        self.stream.write(re.sub(" +\n", "\n", text))
        return len(text)

    def __getattr__(self, name: str) -> Any:
        return getattr(self.stream, name)


def stdout() -> Console:
    """The console on which results are printed."""
    return Console(file=cast(IO[str], _Trimmed(sys.stdout)))
