"""How the labelled images of a run were chosen, as far as the tables of `quorate label` say."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass


@dataclass(frozen=True)
class LabelOrigins:
    """Numbers of images. chosen: by a model. drawn: at random. other: nothing says how these were chosen."""

    chosen: int
    drawn: int
    other: int

    def sentence(self) -> str:
        """Return it in words, for a reader outside the field. It follows the number of images."""
        said = [f"Of these, {self.drawn:,} were drawn at random."] if self.drawn else []
        if self.chosen:
            said.append(f"A model chose {self.chosen:,} for people to label; those only train, and never test.")
        if self.other:
            said.append(f"How the other {self.other:,} were chosen is not on record.")
        return " ".join(said)


def label_origins(splits: Collection[Mapping[str, int]]) -> LabelOrigins | None:
    """Return None if no owner says. Under `noise`, none does. splits: the JSON of each owner's `Split`."""
    chosen = sum(split.get("chosen", 0) for split in splits)
    drawn = sum(split.get("drawn", 0) for split in splits)
    return LabelOrigins(chosen, drawn, sum(map(_others, splits))) if chosen or drawn else None


def _others(split: Mapping[str, int]) -> int:
    if split.get("chosen") or split.get("drawn"):
        return split.get("earlier", 0)
    return sum(split.get(part, 0) for part in ("train", "val", "test"))
