"""The journal and the data of a report page, written by hand."""

from typing import Any

from quorate.reports.html.data import PageData, page_data
from quorate.reports.timeline import TimelineBuilder
from quorate.schemas.from_events.timeline import RunTimeline
from quorate.schemas.run_records import Event

HOSTILE = "<script>alert(1)</script>$\\frac{$ _' onload=\"x"
SECTIONS = {"owners", "accuracy", "engine"}
"""The headings of the page of EVENTS."""
FOLDED = ["rounds", "staleness", "ledger", "causes", "versions", "experiment"]
"""The parts at the end of every page."""


def event(name: str, at: float, version: int, client: str | None = None, /, **facts: Any) -> Event:
    return Event(event=name, at=at, wall=1000.0 + at, version=version, client=client, facts=facts)


def split(train: int) -> dict[str, int]:
    return {"train": train, "val": 1, "test": 2}


EVENTS = [
    event("started", 10.0, 0, experiment={"seed": 3, "method": {"name": "fedclip"}}, virtual=True, code_version="0"),
    event(
        "described", 10.0, 0, clients={"ann": split(30), "bob": split(10)}, held_out=["sketch"], fingerprint="f00",
        domains={"ann": ["photo"], "bob": ["photo"]},
    ),
    event("asked", 11.0, 0, "ann", task="v0-ann", bytes=100),
    event("asked", 11.0, 0, "bob", task="v0-bob", bytes=100),
    event("evaluated", 11.0, 0, "ann", accuracy=0.5, zero_shot=0.5),
    event("evaluated", 11.0, 0, "bob", accuracy=0.3, zero_shot=0.3),
    event("evaluated", 11.0, 0, "sketch", accuracy=0.2, zero_shot=0.2),
    event("accepted", 12.0, 0, "ann", task="v0-ann", bytes=40),
    event("closed", 14.0, 1, updates=[("ann", 0)], without=["bob"], seconds=3.0, quorum_s=1.0, grace_s=2.0,
          counted=1, late=0, weights={"ann": 30.0}, lags={"0": 1}),
    event("asked", 15.0, 1, "ann", task="v1-ann", bytes=110),
    event("late", 16.0, 1, "bob", task="v0-bob", base=0, lag=1, bytes=50),
    event("rejected", 17.0, 1, "ann", task="v1-ann", reason=HOSTILE, bytes=5),
    event("closed", 24.0, 2, updates=[("bob", 0)], without=[], seconds=10.0, quorum_s=1.0, grace_s=9.0,
          counted=1, late=1, weights={"bob": 10.0}, lags={"1": 1}),
    event("evaluated", 25.0, 2, "ann", accuracy=0.9),
    event("evaluated", 25.0, 2, "bob", accuracy=0.7),
    event("evaluated", 25.0, 2, "sketch", accuracy=0.1),
    event("finished", 30.0, 2, status="finished", reason=""),
]  # fmt: skip


def told(events: list[Event], **more: Any) -> PageData:
    rounds = TimelineBuilder(events).rounds()
    known = {"run": "r", "status": "finished", "version": len(rounds), "versions": 2, "clients": 2, "rounds": rounds}
    return page_data(RunTimeline.model_validate(known | more), events)


def renamed(events: list[Event], names: dict[str, str]) -> list[Event]:
    """The same events of clients and domains with other names."""

    def other(value: Any) -> Any:
        if isinstance(value, dict):
            return {other(k): other(v) for k, v in value.items()}
        if isinstance(value, list | tuple):
            return [other(v) for v in value]
        return names.get(value, value) if isinstance(value, str) else value

    return [Event.model_validate(other(e.model_dump())) for e in events]
