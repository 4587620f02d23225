"""The events with which every journal begins and ends."""

from typing import Any

from quorate.schemas.run_records import Event

SHA256 = "ab" * 32
WALL = 1_000_000.0


def make_event(event: str, at: float, version: int, client: str | None = None, /, **facts: Any) -> Event:
    return Event(event=event, at=at, wall=WALL + at / 10, version=version, client=client, facts=facts)


STARTED = make_event("started", 0.0, 0, seed=3, code_version="0.1.0", virtual=True, experiment={})
DESCRIBED = make_event(
    "described", 1.0, 0, clients={"ann": {}, "bob": {}}, held_out=["sketch"], classes=["x", "y"], fingerprint="f00"
)
FINISHED = make_event("finished", 60.0, 2, status="finished", reason="")
