"""Keeps the chosen images varied: few of one patient, and no near copies of each other or of those shown before."""

import torch

from quorate.data._near_copies import evenly
from quorate.learning.active.archive import Archive
from quorate.learning.active.points import centres

NEAR = 0.8
"""The cosine above which two points count as near copies. With SigLIP, most mirrored or cropped copies are above it."""

FEW = 3
"""A patient who has so many images waits until the others have as many."""

FEWEST_COMPARED = 16
"""To find one image that is no near copy, so many of the best are compared, and so many of the rest."""

BLOCK = 512
"""Images that are compared with all others at a time."""

DIAMETER = 2.0
"""The longest distance between two points."""


class Shown:
    """The images that the user has seen or is about to see. images: their places in the archive."""

    def __init__(self, archive: Archive, images: torch.Tensor) -> None:
        self._archive = archive
        self._points = archive.points[images]
        self._of_patients = archive.groups[images].bincount(minlength=int(archive.groups.max()) + 1)

    def closeness(self, images: torch.Tensor) -> torch.Tensor:
        """Return each image's cosine with the nearest one that is shown."""
        points = torch.split(self._archive.points[images], BLOCK)
        return torch.cat([_largest(some @ self._points.T) for some in points])

    def shortlist(self, ranked: torch.Tensor, most: int, fewest: int) -> torch.Tensor:
        """Return the first images that are no near copies. The least alike copies fill up to `fewest`.

        Only the first images are compared, and a sample of the rest in case these are all frames of one video.
        """
        turns = self._of_patients[self._archive.groups[ranked]] + ranks_within(self._archive.groups[ranked])
        ranked = ranked[(turns // FEW).argsort(stable=True)]
        size = max(FEWEST_COMPARED, 2 * most)
        rest = ranked[size:]
        ranked = torch.cat([ranked[:size], rest[evenly(len(rest), size)]])
        closeness = self._closeness_to_earlier(self._archive.points[ranked])
        count = max(fewest, min(most, int((closeness <= NEAR).sum())))
        return ranked[closeness.clamp(min=NEAR).argsort(stable=True)[:count]]

    def add_varied(self, images: torch.Tensor, count: int, generator: torch.Generator) -> torch.Tensor:
        """Add and return one image for each of `count` clusters: the nearest of the patients with the fewest images."""
        points = self._archive.points[images]
        groups = self._archive.groups[images]
        chosen: list[int] = []
        for distances in torch.cdist(centres(points, count, generator), points):
            distances[chosen] = torch.inf
            chosen.append(int((distances + DIAMETER * self._of_patients[groups]).argmin()))
            self._of_patients[groups[chosen[-1]]] += 1
        self._points = torch.cat([self._points, points[chosen]])
        return images[chosen]

    def _closeness_to_earlier(self, points: torch.Tensor) -> torch.Tensor:
        """As `closeness`, but the points before each one count as shown too."""
        found = []
        for start in range(0, len(points), BLOCK):
            some = points[start : start + BLOCK]
            earlier = (some @ points[: start + BLOCK].T).tril_(start - 1)
            found.append(torch.maximum(_largest(earlier), _largest(some @ self._points.T)))
        return torch.cat(found)


def ranks_within(kinds: torch.Tensor) -> torch.Tensor:
    """Return for each number how often it has occurred before."""
    ordered, order = kinds.sort(stable=True)
    return (torch.arange(len(kinds)) - torch.searchsorted(ordered, ordered))[order.argsort()]


def _largest(cosines: torch.Tensor) -> torch.Tensor:
    return cosines.amax(dim=1) if cosines.shape[1] else torch.zeros(len(cosines))
