"""A backbone that gives any method the statistics of inner blocks, to measure whether that method should take them."""

from typing import cast

from quorate.infra.plugins import load
from quorate.models._clip import Clip
from quorate.models._inner_blocks import WithStatistics
from quorate.schemas.base import Choice, Frozen


class WholeFeature(WithStatistics):
    """A CLIP whose embedding includes its statistics. It shares the cache of `model.inner_blocks`."""

    class Params(Frozen):
        """clip: the backbone."""

        clip: Choice

    def __init__(self, params: Params) -> None:
        super().__init__(cast(Clip, load("quorate.models", params.clip)))
