"""A dictionary whose values are also sorted by the moment at which they are due."""

from bisect import bisect_left, bisect_right, insort
from collections import UserDict
from collections.abc import Callable, Mapping
from math import inf
from operator import itemgetter
from types import MappingProxyType


class TimerQueue[V](UserDict[str, V]):
    """Values by name, each with a moment at which it is due. moment: computes it, once, when a value is put in."""

    def __init__(self, moment: Callable[[V], float], values: Mapping[str, V] = MappingProxyType({})) -> None:
        self.moment = moment
        self.moments: dict[str, float] = {}
        self.order: list[tuple[float, str]] = []
        super().__init__(values)

    def __setitem__(self, name: str, value: V) -> None:
        self._forget(name)
        self.moments[name] = self.moment(value)
        insort(self.order, (self.moments[name], name))
        self.data[name] = value

    def __delitem__(self, name: str) -> None:
        del self.data[name]
        self._forget(name)

    def next_due(self) -> float:
        """The earliest moment, infinity if there is none."""
        return self.order[0][0] if self.order else inf

    def due(self, now: float) -> list[str]:
        """The names of the values that are due, the earliest first."""
        return [name for _, name in self.order[: bisect_right(self.order, now, key=itemgetter(0))]]

    def _forget(self, name: str) -> None:
        if name in self.moments:
            del self.order[bisect_left(self.order, (self.moments.pop(name), name))]
