"""Measures the work in the towers of SigLIP: `python -m benchmarks.tower IMAGES`, a folder with a folder per class.

One thread works, and its CPU time counts. With bf16 instructions, Quorate uses them. Install `peft` for its figures.
They go to benchmarks/results/tower/cpu.json. `benchmarks.tower.peers` has int8 beside other runtimes.
"""

import os
from pathlib import Path

import click
import torch

from benchmarks.tower.parts import IMAGES, ON_CPU, RESULTS, record


@click.command(help=__doc__)
@click.argument("images", type=IMAGES)
@click.option("--only", type=click.Choice(list(ON_CPU)), multiple=True, help="Measure this part, and keep the others.")
def main(images: Path, only: tuple[str, ...]) -> None:
    os.environ |= {"OMP_NUM_THREADS": "1", "CUDA_VISIBLE_DEVICES": ""}
    torch.set_num_threads(1)
    click.echo(record(images, {name: ON_CPU[name] for name in only or ON_CPU}, RESULTS / "cpu.json"))


if __name__ == "__main__":
    main()
