"""What `quorate review` finds out about one image."""

from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True)
class Suspect:
    """place: of the image in its data set. suggested: the labels that the other images suggest for it.

    suspicion: by how much another answer beats its label, from about -1 (the label fits) to about 1 (it does not).
    unknown: the labels of which the data do not say whether it has them.
    """

    place: int
    path: Path
    labels: tuple[str, ...]
    suggested: tuple[str, ...]
    suspicion: float
    unknown: tuple[str, ...] = ()

    @property
    def points(self) -> int:
        """The suspicion as users see it, from 0 to 100. Above 50, another answer beats the label."""
        return round(50 * (1 + min(1.0, max(-1.0, self.suspicion))))
