"""The command that builds the samples. docs/reference/measurements.md describes it."""

import sys
from pathlib import Path
from typing import NoReturn

import click

from benchmarks.samples import building
from benchmarks.samples.catalogue import SAMPLES, Sample
from quorate.infra.disk import file_status
from quorate.schemas.errors import DataError

FOLDER = click.Path(file_okay=False, path_type=Path)


@click.command()
@click.argument("sources", type=FOLDER)
@click.argument("out", type=FOLDER)
@click.argument("names", metavar="[SET]...", nargs=-1, type=click.Choice(list(SAMPLES)))
def main(sources: Path, out: Path, names: tuple[str, ...]) -> None:
    """Build each SET, or all, from the clones in SOURCES. A set that is already in OUT is only checked."""
    samples = [SAMPLES[name] for name in dict.fromkeys(names or SAMPLES)]
    try:
        new = [sample for sample in samples if not file_status.exists(out / sample.name)]
        if missing := [error for sample in new for error in building.find_missing(sample, sources)]:
            _fail(*missing)
        for sample in samples:
            if sample in new:
                building.build(sample, sources, out / sample.name)
            _report(sample, out / sample.name, is_new=sample in new)
    except DataError as e:
        _fail(e)
    except OSError as e:
        _fail(DataError(f"{e.filename or out}: {e.strerror}", hint="check the path, its permissions and free space"))


def _report(sample: Sample, folder: Path, *, is_new: bool) -> None:
    state = f"{sample.name}: {'built' if is_new else 'already there'}"
    if building.checksum(folder) == sample.checksum:
        click.echo(f"{state}, and identical to the published sample")
        return
    causes = "another JPEG library can cause this, or a source at another commit; your figures may differ"
    hint = causes if is_new else f"move {folder} away to build it again"
    click.echo(f"warning: {state}, but differs from the published sample ({hint})", err=True)


def _fail(*errors: DataError) -> NoReturn:
    for error in errors:
        click.echo(f"error: {error}", err=True)
    sys.exit(DataError.exit_code)


if __name__ == "__main__":
    main()
