"""The rule that tells a renamed class from corrected labels. Each site applies it to its own images."""

from collections import Counter

MOST = 0.75
"""If a smaller share of a class's images has one new name, the class was divided and not renamed."""

FEWEST = 5
"""Fewer images do not speak for their class, unless they are all of it."""


def new_name(names: Counter[str], images: int) -> str | None:
    """Return the one name that nearly all of so many images have. The others were corrected meanwhile."""
    most = max(names.values(), default=0)
    commonest = [name for name, times in names.items() if times == most]
    return commonest[0] if len(commonest) == 1 and most >= MOST * images else None


def are_enough(images: int, of: int | None) -> bool:
    """Whether so many images speak for a class of this size, if that is known. A single one never does."""
    return images >= FEWEST or 1 < images == of
