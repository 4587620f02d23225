"""Measures the generated tables of docs/photos.md. It continues after an interruption."""

import tempfile
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path

import click

from benchmarks import machine, saved_results
from benchmarks.photos import all_methods, choice, experiments, page, plot, results
from benchmarks.photos.runner import Numbers, Runner
from benchmarks.photos.sets import sets_in
from quorate.infra import logs, settings
from quorate.schemas.errors import QuorateError
from quorate.schemas.experiment import Experiment

FOLDER = click.Path(exists=True, file_okay=False, resolve_path=True, path_type=Path)
ON_OUTSIDE_IMAGES: dict[str, Callable[[Sequence[Path], Path], Iterable[experiments.Cell]]] = {
    "methods": all_methods.cells,
    "prompts": all_methods.prompt_cells,
    "choice": choice.cells,
}
TABLES = [*experiments.ON_SETS, *ON_OUTSIDE_IMAGES]


@click.command()
@click.argument("sets", type=FOLDER)
@click.option("--table", "wanted", multiple=True, type=click.Choice(TABLES))
@click.option("--out", type=FOLDER, help="A folder for the results and the page, in place of the checkout.")
def main(sets: Path, wanted: tuple[str, ...], out: Path | None) -> None:
    """SETS has a folder for each data set, in a form that `quorate init` reads."""
    folders = sets_in(sets)
    logs.set_up_library()
    kept, docs = out or page.RESULTS, out or page.PAGE.parent
    with tempfile.TemporaryDirectory(prefix="quorate-bench-") as stores:
        runner = Runner(Path(stores), settings.read().cache)
        special = {"visitors": runner.held_out, "default": runner.cross_validated}
        try:
            real = list(filter(experiments.has_real_owners, folders))
            folders = [*real, *(folder for folder in folders if folder not in real)]
            for name in wanted or TABLES:
                if name in experiments.ON_SETS:
                    run = special.get(name, runner.last_version)
                    measure(experiments.ON_SETS[name](folders), run, results.file_of(name, kept))
                elif real:
                    cells = ON_OUTSIDE_IMAGES[name](real, Path(stores, name))
                    measure(cells, all_methods.on_outside_images, results.file_of(name, kept))
                (docs / page.PAGE.name).write_text(page.text(kept), encoding="utf-8")
        except QuorateError as e:
            raise click.UsageError(str(e)) from None
    if default := results.newest("default", kept):
        plot.draw(default, [folder.name for folder in real], (out or page.PAGE.parent / "images") / "photos.png")
    click.echo(f"wrote {page.PAGE.name} in {docs}")


def measure(cells: Iterable[experiments.Cell], run: Callable[[Experiment], Numbers], file: Path) -> None:
    """Run the cells that the file lacks for this commit, and keep each result at once."""
    begun = saved_results.begun(file, results.Table, machine.here())
    known = {(r.row, r.column, r.seed): r for r in begun.runs}
    wanted = {(cell.row, cell.column, cell.experiment.seed + cell.draw): cell.experiment for cell in cells}
    for (row, column, seed), experiment in wanted.items():
        if (row, column, seed) not in known:
            found = run(experiment)
            numbers, hits = {name: round(value, 5) for name, value in found.items()}, getattr(found, "hits", ())
            click.echo(f"{row}, {column}, seed {seed}: {numbers}")
            known[row, column, seed] = results.Measured(row=row, column=column, seed=seed, numbers=numbers, hits=hits)
            saved_results.keep(file, results.Table(where=begun.where, runs=tuple(known.values())))
    saved_results.keep(
        file, results.Table(where=begun.where, runs=tuple(known[key] for key in wanted), is_complete=True)
    )


if __name__ == "__main__":
    main()
