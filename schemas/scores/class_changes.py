"""How the classes of a run with `start_from` relate to those of the earlier model."""

import operator
from collections.abc import Iterator, Mapping, Sequence
from typing import Self

from pydantic import Field, NonNegativeInt

from quorate.schemas.base import Choice, Frozen, Shown
from quorate.schemas.names import joined, reading

MOST_NAMED = 5

AS_TRAINED = "earlier_as_trained"
"""An input of an evaluation: the learned tensors of the earlier model.

Its metadata have EarlierFacts under this name, and EarlierClasses under EARLIER_MODEL.
"""

EARLIER_MODEL = "earlier_model"
"""The same input for workers that build it with the run's method. It replaces version 0 if the classes have changed."""


class EarlierFacts(Frozen):
    """Those of an adapter file's facts that a worker needs to build its model."""

    method: Choice
    prompts: tuple[str, ...] = Field(min_length=1)
    seed: NonNegativeInt
    group: str
    inner_blocks: bool = False
    standardised: bool = Field(default=False, exclude_if=operator.not_)
    zero_shot_share: float = Field(default=0.0, ge=0, le=1)


class ClassChanges(Frozen):
    """What has become of the classes of the earlier model."""

    renamed: dict[Shown, Shown] = Field(
        default={}, exclude_if=operator.not_, description="the new name of each class that was renamed or merged"
    )
    added: tuple[Shown, ...] = Field(
        default=(), exclude_if=operator.not_, description="classes that the earlier model did not know"
    )
    dropped: tuple[Shown, ...] = Field(
        default=(), exclude_if=operator.not_, description="earlier classes that `model.classes` leaves out"
    )

    @property
    def has_other_classes(self) -> bool:
        """Whether any class has changed."""
        return bool(self.renamed or self.added or self.dropped)

    def sentences(self) -> Iterator[str]:
        """Say what was carried over and what was dropped."""
        sources: dict[str, list[str]] = {}
        for old, new in self.renamed.items():
            sources.setdefault(new, []).append(old)
        parts = [f"{some(old)} {'are' if old[1:] else 'is'} now {new}" for new, old in sources.items()]
        if parts:
            more = f"; {len(parts) - MOST_NAMED:,} more have changed" if parts[MOST_NAMED:] else ""
            yield f"carried over from the earlier model: {'; '.join(parts[:MOST_NAMED])}{more}"
        if self.dropped:
            yield f"dropped from the earlier model, as model.classes asks: {some(self.dropped)}"


class EarlierClasses(Frozen):
    """names: the classes of the earlier model. places: of each among those of the run; None if it is dropped."""

    names: tuple[str, ...]
    places: tuple[NonNegativeInt | None, ...]

    @classmethod
    def among(cls, classes: Sequence[str], earlier: Sequence[str], renamed: Mapping[str, str]) -> Self:
        """Find the earlier classes among those of a run."""
        index = {reading(name): place for place, name in enumerate(classes)}
        return cls(names=tuple(earlier), places=tuple(index.get(reading(renamed.get(name, name))) for name in earlier))

    def changes(self, classes: Sequence[str]) -> ClassChanges:
        """Return how the classes of the run differ from these."""
        pairs, known = list(zip(self.names, self.places, strict=True)), set(self.places)
        kept = {name: classes[place] for name, place in pairs if place is not None}
        return ClassChanges(
            renamed={old: new for old, new in kept.items() if reading(old) != reading(new)},
            added=tuple(name for place, name in enumerate(classes) if place not in known),
            dropped=tuple(name for name, place in pairs if place is None),
        )


def some(names: Sequence[str]) -> str:
    """Return `a, b and c`; of many names only the first."""
    return joined(names, MOST_NAMED)
