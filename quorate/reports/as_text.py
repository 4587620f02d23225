"""Renders a document for the terminal: on one screen, or in full."""

import re
from collections.abc import Iterable, Sequence
from dataclasses import replace

from rich.console import Console

from quorate.infra.terminal.formatting import command_lines, plain, print_lines, table, wrapped
from quorate.reports.document import Document, Rows, Section
from quorate.reports.screen import HEIGHT, Step, screen

_BREAKS = ("(?<=,) (?=or )", "(?<=:) ", r" (?=\([-+\d])")
"""Where a long finding is best broken: at `or`, after its colon, or before its figures."""
_KEPT_POINTS = 2


def short(document: Document, steps: Sequence[Step], width: int, more: str, kept: int = 1) -> list[str]:
    """The gist of the first screen, then as many worries and steps as fit. more, kept: as for `screen`.

    If that is too long, the second step gives way, and then the first points.
    """
    points = [replace(point, more="") for point in document.points if point.gist]

    def laid_out(skipped: int, shown: Sequence[Step]) -> list[str]:
        head = [*replace(document, points=points[skipped:]).first_screen, *document.remarks, *document.answers]
        return screen([_wrapped(head, width)], document.worries, shown, width, more, kept=kept)

    layouts = [laid_out(0, steps), *(laid_out(n, steps[:1]) for n in range(max(1, len(points) - _KEPT_POINTS + 1)))]
    return next((lines for lines in layouts if len(lines) <= HEIGHT), layouts[1])


def print_full(document: Document, console: Console) -> None:
    """Print the first screen, the remarks, and all sections without their notes."""
    print_lines(console, "\n".join(_wrapped([*document.first_screen, *document.remarks], console.width)))
    print_sections(document.sections, console)


def print_sections(sections: Iterable[Section], console: Console) -> None:
    """Print each below an empty line and its title."""
    for section in sections:
        print_lines(console, f"\n{plain(section.title)}", wrap=True)
        for finding in section.sentences:
            print_lines(console, _broken(plain(finding), console.width))
        for place, rows in enumerate(filter(None, [section.table, *section.details])):
            if place or section.sentences:
                console.print()
            _print_rows(rows, console)


def print_advice(document: Document, console: Console) -> None:
    """Print what to do next. A long command goes on after a backslash, so that it can be copied."""
    commands = [line for command in document.commands for line in command_lines(f"  {command}", console.width)]
    if document.advice:
        print_lines(console, "\n".join(["", *_wrapped([document.advice], console.width), *commands]))


def _print_rows(rows: Rows, console: Console) -> None:
    if rows.title:
        print_lines(console, plain(rows.title), wrap=True)
    remarks = len(rows.head) - 1 if len(rows.head) - 1 in rows.text else 0
    console.print(table(rows.head, [*rows.rows, (), rows.total], shrink=remarks))


def _wrapped(paragraphs: Iterable[str], width: int) -> list[str]:
    return [line for text in paragraphs for line in wrapped(plain(text), width, "  ")]


def _broken(finding: str, width: int) -> str:
    halves = (re.sub(place, "\n  ", finding, count=1) for place in _BREAKS)
    fitting = (text for text in (finding, *halves) if max(map(len, text.split("\n"))) <= width)
    return next(fitting, "\n".join(wrapped(finding, width, "  ")))
