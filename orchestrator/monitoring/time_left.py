"""Estimates how long a run will still train, from the pace of its last rounds."""

from collections import deque

from quorate.infra.terminal.formatting import duration
from quorate.schemas.from_events.timeline import RunTimeline
from quorate.schemas.run_records import Event

ROUNDS = 4
"""A slow site answers once in so many rounds, so their mean includes the wait for it."""
SHORTEST_ROUND_S = 10.0
"""With shorter rounds, the count of versions says enough."""


class TimeLeft:
    """The first round does not count, because it loads the backbone and may only collect moments."""

    def __init__(self) -> None:
        self._closed_at = deque[float](maxlen=ROUNDS + 1)

    def note_version(self, at: float, *, follows_break: bool = False, starts_anew: bool = False) -> None:
        """Note when a version was made, by the wall clock. After a break or a new start, the estimate begins again."""
        if follows_break or starts_anew:
            self._closed_at.clear()
        if not starts_anew:
            self._closed_at.append(at)

    def text(self, rounds: int, now: float) -> str:
        """Return the time for so many more rounds, such as `about 12 min left`; empty if there is nothing to say."""
        times = self._closed_at
        round_s = (times[-1] - times[0]) / (len(times) - 1) if len(times) > 1 else 0.0
        if round_s < SHORTEST_ROUND_S:
            return ""
        left_s = rounds * round_s - min(max(0.0, now - times[-1]), round_s)
        return f"about {duration(left_s)} left" if left_s >= 1 else ""


def time_left_of(run: RunTimeline, now: float) -> str:
    """Return the text for a run that makes all its versions; empty unless it is training. now: Unix seconds."""
    if run.status != "running" or (run.waiting and (run.waiting.paused or run.waiting.on_hold)):
        return ""
    left = TimeLeft()
    for closed in run.rounds[-ROUNDS - 1 :]:
        follows_break = closed.taken_up > 0 or closed.follows_hold
        left.note_version(closed.wall or 0.0, follows_break=follows_break, starts_anew=closed.starts_anew)
    return left.text(run.versions - run.version, now)


def versions_after(event: Event, planned: int) -> int | None:
    """Return the new last version, if the event says that the training has started anew. planned: `rounds.versions`."""
    if event.event == "closed" and event.facts.get("starts_anew"):
        return event.version + planned
    first_version = event.facts.get("first_version") if event.event == "loaded" else None
    return first_version + planned if first_version else None
