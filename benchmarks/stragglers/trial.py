"""One timed run. It reads the run's files as plain JSON, because they may be of another release."""

import json
import os
import random
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, ExitStack
from pathlib import Path
from statistics import median
from typing import Any

import click

from benchmarks.stragglers import signals
from benchmarks.stragglers.cases import DIES_AFTER_VERSION, SLOW_CHANCE, SLOWER_BY, Case
from benchmarks.stragglers.federation import Federation
from benchmarks.stragglers.idleness import Idleness, idle_share
from benchmarks.stragglers.results import Task, Timeline, Trial
from quorate.orchestrator.service import spool

Event = dict[str, Any]

POLL_S, CANCELS_WITHIN_S = 0.05, 60.0
ARRIVALS = ("accepted", "late", "rejected")


class RandomSlowness(ExitStack):
    """Slows a site from the moment it is asked to train until that task ends, for some of its tasks.

    The draw depends only on the seed, the site and the number of its task, so two runs meet the same ones.
    """

    def __init__(self, seed: int, slowed: Callable[[str], AbstractContextManager[None]]) -> None:
        super().__init__()
        self.seed, self.slowed, self.slowed_tasks = seed, slowed, 0
        self._asked: Counter[str] = Counter()
        self._slow: dict[str, tuple[str, ExitStack]] = {}

    def hear(self, event: Event) -> None:
        site, task = event.get("client", ""), event["facts"].get("task")
        is_asked = event["event"] == "asked"
        if site in self._slow and (is_asked or task == self._slow[site][0]):
            self._slow.pop(site)[1].close()
        if is_asked:
            self._asked[site] += 1
            if random.Random(f"{self.seed} {site} {self._asked[site]}").random() < SLOW_CHANCE:
                self._slow[site] = task, self.enter_context(ExitStack())
                self._slow[site][1].enter_context(self.slowed(site))
                self.slowed_tasks += 1

    def read_log(self, site: str, lines: bytes) -> None:
        """A task that the run has withdrawn has no event, so only the site's log shows its end."""
        ends = (line for line in lines.splitlines() if b'"task stopped"' in line or b'"task done"' in line)
        if site in self._slow and any(f'"{self._slow[site][0]}"'.encode() in line for line in ends):
            self._slow.pop(site)[1].close()


class Events:
    """The events of a run so far, from a file that grows."""

    def __init__(self, file: Path) -> None:
        self.file, self._offset = file, 0
        self.all: list[Event] = []

    def new(self) -> list[Event]:
        if not self.file.exists():
            return []
        with self.file.open("rb") as file:
            file.seek(self._offset)
            lines = file.read().split(b"\n")[:-1]
        self._offset += sum(len(line) + 1 for line in lines)
        found = [json.loads(line) for line in lines if line]
        self.all += found
        return found


def measure(federation: Federation, case: Case, seed: int, *overrides: str) -> Trial:
    """Time a run from the start of `quorate submit` to the end of `quorate watch`, or cancel it at the limit."""
    federation.prepare(case)
    idleness = Idleness(federation) if case.trouble == "first-run" else None
    logs = {child.log: child.log.stat().st_size for child in federation.members.values()}
    with RandomSlowness(seed, lambda site: signals.slowed(federation.members[site], SLOWER_BY)) as slowness:
        if case.trouble in ("slow", "first-run"):
            slowness.enter_context(slowness.slowed(federation.troubled))
        began, began_wall = time.monotonic(), time.time()
        run = federation.submit(case.name, case.method, *case.overrides, *overrides)
        watch = federation.watch(run)
        events = Events(spool.Spool(federation.folder / spool.FOLDER).job(run).events)
        while (is_over := watch.process.poll() is None) and time.monotonic() < began + federation.limit_s:
            for event in events.new():
                if case.trouble == "random":
                    slowness.hear(event)
                elif case.trouble == "dies-in-training" and event["version"] >= DIES_AFTER_VERSION:
                    federation.kill(federation.troubled)
            for site in federation.sites if case.trouble == "random" else ():
                slowness.read_log(site, _tail(federation.members[site].log, logs))
            if idleness:
                idleness.look()
            time.sleep(POLL_S)
        seconds, load = time.monotonic() - began, os.getloadavg()[0]
    if is_over:
        federation.command("cancel", run)
        watch.process.wait(CANCELS_WITHIN_S)
    file = federation.folder / "runs" / run / "report.json"
    if not (is_over or file.exists()):
        raise click.ClickException(watch.ended())
    report = json.loads(file.read_bytes()) if file.exists() else {}
    events.new()
    return Trial(
        run=run, seconds=round(seconds, 1), is_over=is_over, load=round(load, 1), slowed_tasks=slowness.slowed_tasks,
        flaws=_flaws(federation, case, run, events.all, logs), **times(events.all, began_wall), **_facts(report),
        idle_shares=_idle_shares(idleness, events.all) if idleness and not is_over else {},
    )  # fmt: skip


def _tail(log: Path, sizes: dict[Path, int]) -> bytes:
    with log.open("rb") as file:
        file.seek(sizes[log])
        return file.read()


def _idle_shares(idleness: Idleness, events: Sequence[Event]) -> dict[str, float]:
    answered = {event["facts"]["task"]: event["wall"] for event in events if event["event"] == "answered"}
    return {site: round(idle_share(own, answered[f"v0-describe-{site}"]), 2) for site, own in idleness.samples.items()}


def times(events: Sequence[Event], began_wall: float) -> dict[str, Any]:
    """The fields of a Trial that come from its events."""
    versions = {e["version"]: round(e["wall"] - began_wall, 1) for e in events if e["event"] == "committed"}
    versions.pop(0, None)
    delivered = {e["version"]: round(e["wall"] - began_wall, 1) for e in reversed(events) if e["event"] == "delivered"}
    tasks = _tasks(events, began_wall)
    return {
        "first_seconds": min(versions.values(), default=None),
        "model_seconds": delivered.get(max(versions, default=0)),
        "training_s": {site: round(median(task.end - task.start for task in own), 2) for site, own in tasks.items()},
        "timeline": Timeline(tasks=tasks, versions=list(versions.values())),
    }


def _tasks(events: Sequence[Event], began_wall: float) -> dict[str, list[Task]]:
    """A task lasts from the moment its worker takes it, with the download and the upload."""
    facts: dict[str, dict[str, Any]] = defaultdict(dict)
    for event in events:
        if event["event"] in ("asked", "answered", *ARRIVALS):
            facts[event["facts"].get("task")] |= event["facts"]
    tasks = defaultdict(list)
    for event in (event for event in events if event["event"] in ARRIVALS):
        own, end = facts[event["facts"].get("task")], event["at"] - began_wall
        if "seconds" in own:
            share = round(own.get("share") or 1.0, 2)
            tasks[event["client"]].append(Task(round(end - own["seconds"], 2), round(end, 2), share, own.get("steps")))
    return dict(sorted(tasks.items()))


def _facts(report: dict[str, Any]) -> dict[str, Any]:
    """The fields of a Trial that come from its report."""
    if not report:
        return {}
    return {
        "status": report["status"],
        "version": report["version"],
        "bytes": report["bytes_up"] + report["bytes_down"],
        "bytes_key_holder": report.get("bytes_key_holder"),
        "accuracy": report["accuracy"]["mean"],
        "accuracies": report["accuracy"]["final"],
        "counted": {owner: entry["accepted"] + entry["late"] for owner, entry in report["ledger"].items()},
    }


def _flaws(federation: Federation, case: Case, run: str, events: Sequence[Event], logs: dict[Path, int]) -> list[str]:
    """logs: those of the sites, with their sizes before the run."""
    lines = [line for log in logs for line in _tail(log, logs).splitlines()]
    experiment: dict[str, Any] = next((e["facts"]["experiment"] for e in events if e["event"] == "started"), {})
    answers = (e["facts"] for e in events if e["event"] == "answered")
    has_encoded = any(answer.get("encodes") for answer in answers)
    must_encode = case.trouble in ("encodes", "first-run")
    protection = "noise" if experiment.get("privacy") else "masked" if experiment.get("secure_aggregation") else "none"
    found = {
        f"the protection was {protection}": protection != case.protection,
        "the site was never killed": case.trouble == "dies-in-training" and federation.troubled in federation.members,
        "images were encoded": has_encoded and not must_encode and case.method != "lora",
        "no image was encoded": must_encode and not has_encoded,
        "a site did a task of another run": any(b'"task done"' in x and f'"{run}"'.encode() not in x for x in lines),
    }
    return [flaw for flaw, is_so in found.items() if is_so]
