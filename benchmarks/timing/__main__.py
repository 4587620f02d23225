"""`python -m benchmarks.timing FOLDER [ROW...]`: time what users call, and print a table. For Linux.

The sets are made up, and their features of SigLIP's size are cached. Their tower is nearly free, so the rows show what
Quorate adds to it. The rows of new images use the real SigLIP. FOLDER keeps the sets for the next time; 200,000 images
take 6 GB there.
"""

from pathlib import Path

import click

from benchmarks.machine import here
from benchmarks.markdown import place, table
from benchmarks.timing.rows import ROWS, Row
from benchmarks.timing.sets import REAL_TOWER, Measured, Set

SIZES = ("300,4,3", "3000,25,3")


def timed_table(rows: list[Row], sets: list[Set]) -> str:
    """The table of these rows on these sets."""
    for data in sets:
        data.prepare()
    heads = [f"{data.folder.name}: {who}" for data in sets for who in ("Quorate", "alternative")]
    lines = [[row.label, row.alternative, *(cell for data in sets for cell in cells(row, data))] for row in rows]
    return table(["call", "alternative", *heads], lines)


def cells(row: Row, data: Set) -> list[str]:
    """Measure Quorate, and then the alternative."""
    found = [_cell(row.ours(data)), _cell(row.theirs(data)) if row.theirs else ""]
    click.echo(f"{row.call} on {data.folder.name}: {' against '.join(filter(None, found))}", err=True)
    return found


def _cell(measured: Measured) -> str:
    time = f"{measured.seconds:.2f} s" if measured.seconds >= 0.1 else f"{1000 * measured.seconds:.1f} ms"
    return f"{time} ({measured.note})" if measured.note else time


@click.command(help=__doc__)
@click.argument("root", metavar="FOLDER", type=click.Path(path_type=Path))
@click.argument("names", metavar="[ROW]...", nargs=-1, type=click.Choice(list(ROWS)))
@click.option("--size", "sizes", metavar="IMAGES,CLASSES,OWNERS", multiple=True, default=SIZES, show_default=True)
def main(root: Path, names: tuple[str, ...], sizes: tuple[str, ...]) -> None:
    where = here()
    chosen = [row for name, row in ROWS.items() if name in names or not names]
    for needs_tower, folders in ((False, sizes), (True, (REAL_TOWER,))):
        if rows := [row for row in chosen if row.needs_tower == needs_tower]:
            click.echo(timed_table(rows, [Set(root.absolute() / name) for name in folders]))
    click.echo(place(where))


if __name__ == "__main__":
    main()
