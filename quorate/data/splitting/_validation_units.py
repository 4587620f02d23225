"""Finds the validation images that belong together, over all clients in one place: a group, or equal files."""

from collections.abc import Mapping
from dataclasses import dataclass

from quorate.data.disjoint_sets import DisjointSets
from quorate.data.images import Images
from quorate.data.train_test_split import Parts
from quorate.schemas.base import derive

GROUP = " group "
"""Sorts before every content, so a unit is named after its group, whichever images it has."""


@dataclass(frozen=True)
class ValidationUnits:
    """unit_of: by the content of each validation image.

    drawn: the client and the content of one random image of each unit. A unit with a training image has none.
    """

    unit_of: dict[str, str]
    drawn: dict[str, tuple[str, str]]


def validation_units(clients: Mapping[str, tuple[Images, Parts]]) -> ValidationUnits:
    """The images need their `contents`. Near copies do not count, because not every worker knows them."""
    pairs = (pair for images, _ in clients.values() for pair in zip(images.contents, images.groups, strict=False))
    sets = DisjointSets((content, GROUP + group) for content, group in pairs if group)
    trained = {sets.root(images.contents[i]) for images, parts in clients.values() for i in parts.train}
    validated = [(name, images.contents[i]) for name, (images, parts) in clients.items() for i in parts.val]
    unit_of = {content: sets.root(content) for _, content in validated}
    shuffled = sorted(validated, key=lambda pair: derive(0, "order", *pair))
    drawn = {unit: (name, content) for name, content in shuffled if (unit := unit_of[content]) not in trained}
    return ValidationUnits(unit_of, drawn)
