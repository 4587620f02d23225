"""Measures the work on a GPU: `python -m scripts.bench_gpu` prints the figures and writes the benchmark pages.

See benchmarks/gpu.py. `--device cpu --small` only tests the script. With `--photos IMAGES` it measures the rows of
benchmarks/tower instead, on these images: with SigLIP, or with the bundled `tiny` if `--small`.
"""

import json
import time
from pathlib import Path

import click
import torch

from benchmarks import page
from benchmarks.gpu import Card, line, measure, named
from benchmarks.machine import here
from benchmarks.tower import parts
from benchmarks.tower.timing import SIGLIP
from quorate import __version__
from quorate.compute import device as devices
from quorate.schemas.base import Choice

LATEST_S = 540
"""Seconds after which no further figure is begun, so that the whole takes less than ten minutes."""


@click.command(help=__doc__)
@click.option("--device", "name", default="cuda", show_default=True, help="cuda, or cpu with --small.")
@click.option("--small", is_flag=True, help="As small as possible, to test the script.")
@click.option("--out", type=click.Path(path_type=Path), help="Save the figures in this JSON file instead.")
@click.option("--photos", type=parts.IMAGES, help="A folder with a folder of photographs for each class.")
def main(name: str, small: bool, out: Path | None, photos: Path | None) -> None:
    if name == "cuda" and not torch.cuda.is_available():
        raise click.ClickException("there is no GPU that torch can use here")
    if name not in ("cuda", "cpu") or (name == "cpu" and not small):
        raise click.UsageError("--device cuda, or --device cpu --small")
    device = devices.best() if name == "cuda" else torch.device("cpu")
    if photos:
        if small and not out:
            raise click.UsageError("--photos with --small needs --out")
        backbone = Choice(name="tiny") if small else SIGLIP
        click.echo(parts.record(photos, parts.ON_GPU, (out or parts.RESULTS / "gpu.json").absolute(), backbone))
        return
    if out or small:
        _record(device, small, out)
        return
    try:
        _record(device, small, page.RESULTS / "gpu.json")
    finally:
        page.write()


def _record(device: torch.device, small: bool, out: Path | None) -> None:
    where, rates = here(), []
    devices.use_exact_arithmetic()  # as workers do
    began = time.monotonic()
    click.echo(f"{named(device)}, commit {where.commit}" + (", as small as can be: no figure" if small else ""))
    for rate in measure(device, small=small):
        click.echo(line(rate))
        rates.append(rate)
        if out is not None:  # after each, because a GPU may be available for minutes only
            found = Card(where=where, version=__version__, device=named(device), small=small, rates=tuple(rates))
            out.write_text(json.dumps(found.model_dump(mode="json"), indent=1) + "\n", encoding="utf-8")
        if time.monotonic() - began > LATEST_S:
            raise click.ClickException(f"stopped after {LATEST_S} s; the figures so far are complete")


if __name__ == "__main__":
    main()
