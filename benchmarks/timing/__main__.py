"""`python -m benchmarks.timing FOLDER [ROW...]`: time what users call, and print a table. For Linux.

The sets are made up, and their features of SigLIP's size are cached. The tower is nearly free, so the rows show what
Quorate adds to it. FOLDER keeps the sets for the next time; 200,000 images take 6 GB there.
"""

from pathlib import Path

import click

from benchmarks.machine import here
from benchmarks.markdown import place, table
from benchmarks.timing.rows import ROWS, Row
from benchmarks.timing.sets import Measured, Set

SIZES = ("300,4,3", "3000,25,3")


def line(row: Row, sets: list[Set]) -> list[str]:
    found = [cell for data in (sets if row.reads_set else sets[:1]) for cell in cells(row, data)]
    return [f"`{row.call}`", row.alternative, *found, *[""] * (2 * len(sets) - len(found))]


def cells(row: Row, data: Set) -> list[str]:
    """Measure Quorate, and then the alternative."""
    found = [_cell(row.ours(data)), _cell(row.theirs(data)) if row.theirs else ""]
    click.echo(f"{row.call} on {data.folder.name}: {' against '.join(filter(None, found))}", err=True)
    return found


def _cell(measured: Measured) -> str:
    time = f"{measured.seconds:.1f} s" if measured.seconds >= 0.1 else f"{1000 * measured.seconds:.1f} ms"
    return f"{time} ({measured.note})" if measured.note else time


@click.command(help=__doc__)
@click.argument("root", metavar="FOLDER", type=click.Path(path_type=Path))
@click.argument("names", metavar="[ROW]...", nargs=-1, type=click.Choice(list(ROWS)))
@click.option("--size", "sizes", metavar="IMAGES,CLASSES,OWNERS", multiple=True, default=SIZES, show_default=True)
def main(root: Path, names: tuple[str, ...], sizes: tuple[str, ...]) -> None:
    sets = [Set(root.absolute() / size) for size in sizes]
    for data in sets:
        data.prepare()
    where = here()
    lines = [line(row, sets) for name, row in ROWS.items() if name in names or not names]
    heads = ["call", "alternative", *(f"{size}: {who}" for size in sizes for who in ("Quorate", "alternative"))]
    click.echo(f"{table(heads, lines)}\n{place(where)}")


if __name__ == "__main__":
    main()
