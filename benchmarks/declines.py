"""How often a model needs its version, by its true loss against zero-shot: see docs/reference/measurements.md.

It draws the answers on a test set and the noise of their counts, and asks the product's rule. Nothing is trained.
"""

from math import sqrt

import click
import numpy as np

from benchmarks import markdown
from quorate.schemas.from_events.decline import decline_at
from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.run_records import Event

ZERO_SHOT, GAINED = 0.7, 0.1
"""Its accuracy, and the share of the images that only the trained model gets right."""
LOSSES = (0.0, 0.02, 0.1, 0.2, 0.3)
DEVIATION = 2.684 / sqrt(20) * sqrt(2) * sqrt(3)
"""Of the noise in a count of three sites at epsilon 8: it costs what 20 rounds do, and there are two tables."""


@click.command()
@click.option("--trials", default=2000, show_default=True)
def main(trials: int) -> None:
    """Print the share of the trials with a decline."""
    rng = np.random.default_rng(0)
    rows = [
        [f"{images:,}", name, *(f"{_share(rng, trials, images, loss, deviation):.1%}" for loss in LOSSES)]
        for images in (30, 100, 1000)
        for name, deviation in (("exact", 0.0), ("noisy", DEVIATION))
    ]
    click.echo(markdown.table(["test images", "scores", *(f"{100 * loss:.0f} points" for loss in LOSSES)], rows))


def _share(rng: np.random.Generator, trials: int, images: int, loss: float, deviation: float) -> float:
    lost = GAINED + loss
    tables = rng.multinomial(images, [1 - ZERO_SHOT - GAINED, lost, GAINED, ZERO_SHOT - lost], trials)
    return sum(_has_declined(table + rng.normal(0, deviation, 4), deviation) for table in tables) / trials


def _has_declined(table: np.ndarray, deviation: float) -> bool:
    _, lost, gained, both = table.tolist()
    images = float(table.sum())
    exact = {"examples": images, "accuracy": (gained + both) / images, "zero_shot": (lost + both) / images}
    scores = {"noisy_counts": {"outcomes": table.tolist(), "noise": deviation}} if deviation else exact
    facts = {"described": {"clients": {"all": {}}, "held_out": [], "classes": ["a", "b"]}, "evaluated": scores}
    events = (Event(event=kind, at=0, wall=0, version=1, client="all", facts=own) for kind, own in facts.items())
    return decline_at(Evaluations(events), 1) is not None


if __name__ == "__main__":
    main()
