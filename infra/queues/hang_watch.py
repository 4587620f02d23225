"""Lets the parent process of a worker find out that a task hangs. The parent itself stays connected and looks healthy.

A child sends *pulses* through a pipe while its task advances. A task hangs if they stop, or if it is not begun.
"""

from __future__ import annotations

import os
import struct
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from billiard.connection import Connection

HUNG_S = 15.0
"""Seconds for which a child may be overdue."""

LONGEST_STEP_S = 2.0
"""Of a longer time between two looks, only so much counts. The whole machine has then stood still."""

_PULSE = struct.Struct("qd")


@dataclass
class _Child:
    pulses_out: Connection | None = None


_CHILD = _Child()


def send_pulses_to(pulses_out: Connection) -> None:
    """Make this process a child whose parent reads the other end of the pipe."""
    os.set_blocking(pulses_out.fileno(), False)
    _CHILD.pulses_out = pulses_out


def pulse(next_in_s: float) -> None:
    """Tell the parent, if there is one, within how many seconds the task pulses again or ends."""
    with suppress(OSError):  # the parent has stopped reading
        if _CHILD.pulses_out:
            os.write(_CHILD.pulses_out.fileno(), _PULSE.pack(os.getpid(), next_in_s))


def read_pulses(pulses_in: Connection) -> dict[int, float]:
    """Return the latest of the new pulses, by the id of each process."""
    pulses: dict[int, float] = {}
    while pulses_in.poll() and (data := os.read(pulses_in.fileno(), 256 * _PULSE.size)):
        pulses.update(_PULSE.iter_unpack(data))
    return pulses


@dataclass
class HangWatch:
    """Counts down to a hang. left_s: by each task and its process, so that no countdown outlasts its task.

    started: the processes that have ever sent a pulse. Any other may still be loading.
    """

    left_s: dict[tuple[str, int | None], float] = field(default_factory=dict)
    started: set[int] = field(default_factory=set)
    hung: frozenset[str] = frozenset()

    def look(self, children: Mapping[str, int | None], pulses: Mapping[int, float], passed_s: float) -> None:
        """Find the tasks that are `hung`. children: by each task that the worker has, its process if it has begun."""
        step_s = min(passed_s, LONGEST_STEP_S)
        self.started.update(pulses)
        watched = [(task, child) for task, child in children.items() if child is None or child in self.started]
        self.left_s = {pair: self.left_s.get(pair, HUNG_S) - step_s for pair in watched}
        self.left_s |= {(task, child): pulses[child] + HUNG_S for task, child in watched if child and child in pulses}
        self.hung = frozenset(task for (task, _), left_s in self.left_s.items() if left_s < 0)
