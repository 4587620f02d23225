"""The first CLIP that shipped with the project: 3 million parameters, pretrained on drawings (weights/README.md)."""

from collections.abc import Sequence

from quorate.models._bundled import MEAN, STD, WEIGHTS, Bundled
from quorate.models._fit import FitParameter
from quorate.schemas.base import Frozen

__all__ = ["MEAN", "STD", "THINGS", "WEIGHTS", "Tiny"]

THINGS = {
    *("house", "tree", "fish", "star", "heart", "boat", "flower", "mushroom", "cup", "umbrella", "moon", "butterfly"),
    *("car", "apple", "key", "arrow", "ring", "hat", "bottle", "lamp", "leaf", "tent", "kite", "bell"),
}
"""The things in its training images."""


class Tiny(Bundled):
    """A CLIP with a 32-pixel ResNet and a two-layer text tower that knows 24 drawn things. Needs no download."""

    file = "tiny"

    class Params(Frozen):
        """fit: `model.fit` sets it."""

        fit: FitParameter = None

    def unknown(self, names: Sequence[str]) -> list[str]:
        """The names with a word outside its training captions, because the text tower cannot tell such words apart."""
        others = [name for name in names if name.lower() not in THINGS]  # no model is built for the usual ones
        return [name for name in others if not bool(self.embed(name).any(dim=1).all())]
