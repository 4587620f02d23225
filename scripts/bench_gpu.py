"""Measures the rows of benchmarks/tower on a GPU, with SigLIP. For a quick test of a GPU, use `quorate check --gpu`."""

from pathlib import Path

import click

from benchmarks.tower import parts
from benchmarks.tower.timing import SIGLIP
from quorate.compute import device
from quorate.schemas.base import Choice


@click.command(help=__doc__)
@click.option("--photos", type=parts.IMAGES, required=True, help="A folder with a folder of photographs per class.")
@click.option("--small", is_flag=True, help="Use the bundled `tiny`, to test the script.")
@click.option("--out", type=click.Path(path_type=Path), help="Save the figures in this JSON file instead.")
def main(photos: Path, small: bool, out: Path | None) -> None:
    if device.tested()[0].type != "cuda":
        raise click.ClickException("there is no GPU that torch can use here")
    if small and not out:
        raise click.UsageError("--small needs --out")
    backbone = Choice(name="tiny") if small else SIGLIP
    click.echo(parts.record(photos, parts.ON_GPU, (out or parts.RESULTS / "gpu.json").absolute(), backbone))


if __name__ == "__main__":
    main()
