"""The engine decides as decisions.txt says. If that is meant to change, the failing test prints the new record.

A record has a line for each second in which something was decided. `v2 of ENW` lacks south.
With scripted workers, each trouble meets every kind of run. Real workers repeat a case of each kind of trouble.
"""

import contextlib
import json
from dataclasses import replace
from itertools import groupby
from pathlib import Path

import pytest

from quorate.schemas.causes import Reason
from tests.support.embedded import Killed
from tests.support.four_sites import NARROW, images, joint
from tests.support.hospitals import PENDING, REFUSES, Trouble
from tests.support.masked_sites import demand_masks
from tests.support.product import FileState, Stop
from tests.support.slow_encoder import SLOW_BACKBONE
from tests.support.ticking import Crash, Work, assert_true_waits, ticking

__all__ = ["images", "ticking"]

RECORD = Path(__file__).with_name("decisions.txt")
ROUNDS = {"versions": 4, "in_flight": 4, "quorum": 3, "floor": 3, "deadline_s": 20, "tolerance": 0, "min_updates": 2}
RUNS = {
    "plain": {},
    "masked": {"secure_aggregation": True},
    "masked-logistic": {"secure_aggregation": True, "method": "logistic"},
}
OTHER_RUNS = {"fedclip": {"method": NARROW}, "same-members": RUNS["masked"]}
FAILS = {"code": "infra", "message": "out of memory"}
TROUBLES = {
    "slow-to-encode": [Work("south", "encode", seconds=40)],
    "slow-in-round-2": [Work("south", "train", 1, seconds=30)],
    "late": [Trouble("south", "describe", seconds=50), Work("east", "train", seconds=25)],
    "off": [Trouble("south", "describe")],
    "two-late": [Trouble("south", "describe", seconds=70), Trouble("west", "describe", seconds=80)],
    "dead-in-round-1": [Trouble("south", "train")],
    "dead-in-round-2": [Crash("south", "train", 1)],
    "two-away-in-round-2": [Trouble("south", "train", 1, seconds=50), Trouble("west", "train", 1, seconds=60)],
    "restarts-while-encoding": [Crash("south", "encode", seconds=25)],
    "restarts-in-round-2": [Crash("south", "train", 1, seconds=12)],
    "refuses-at-the-start": [Trouble("south", "describe", failure=REFUSES)],
    "refuses-in-round-2": [Trouble("south", "train", 1, failure=REFUSES)],
    "pending-at-the-start": [Trouble("south", "describe", seconds=60, failure=PENDING)],
    "pending-in-round-2": [Trouble("south", "train", 1, seconds=30, failure=PENDING)],
    "fails-at-the-start": [Trouble("south", "describe", seconds=10, failure=FAILS)],
    "fails-in-round-2": [Trouble("south", "train", 1, seconds=10, failure=FAILS)],
}
WITH_REAL_WORKERS = (
    "slow-to-encode plain",
    "slow-in-round-2 masked",
    "late masked-logistic",
    "dead-in-round-2 plain",
    "restarts-while-encoding masked-logistic",
    "restarts-in-round-2 plain",
    "refuses-in-round-2 masked-logistic",
    "pending-in-round-2 masked",
    "fails-at-the-start masked-logistic",
)
SHOWN_EVENTS = ("refused", "deferred", "described", "resumed", "delivered", "finished")
START_EVENTS = ("paused", "postponed", "offline")


def cases():
    for trouble in TROUBLES:
        yield from (f"{trouble} {run}" for run in RUNS)
    for trouble in ("slow-to-encode", "late", "off", "dead-in-round-2"):
        yield from (f"{trouble} {run}" for run in OTHER_RUNS)
    for act in ("finish", "kill"):
        yield from (f"slow-to-encode {run} {act}" for run in ("plain", "fedclip"))
        yield from (f"dead-in-round-2 {run} {act}" for run in RUNS)


def named(sites):
    return "".join(site[0].upper() for site in sorted(sites))


def in_words(kind, facts):
    if kind == "asked":
        return f"{facts['tasks'][0]['kind']} {named([t['site'] for t in facts['tasks']])}" if facts["tasks"] else kind
    if kind == "finished":
        return facts["status"]
    if kind == "stopped" and not facts["reason"]:
        return "go on"
    if kind == "stopped":
        reason = Reason(**facts["reason"])
        return "hold" if reason.code == Stop.ON_HOLD else f"stop ({reason.words})"
    if kind == "closed":
        return f"v{facts['version'] + 1} of {named([owner for _, owner in facts['counted']]) or 'a new start'}"
    sites = named([site for key in ("sites", "missing", "expected") for site in facts.get(key, ())])
    whom = facts.get("site") or facts.get("task_id") or sites or ",".join(facts.get("task_ids", ()))
    kind = {"described": "described without", "delivered": "delivered without"}.get(kind, kind)
    return kind if kind in ("resumed", "retried") else f"{kind} {whom or 'nobody'}"


def decisions(sites, trouble, run, act=""):
    """Run a case. act: what an operator does to the loop in second 18."""
    made = joint(model=SLOW_BACKBONE, rounds=ROUNDS, start_s=45, pause_s=90, **(RUNS | OTHER_RUNS)[run])
    sites.troubles = [replace(found) for found in TROUBLES[trouble]]
    if run == "same-members":
        demand_masks(sites, "east")
    acts, seen, events = [act] if act else [], set(), []

    def watch(event):
        seen.add(event.event)
        events.append(event)
        if event.event in SHOWN_EVENTS or (event.event in START_EVENTS and "loaded" not in seen):
            sites.decisions.append(json.dumps(event.facts | {"kind": event.event, "at": sites.clock.now()}))
        if acts and event.at >= 18:
            if acts.pop() == "kill":
                raise Killed
            FileState(sites.root / "state").flag("r", "finish")

    while "finished" not in seen:
        with contextlib.suppress(Killed):
            sites.run(made, watch=watch)
    assert_true_waits(events, {found.site for found in sites.troubles})
    found = (decision for decision in map(json.loads, sites.decisions) if decision["kind"] != "sent")
    for at, together in groupby(found, lambda decision: decision["at"]):
        yield f"{at:5g}  {'; '.join(in_words(decision['kind'], decision) for decision in together)}"
    yield f"       {len(sites.sent)} tasks"


def assert_as_recorded(case, sites):
    found = "\n".join([case, *decisions(sites, *case.split())])
    recorded = {record.partition("\n")[0]: record for record in RECORD.read_text().strip().split("\n\n")}
    assert found == recorded.get(case), f"the record would now be:\n{found}"


@pytest.mark.parametrize("case", list(cases()))
def test_the_engine_decides_as_recorded(case, ticking):
    ticking.is_scripted = "same-members" not in case  # that demand comes from a real site's policy
    assert_as_recorded(case, ticking)


@pytest.mark.parametrize("case", WITH_REAL_WORKERS)
def test_real_workers_lead_to_the_same_decisions(case, ticking):
    assert_as_recorded(case, ticking)
