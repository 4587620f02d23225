"""Shows the stored figures of the only real GPU that Quorate has run on, with release 0.1.0."""

from benchmarks.machine import Where
from benchmarks.markdown import place, table
from quorate import __version__
from quorate.schemas.base import Frozen

FILES, IMAGES_OF_A_CLIENT = 1000, 32


class Rate(Frozen):
    """One figure, in its unit. share: of the ceiling of its precision. megabytes: most memory on the card."""

    what: str
    precision: str
    figure: float
    unit: str
    share: float | None = None
    megabytes: float | None = None


class Card(Frozen):
    """All figures of one card. version: of Quorate."""

    where: Where
    version: str = "0.1.0"
    device: str
    small: bool
    rates: tuple[Rate, ...]


def section(found: Card) -> str:
    """Its part of the full report."""
    heads = ["what", "precision", "figure", "unit", "of the ceiling", "most on the card"]
    return f"""## On a GPU

One {found.device}; random weights and pixels, TF32 off.

- *matrix product* is the ceiling for the card in that precision.
- *ViT*: from pixels to features, both in the main memory.
- *JPEG to feature*: {FILES:,} files, decoded by the machine's {found.where.cores} cores.
- *a step*: 32 images of FedCLIP's training. One side runs both towers on the card, with the pixels already there; the
  other trains on cached features, on one thread of the CPU. *an epoch* and *200 rounds* are defined under "What it
  saves to encode once".
- *clients together*: gates, {IMAGES_OF_A_CLIENT} images each, one epoch in batches of 8.

These are figures of Quorate {found.version}. They were not measured on this version, {__version__}.

{table(heads, [_row(rate) for rate in found.rates])}
In Quorate 0.1.0 threads decoded the files, and the card was busy a fifth of the time. Now processes
[decode them](#from-image-files-to-features). Workers encode 64 images per pass on CUDA, because two passes of ViT-L/14
at 336 pixels must fit into 8 GB. The rule of `device: auto` comes from these figures
(docs/install.md).

`quorate check --gpu` measures encoding and training on your own GPU.

{place(found.where)}
"""


def _row(rate: Rate) -> list[str]:
    share = "" if rate.share is None else f"{100 * rate.share:.1f} %"
    memory = "" if rate.megabytes is None else f"{rate.megabytes:,.0f} MB"
    return [rate.what, rate.precision, f"{rate.figure:,.1f}", rate.unit, share, memory]
