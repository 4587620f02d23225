"""The flag `unfamiliar` of a site's personal model. A private run has no outline, so each owner draws its own."""

import torch
from torch.nn import functional

from quorate.compute.tensors import Tensors
from quorate.data.encoding._statistics import UnitParts
from quorate.data.encoding.half_features import Rows, in_chunks
from quorate.learning.inference._familiar import FEWEST_IMAGES, UNFAMILIAR_FROM, distance_of, first_outline, outline
from quorate.learning.method import Examples
from quorate.learning.setting import Setting
from quorate.schemas.scores._doubt import first_unfamiliar_bin, lower_edge
from quorate.workers.execution.resources import select
from quorate.workers.scoring._doubt_sums import in_bins
from quorate.workers.scoring._pairing import grouped_pairs
from quorate.workers.scoring.owner_scores import Turn


def own_flag(turn: Turn, features: Examples, setting: Setting) -> Tensors:
    """Return the outline of the turn's training images, with the distance that its validation images seldom reach.

    Without validation images, the test images take their place.
    features: of all images of the owner, on the CPU. The result is empty if either part has too few images.
    """
    unseen, scored = (turn.parts.val, turn.val) if len(turn.parts.val) else (turn.parts.test, turn.test)
    if len(turn.parts.train) < FEWEST_IMAGES or not len(unseen):
        return {}
    widths = (setting.dim, *setting.statistics)
    tensors = first_outline(setting) | outline(_grams(select(features, turn.parts.train).x, widths))
    distance = distance_of(tensors, widths)
    units = scored.unit_numbers
    assert distance is not None, "there are enough images"
    bins = in_bins(torch.cat(list(map(distance, in_chunks(select(features, unseen).x)))))
    first = first_unfamiliar_bin(bins, grouped_pairs(units), repeats=len(units) - len(torch.unique(units)))
    return {} if first is None else tensors | {UNFAMILIAR_FROM: torch.tensor([lower_edge(first)])}


def _grams(x: Rows, widths: tuple[int, ...]) -> list[torch.Tensor]:
    """As `outline` takes them."""
    grams = [torch.zeros(width + 1, width + 1, dtype=torch.float64) for width in widths]
    for chunk in in_chunks(x):
        for gram, part in zip(grams, torch.split(UnitParts(widths)(chunk), list(widths), dim=1), strict=True):
            rows = functional.pad(part.double(), (0, 1), value=1.0)
            gram.addmm_(rows.T, rows)
    return grams
