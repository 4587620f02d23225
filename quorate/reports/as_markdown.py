"""Renders a document as paragraphs of Markdown, for a model card."""

import re
from collections.abc import Iterable, Iterator, Sequence

from quorate.infra.terminal.formatting import plain
from quorate.reports.document import Document, Markdown, Rows, Section, capital


def first_screen(document: Document) -> Iterator[str]:
    """The result in bold, the points and the remarks."""
    answer, *others = map(text, document.result)
    yield from filter(None, [text(document.caveat)])
    yield f"**{answer}**"
    yield from others
    yield "\n".join(f"- **{text(point.label)}** {text(point.text)}" for point in document.points)
    yield from map(text, document.remarks)


def sections(shown: Iterable[Section]) -> Iterator[str]:
    """Each below its heading."""
    for section in shown:
        yield f"## {text(section.title)}"
        if section.sentences:
            yield "\n".join(f"- {said if isinstance(said, Markdown) else text(said)}" for said in section.sentences)
        if section.table:
            yield from _rows(section.table)
        if section.note:
            yield text(section.note)
        for rows in section.details:
            yield from _rows(rows)


def _rows(rows: Rows) -> Iterator[str]:
    if rows.title:
        yield f"{text(capital(rows.title))}:"
    yield table([*map(text, rows.head)], ([text(cell.strip()) for cell in row] for row in rows.all))


def table(head: Sequence[str], rows: Iterable[Sequence[object]]) -> str:
    """A table whose cells are Markdown already."""
    lines = [head, ["---"] * len(head), *rows]
    return "\n".join(f"| {' | '.join(map(str, cells))} |" for cells in lines)


def text(words: str) -> str:
    """Text from elsewhere, escaped so that it is not read as Markdown."""
    return re.sub(r"([\\`*_{}\[\]<>#|!~&$])", r"\\\1", plain(words))


def code(words: str) -> str:
    """Text from elsewhere as inline code on one line, also if it contains backquotes."""
    line = " ".join(words.split())
    longest = max(map(len, re.findall("`+", line)), default=0)
    fence = "`" * (longest + 1)
    space = " " if longest else ""
    return f"{fence}{space}{line}{space}{fence}"
