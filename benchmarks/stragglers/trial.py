"""One timed run. It reads the run's files as plain JSON, because they may be of another release."""

import json
import os
import re
import time
from collections.abc import Sequence
from contextlib import nullcontext
from pathlib import Path
from statistics import median
from typing import Any

import click

from benchmarks.stragglers import signals
from benchmarks.stragglers.cases import DIES_AFTER_VERSION, SLOWER_BY, Case, Trouble
from benchmarks.stragglers.federation import HANGS_S, Federation
from benchmarks.stragglers.results import Trial
from quorate.infra.local.child_process import Child
from quorate.orchestrator.service import spool

POLL_S = 0.05
SETTLED = b"has settled"


def measure(federation: Federation, case: Case, limit_s: float | None) -> Trial:
    """Time a run from the start of `quorate submit` to the end of `quorate watch`, or cancel it at the limit."""
    limit_s, site = limit_s or HANGS_S, federation.troubled
    with federation.ready_for(case):
        logs = {child.log: child.log.stat().st_size for child in federation.members.values()}
        others = [name for name in federation.sites if name != site]
        without = [f"sites={json.dumps(others)}"] if case.trouble == "left-out" else []
        is_slow = case.trouble in ("slow", "encodes")
        with signals.slowed(federation.members[site], SLOWER_BY) if is_slow else nullcontext():
            began, began_wall = time.monotonic(), time.time()
            run = federation.submit(case.name, case.method, *case.overrides, *without)
            watch = federation.watch(run)
            has_ended = _follow(federation, case, run, watch, began + limit_s)
            seconds, load = time.monotonic() - began if has_ended else limit_s, os.getloadavg()[0]
        if not has_ended:
            federation.command("cancel", run)
            watch.process.wait(HANGS_S)
        facts = _facts(federation.folder / "runs" / run, federation.sites)
        if has_ended and not facts:
            raise click.ClickException(watch.ended())
        summary = federation.command("watch", run) if facts.get("status") == "finished" else ""
        delivered = _delivered_after(federation, run, began_wall) or [None]
        return Trial(
            run=run, seconds=round(seconds, 1), is_over=not has_ended, load=round(load, 1),
            naming=lines_naming(site, summary), flaws=_flaws(federation, case, run, logs),
            model_seconds=delivered[0], final_seconds=delivered[-1], **facts,
        )  # fmt: skip


def is_time_to_die(trouble: Trouble, progress: dict[str, Any], said: bytes) -> bool:
    """progress: the service's progress.json of the run. said: its events and its log so far."""
    if trouble == "dies-in-training":
        return bool(progress["version"] >= DIES_AFTER_VERSION)
    return progress["version"] >= progress["versions"] or SETTLED in said


def lines_naming(site: str, summary: str) -> list[str]:
    """The lines that name the site, other than with its accuracy, which a healthy run lists too."""
    named = re.compile(rf"(?<![\w-]){re.escape(site)}(?![\w-]| +[\d.]+\s%)")
    return [line.strip() for line in summary.splitlines() if named.search(line)]


def _follow(federation: Federation, case: Case, run: str, watch: Child, until: float) -> bool:
    """Kill the site when the case says so. Returns whether the run has ended in time."""
    job = spool.Spool(federation.folder / spool.FOLDER).job(run)
    while watch.process.poll() is None:
        if time.monotonic() > until:
            return False
        progress = _read(job.folder / "progress.json") if _has_yet_to_die(federation, case) else {}
        if progress and is_time_to_die(case.trouble, progress, job.events.read_bytes() + watch.log.read_bytes()):
            federation.kill(federation.troubled)
        time.sleep(POLL_S)
    return True


def _delivered_after(federation: Federation, run: str, began_wall: float) -> Sequence[float | None]:
    """The seconds until the loop announced each model. It does so only if the verdict is still missing."""
    lines = spool.Spool(federation.folder / spool.FOLDER).job(run).events.read_bytes().splitlines()
    walls = [event["wall"] for event in map(json.loads, filter(None, lines)) if event["event"] == "delivered"]
    return [round(wall - began_wall, 1) for wall in walls]


def _has_yet_to_die(federation: Federation, case: Case) -> bool:
    return case.trouble in ("dies-in-training", "dies-at-scoring") and federation.troubled in federation.members


def _facts(folder: Path, sites: list[str]) -> dict[str, Any]:
    """The fields of a Trial that come from the run's folder."""
    if not (report := _read(folder / "report.json")):
        return {}
    events = [json.loads(line) for line in (folder / "journal.jsonl").read_bytes().splitlines()]
    experiment: dict[str, Any] = next((e["facts"]["experiment"] for e in events if e["event"] == "started"), {})
    trained = [e["facts"] for e in events if e["event"] == "answered" and e["facts"].get("kind") == "train"]
    seconds = {site: [task["seconds"] for task in trained if f"-{site}-" in f"{task['task']}-"] for site in sites}
    return {
        "status": report["status"],
        "report_seconds": round(report["seconds"], 1),
        "version": report["version"],
        "bytes": report["bytes_up"] + report["bytes_down"],
        "accuracy": report["accuracy"]["mean"],
        "accuracies": report["accuracy"]["final"],
        "counted": {owner: entry["accepted"] + entry["late"] for owner, entry in report["ledger"].items()},
        "training_s": {site: round(median(own), 2) for site, own in seconds.items() if own},
        "deadline_s": experiment.get("rounds", {}).get("deadline_s", 0.0),
        "is_masked": bool(experiment.get("secure_aggregation")),
    }


def _flaws(federation: Federation, case: Case, run: str, logs: dict[Path, int]) -> list[str]:
    """logs: those of the sites, with their sizes before the run."""
    report = _read(federation.folder / "runs" / run / "report.json")
    lines = [line for log, size in logs.items() for line in log.read_bytes()[size:].splitlines()]
    is_scored = report.get("status") == "finished" and report["accuracy"]["final"].get(federation.troubled) is not None
    found = {
        "the site was never killed": _has_yet_to_die(federation, case),
        "the site was scored before it died": case.trouble == "dies-at-scoring" and is_scored,
        "images were encoded": report.get("encodes") and case.trouble != "encodes" and not case.is_first,
        "a site did a task of another run": any(b'"task done"' in x and f'"{run}"'.encode() not in x for x in lines),
    }
    return [flaw for flaw, is_so in found.items() if is_so]


def _read(path: Path) -> dict[str, Any]:
    return dict(json.loads(path.read_bytes())) if path.exists() else {}
