"""Tables, text and code for a model card."""

import re
from collections.abc import Iterable, Sequence


def table(head: Sequence[str], rows: Iterable[Sequence[object]]) -> str:
    """A table whose cells are Markdown already."""
    lines = [head, ["---"] * len(head), *rows]
    return "\n".join(f"| {' | '.join(map(str, cells))} |" for cells in lines)


def text(words: str) -> str:
    """Text from elsewhere, escaped so that it is not read as Markdown."""
    return re.sub(r"([\\`*_{}\[\]<>#|!~&$])", r"\\\1", words)


def code(words: str) -> str:
    """Text from elsewhere as inline code on one line, also if it contains backquotes."""
    line = " ".join(words.split())
    longest = max(map(len, re.findall("`+", line)), default=0)
    fence, space = "`" * (longest + 1), " " if longest else ""
    return f"{fence}{space}{line}{space}{fence}"
