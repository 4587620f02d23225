"""How numbers, names, lines and tables are printed."""

import os
import re
import sys
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import pairwise
from pathlib import Path
from typing import IO, Any, cast

import click
from rich.cells import cell_len
from rich.console import Console, ConsoleOptions
from rich.segment import Segment
from rich.table import Table

from quorate.infra.terminal.host_commands import spelled

MOST_NAMES = 12
"""Names in one line."""

_WORD = r"(?:(?<![\w'])'[^']*'(?!\w)|\S)+"
"""A word, or what the shell takes as one."""
_ARGUMENT = re.compile(rf"(?:--[\w-]+ +(?!-))?{_WORD}")
_HOST = r"(?:docker compose|(?:kubectl|helm)(?= -))"
"""A command of Compose or Kubernetes is never broken, because their logs can put a prefix before each line."""
_COMMAND = rf"\(?(?:quorate|(?:[A-Z]+=\S+ )?{_HOST}) [a-z-](?:'[^']*'|.)*?(?:[;,.:)](?= )|(?= or | \()|$)"
_PIECE = re.compile(rf"\(?`[^`]*`\S*|{_COMMAND}|\(?--[\w-]+ {_WORD}|\S+(?: [±=<] \S+| %\S*)*")
_LONG_COMMAND = re.compile(r" *quorate [a-z]")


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
    if text.isprintable():
        return text  # advice keeps its values
    return "".join(c if c.isprintable() or c in "\u200c\u200d" else " " for c in text)


def one_line(text: object, longest: int = 2000) -> str:
    """The text of an error or a reason on one line, without control characters, cut after `longest` characters."""
    return plain(" ".join(str(text).split()))[:longest]


def path_text(path: Path | str) -> str:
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


def wrapped(text: str, width: int, indent: str = "") -> list[str]:
    """The lines of a text in `width` columns. indent: of all lines but the first.

    No word is broken: one that is too long, such as a path, gets a line of its own. A figure stays with its unit and
    its interval, and an option with its value. A command stays on one line, or goes on after a backslash.
    """
    if cell_len(text) <= width:
        return [text]
    first, *others = _pieces(text.strip(), width - len(indent)) or [""]
    lines = [text[: len(text) - len(text.lstrip())] + first]
    for piece in others:
        if cell_len(f"{lines[-1]} {piece}") <= width:
            lines[-1] += f" {piece}"
        else:
            lines.append(indent + piece)
    return [part for line in lines for part in (command_lines(line, width) if _LONG_COMMAND.match(line) else [line])]


def _pieces(text: str, room: int) -> list[str]:
    """The parts of a text between which a line may end."""
    pieces: list[str] = []
    for piece in _PIECE.findall(text):
        is_command = _LONG_COMMAND.match(piece) and pieces and pieces[-1].endswith(":")
        pieces += [piece] if is_command or re.search(_HOST, piece) or cell_len(piece) <= room else piece.split()
    return pieces


def command_lines(command: str, width: int) -> list[str]:
    """A command for the shell in `width` columns: each line but the last ends in a backslash."""
    if cell_len(command) <= width:
        return [command]
    margin = command[: len(command) - len(command.lstrip())]
    first, *others = _ARGUMENT.findall(command)
    lines = [margin + first]
    for argument in others:
        if cell_len(f"{lines[-1]} {argument} \\") <= width:
            lines[-1] += f" {argument}"
        else:
            lines[-1] += " \\"
            lines.append(f"{margin}  {argument}")
    return lines


def print_error(text: object, program: str = "quorate") -> None:
    """Say on stderr what has failed. Only errors begin with the name of the program."""
    _print_labelled(program, "red", text)


def print_warning(text: object) -> None:
    """Say on stderr what may be wrong, although the command goes on."""
    _print_labelled("warning", "yellow", text)


def print_note(text: object) -> None:
    """Say on stderr what the user should know, although nothing is wrong. A text that calls itself a warning is one."""
    if str(text).startswith("warning: "):
        print_warning(spelled(text).removeprefix("warning: "))
    else:
        _print_labelled("note", None, text)


def _print_labelled(label: str, colour: str | None, text: object) -> None:
    """A terminal gets it wrapped, with the label in colour. A log or a program gets one line."""
    console = stderr()
    line = f"{label}: {one_line(spelled(text))}"
    if sys.stderr is not None and sys.stderr.isatty():
        line = "\n".join(wrapped(line, console.width, "  "))
        if colour and console.color_system and not console.no_color:
            line = click.style(label, fg=colour) + line.removeprefix(label)
    click.echo(line, err=True)


def echo(text: str, *, err: bool = False) -> None:
    """Like `click.echo`, for a text that may name a flag or a command."""
    click.echo(spelled(text), err=err)


def print_lines(console: Console, text: str, *, wrap: bool = False) -> None:
    """Print lines as they are: without markup and colours, which a name could switch on. wrap: see `wrapped`."""
    for line in map(plain, spelled(text).split("\n")):
        for part in wrapped(line, console.width) if wrap else [line]:
            console.print(part, markup=False, highlight=False, emoji=False, soft_wrap=True)


def table(
    head: Sequence[str], rows: Iterable[Sequence[str]], *, left: int = 1, shrink: int = 0, title: str | None = None
) -> Table:
    """A table with `left` columns of text before those of numbers. An empty row leaves a line free.

    Where the terminal is too narrow, a row goes on below its long name. shrink: if this is the number of the last
    column, that column has remarks, which lose their last words instead.
    """
    return _Table(head, rows, left, has_remarks=0 < shrink == len(head) - 1, title=title)


class _Table(Table):
    """Draws itself, because rich would cut names and numbers within a word."""

    def __init__(
        self, head: Sequence[str], rows: Iterable[Sequence[str]], left: int, *, has_remarks: bool, title: str | None
    ) -> None:
        super().__init__(title=title)
        self._head, self._left, self._has_remarks = [*map(plain, head)], left, has_remarks
        self._body = [[*map(plain, map(spelled, row)), *[""] * (len(head) - len(row))] if row else [] for row in rows]

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> Iterator[Segment]:
        for line in self.lines(options.max_width, "-" if options.ascii_only else "─"):
            yield Segment(f"{line}\n")

    def lines(self, width: int, rule: str) -> Iterator[str]:
        widths = self._widths(width)
        yield from wrapped(plain(str(self.title)), width) if self.title else ()
        yield from self._row(self._head, widths)
        yield rule * min(width, sum(widths) + len(widths) - 1)
        for row, following in pairwise([*self._body, []]):
            yield from self._row(row, widths) if row else [""] * bool(following)

    def _widths(self, width: int) -> list[int]:
        """The widest column of text becomes narrower, name by name, until the table fits."""
        columns = zip(self._head, *filter(None, self._body), strict=True)
        sizes = [sorted({max(cell_len(column[0]), cell_len(cell)) for cell in column}) for column in columns]
        fixed = sizes[:-1] if self._has_remarks else sizes
        while (room := width - sum(s[-1] for s in fixed) - len(sizes) + 1) < 0:
            if not (names := [s for s in sizes[: self._left] if len(s) > 1]):
                break
            max(names, key=lambda s: s[-1]).pop()
        return [s[-1] for s in fixed] + ([min(sizes[-1][-1], max(0, room))] if self._has_remarks else [])

    def _row(self, cells: Sequence[str], widths: Sequence[int]) -> Iterator[str]:
        line = ""
        for i, (cell, width) in enumerate(zip(cells, widths, strict=True)):
            text = _shortened(cell, width) if self._has_remarks and i == len(cells) - 1 else cell
            gap = " " * (width - cell_len(text))
            if cell_len(text) > width:
                yield line + text
                line = " " * (cell_len(line) + width + 1)
            else:
                line += f"{text}{gap} " if i < self._left or not self._head[i] else f"{gap}{text} "
        yield from filter(None, [line.rstrip()])


def _shortened(text: str, width: int) -> str:
    """As many whole words as fit, and an ellipsis for the others."""
    if cell_len(text) <= width:
        return text
    kept = ""
    for word in text.split():
        if cell_len(f"{kept}{word} …") > width:
            break
        kept += f"{word} "
    return f"{kept}…"[:width]


class EditedStream:
    """A stream that changes each text that is written to it."""

    def __init__(self, stream: IO[str], edit: Callable[[str], str]) -> None:
        self._stream, self._edit = stream, edit

    def write(self, text: str) -> int:
        """Write a text. Raises TypeError for bytes, by which click tells streams apart."""
        self._stream.write(self._edit(text) if isinstance(text, str) else text)
        return len(text)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._stream, name)


def stdout() -> Console:
    """The console on which results are printed. It drops the spaces with which rich fills up lines."""
    return Console(file=cast(IO[str], EditedStream(sys.stdout, lambda text: re.sub(" +\n", "\n", text))))


def stderr(*, quiet: bool = False) -> Console:
    """The console for progress and remarks. A notebook gets them as text too."""
    return Console(stderr=True, quiet=quiet, force_jupyter=False)
