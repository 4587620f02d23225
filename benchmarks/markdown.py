"""What the sections of the full report share: tables, verdicts, and the line about the machine."""

from pathlib import Path

from benchmarks.machine import Where
from quorate.infra.terminal.formatting import counted

BEGIN, END = "<!-- `make docs` writes the page from here ... -->", "<!-- ... to here. -->"


def with_generated(page: Path, *texts: str) -> str:
    """The text of a page that is partly written by hand, with one of the texts between each pair of its marks."""
    before, *parts = page.read_text(encoding="utf-8").split(BEGIN)
    pairs = zip(texts, parts, strict=True)
    return before + "".join(f"{BEGIN}\n\n{text.strip()}\n\n{END}{part.split(END)[1]}" for text, part in pairs)


def table(heads: list[str], rows: list[list[str]]) -> str:
    """A Markdown table."""
    head, *lines = (f"| {' | '.join(line)} |" for line in [heads, *rows])
    return "\n".join([head, "|---" * len(heads) + "|", *lines]) + "\n"


def verdict(value: float, most: float) -> str:
    """Whether a goal was reached."""
    return "reached" if value <= most else "missed"


def place(where: Where) -> str:
    """The line about the machine under a table."""
    versions = ", ".join(f"{name} {number}" for name, number in where.versions.items())
    machine = f"{where.cpu}, {where.cores} cores, {where.memory_gb} GB, {where.system}"
    return f"_{where.date}, commit {where.commit}, {machine}; load {where.load:g} before; {versions}._"


def stamp(where: Where) -> str:
    """The machine, as the manual names it."""
    cpu = where.cpu.replace("(R)", "").partition(" Processor")[0]
    return f"_({cpu}, {counted(where.cores, 'core')})_"
