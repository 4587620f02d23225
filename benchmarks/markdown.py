"""What the sections of the full report share: tables, verdicts, and the line about the machine."""

from pathlib import Path

from benchmarks.machine import Where

BEGIN, END = "<!-- `make docs` writes the page from here ... -->", "<!-- ... to here. -->"


def with_generated(page: Path, text: str) -> str:
    """The text of a page that is partly written by hand, with this text between its marks BEGIN and END."""
    before, rest = page.read_text(encoding="utf-8").split(BEGIN)
    return f"{before}{BEGIN}\n\n{text.strip()}\n\n{END}{rest.split(END)[1]}"


def table(heads: list[str], rows: list[list[str]]) -> str:
    """A Markdown table."""
    lines = [heads, ["---"] * len(heads), *rows]
    return "\n".join(f"| {' | '.join(line)} |" for line in lines) + "\n"


def verdict(value: float, most: float) -> str:
    """Whether a goal was reached."""
    return "reached" if value <= most else "missed"


def place(where: Where) -> str:
    """The line about the machine under a table."""
    versions = ", ".join(f"{name} {number}" for name, number in where.versions.items())
    machine = f"{where.cpu}, {where.cores} cores, {where.memory_gb} GB, {where.system}"
    return f"_{where.date}, commit {where.commit}, {machine}; load {where.load:g} before; {versions}._"


def release(where: Where) -> str:
    """The release of Quorate that was measured."""
    return where.versions.get("quorate-clip") or where.versions["quorate"]
