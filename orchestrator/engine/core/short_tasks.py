"""Gives a slow owner a portion of a task, so that its update arrives with the others' (`rounds.short_tasks`).

As in FedCompass (Li et al., arXiv 2309.14675), the number of local steps follows each owner's measured speed. Here the
first task is whole, and so are the tasks of at least half of the owners and half of the images. So owners of similar
speed train as in synchronous rounds, and so does an owner with a variant of its own.
"""

from bisect import bisect_left
from collections.abc import Iterable
from itertools import accumulate

from quorate.orchestrator.engine.core.facts import Timed
from quorate.orchestrator.engine.core.state import RunState
from quorate.schemas.messages import SHORTEST_SHARE, Portion
from quorate.schemas.run_records import OpenTask, Pace

LEAST_TRAINING = 0.5
"""A task trains at least this share of the time that its other work takes. Fewer steps would hardly shorten it."""

MARGIN = 0.5
"""The share of the grace period within which an owner keeps up with the others. Its times vary from task to task."""


def with_portions(state: RunState, tasks: tuple[OpenTask, ...]) -> tuple[OpenTask, ...]:
    """Return the training tasks of a group with their portions. One that several owners share stays whole."""
    if not (state.spec.short_tasks and tasks):
        return tasks
    usual_s = _usual_s(state, tasks[0].group)
    return tuple(task if len(task.clients) > 1 else _shortened(state, task, usual_s) for task in tasks)


def _usual_s(state: RunState, group: str) -> float:
    """The time within which half of the group's online owners, with half of their images, do a whole task.

    Short tasks for an owner with most of the images doubled FedCLIP's rounds, and cost accuracy.
    """
    offline = state.offline_sites()
    own = (client for client in state.paces if state.group_of(client) == group)
    online = (state.paces[client] for client in own if state.roster.sites.get(client) not in offline)
    paces = sorted(online, key=lambda pace: pace.usual_s)
    weights = list(accumulate(pace.weight for pace in paces))
    return paces[max((len(paces) - 1) // 2, bisect_left(weights, weights[-1] / 2))].usual_s if paces else 0.0


def _shortened(state: RunState, task: OpenTask, usual_s: float) -> OpenTask:
    """The task is whole, unless its owner would then miss the grace period. usual_s: what the others need for one."""
    pace = state.paces.get(task.clients[0])
    if pace is None or not pace.steps_s or _keeps_up(state, pace, usual_s):
        return task.model_copy(update={"portion": Portion()})
    seconds = max(usual_s - pace.other_s, LEAST_TRAINING * pace.other_s)
    share = round(min(1.0, max(SHORTEST_SHARE, seconds / pace.steps_s)), 2)
    portion = Portion(start=pace.position, share=share) if share < 1 else Portion()
    return task.model_copy(update={"portion": portion})


def _keeps_up(state: RunState, pace: Pace, usual_s: float) -> bool:
    """A short task tells the time of a whole one only roughly, so the way back to whole tasks needs a margin."""
    grace_s = state.spec.grace_after(usual_s)
    return pace.whole_s <= usual_s + MARGIN * grace_s if pace.share < 1 else pace.usual_s <= usual_s + grace_s


def too_slow(state: RunState, tasks: Iterable[OpenTask], group: str) -> set[str]:
    """Return the owners whose tasks, whole or short, take so long that the others could nearly make another version."""
    usual_s = _usual_s(state, group)
    latest_s = usual_s + MARGIN * state.spec.grace_after(usual_s)
    slow = set()
    for task in tasks:
        pace = state.paces.get(task.clients[0])
        if not (pace and task.portion) or (task.portion.share == 1 and pace.earlier_s is None):
            continue  # one whole task may have been slow by chance
        if pace.other_s + task.portion.share * pace.steps_s > latest_s and not _keeps_up(state, pace, usual_s):
            slow.add(task.clients[0])
    return slow


def pace_after(state: RunState, timed: Timed) -> Pace | None:
    """Return what an accepted update shows of its owner's speed; None if it shows nothing."""
    portion = timed.task.portion
    client = timed.result.client
    if portion is None or not timed.result.steps:
        return None
    training_s = timed.seconds if timed.is_simulated else min(timed.seconds, timed.result.training_s)
    before = state.paces.get(client, Pace())
    return Pace(
        steps_s=training_s / portion.share,
        other_s=timed.seconds - training_s,
        weight=sum(site.clients[client].weight for site in state.descriptions if client in site.clients),
        share=portion.share,
        position=round(before.position + portion.share, 2),
        earlier_s=before.whole_s or None,  # see `Pace.usual_s`
    )
