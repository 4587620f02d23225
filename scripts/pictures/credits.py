"""The credits of icon sets: as a CSV file for data sets, and printed for CREDITS.md of the weights.

python -m scripts.pictures.credits
"""

import csv
import io
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence

from scripts.pictures.corpus import LEFT_OUT
from scripts.pictures.manifest import sets, sets_for


def as_csv(teams: Mapping[str, Iterable[str]]) -> str:
    """A line for each icon set of each team."""
    keys = ["title", "author", "url", "licence"]
    rows = [[team, *(sets()[name][key] for key in keys)] for team in sorted(teams) for name in sorted(teams[team])]
    return table(["team", "set", "author", "url", "licence"], rows)


def table(columns: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """A CSV file."""
    lines = io.StringIO()
    csv.writer(lines, lineterminator="\n").writerows([columns, *rows])
    return lines.getvalue()


def as_markdown() -> str:
    """A table with a line for each author and licence."""
    found = defaultdict(list)
    for name, facts in sets_for("pretrain").items():
        if name not in LEFT_OUT:
            found[facts["author"], facts["url"], facts["licence"]].append(facts["title"])
    lines = ["| author | sets | licence |", "|---|---|---|"]
    for (author, url, licence), titles in sorted(found.items(), key=lambda item: item[0][0].lower()):
        lines.append(f"| {f'[{author}]({url})' if url else author} | {', '.join(titles)} | {licence} |")
    return "\n".join(lines)


if __name__ == "__main__":
    print(as_markdown())
