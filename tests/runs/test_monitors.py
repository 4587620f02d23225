"""What the monitors and the result say beside a slow or a dead site, and after an outage."""

import io
import json
from collections.abc import Callable
from math import ceil, floor, inf
from pathlib import Path
from statistics import fmean
from typing import Any

import pytest
from click.testing import CliRunner
from rich.console import Console

from quorate.cli.cancel import cancel
from quorate.cli.report import report
from quorate.cli.runs import runs
from quorate.orchestrator.monitoring.progress_display import ProgressDisplay
from quorate.orchestrator.monitoring.prometheus import Metrics
from quorate.orchestrator.outcome.absences import saved_report
from quorate.orchestrator.run import execute
from quorate.orchestrator.service.loop_process import Feed
from quorate.orchestrator.service.spool import Submission
from quorate.orchestrator.storage import outages
from quorate.reports.html.file import page_text
from quorate.reports.run_catalog import RunCatalog
from quorate.reports.timeline import TimelineBuilder
from quorate.schemas.from_events.headline import headline_at
from quorate.schemas.scores.headline import bounds
from quorate.schemas.scores.intervals import wilson
from quorate.status import run_rows
from quorate.status.live_page import render
from quorate.status.snapshot import Snapshots
from tests.support.embedded import Killed
from tests.support.hospitals import Federation, Trouble, federated, painted
from tests.support.product import (
    BlobUnavailable,
    Evaluations,
    Event,
    Experiment,
    FileBlobs,
    FileState,
    Settings,
    Spool,
    StoreUnavailable,
    plan,
    run_document,
)

WAITING = {"versions": 8, "floor": 1, "min_updates": 1, "max_staleness": 0, "deadline_s": 60}
GOING_ON = WAITING | {"max_staleness": 20, "quorum": 2}
FAST = {"east": 1.0, "north": 1.0}


@pytest.fixture
def sites(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Callable[..., Federation]:
    """Makes the federation at whose stores the commands look."""
    monkeypatch.chdir(tmp_path)
    for name in ("blobs", "state"):
        monkeypatch.setenv(f"QUORATE_{name.upper()}", f"file:{tmp_path / name}")
    return lambda *troubles, **seconds: Federation(tmp_path, painted(tmp_path / "images"), troubles, seconds=seconds)


def fedclip(rounds: dict[str, Any]) -> Experiment:
    return federated(rounds, method="fedclip", evaluate={"every": 3, "alone": False})


def settings() -> Settings:
    return Settings(blobs="file:blobs", state="file:state")


def told() -> tuple[str, ...]:
    return RunCatalog(settings()).timeline("r").incidents


def until_version(federation: Federation, made: Experiment, version: int) -> list[Event]:
    seen: list[Event] = []

    def watch(event: Event) -> None:
        seen.append(event)
        if (event.event, event.version) == ("committed", version):
            raise Killed

    with pytest.raises(Killed):
        federation.run(made, watch=watch)
    return seen


def page_of(snapshots: Snapshots) -> str:
    snapshots._read()
    return render(snapshots._latest, 0.0)


@pytest.mark.parametrize("is_dead", [True, False], ids=["dead", "slow"])
def test_every_monitor_has_the_newest_scores_with_their_version_and_whom_they_lack(sites, is_dead: bool) -> None:
    made = fedclip(WAITING | {"versions": 20})
    federation = sites(Trouble("south", "train", 1, inf), **FAST) if is_dead else sites(**FAST, south=9.0)
    seen = until_version(federation, made, 8)
    scores = Evaluations(seen).at(6).clients
    assert list(scores) == ["east", "north"]
    mean = sum(scores.values()) / 2
    images = {owner: Evaluations(seen).examples[owner] for owner in scores}
    total = round(sum(images.values()))
    shown = f"{100 * sum(scores[owner] * images[owner] for owner in scores) / total:.1f} %"
    low, high = wilson(sum(round(scores[owner] * images[owner]) for owner in scores), total)
    ends = f"{floor(100 * low)} to {ceil(round(100 * high, 6))}"
    headline = f"{shown} on {total} test images (95 % interval {ends})"

    table = CliRunner().invoke(runs).output
    assert f"v6: *{shown} ({ends})" in table and "r: the scores are of version 6, not counting south" in table
    (listed,) = json.loads(CliRunner().invoke(runs, ["--json"]).stdout)
    whose = {"version": 6, "measure": "accuracy", "left_out": ["south"]}
    assert listed["scores"] == whose | {"mean": mean, "worst": min(scores.values())}
    so_far = " ".join(CliRunner().invoke(report, ["r"]).output.split())
    assert f"{headline} in version 6, not counting south" in so_far
    page = page_of(Snapshots(settings()))
    assert f"{shown} ({ends}) <small>on {total} test images in version 6, not counting south" in page

    (job := Spool().job("r")).submit(Submission(), is_first=True)
    metrics, display = Metrics("r", made, 20), ProgressDisplay(made, "r", Console(file=io.StringIO(), width=200), 20)
    for watch in (metrics.watch, display.watch, Feed(job, io.BytesIO(), plan(made)).watch):
        for event in seen:
            watch(event)
    submitted = run_rows.row_of(RunCatalog(settings()), Spool(), "r", [], is_stored=True)
    assert (f"v6: *{shown} ({ends})", str(total)) == run_rows.cells(submitted)[4:6]
    line = f"{headline}, worst owner {100 * min(scores.values()):.1f} %, not counting south"
    assert f"version 6: accuracy {line}" in display.console.file.getvalue()
    assert display.scores.status() == f"accuracy of version 6: {line}"
    value = metrics.registry.get_sample_value
    gauges = ("evaluated_version", "unscored_clients", "accuracy_mean_ratio")
    assert [value(f"quorate_{name}", {"run": "r"}) for name in gauges] == [6, 1, mean]
    assert value("quorate_client_accuracy_ratio", {"run": "r", "client": "south"}) is None


def test_the_scores_of_version_0_are_called_untrained_while_there_are_no_others(sites) -> None:
    until_version(sites(), fedclip(WAITING), 2)
    table = CliRunner().invoke(runs).output
    assert "v0: " in table and "r: the scores are of version 0, before the training" in table


def test_a_catalog_that_follows_a_run_sorts_each_event_in_once(sites, monkeypatch: pytest.MonkeyPatch) -> None:
    federation, catalog = sites(), RunCatalog(settings())
    federation.stop_at(fedclip(WAITING), 2)
    catalog.timeline("r")
    federation.stop_at(fedclip(WAITING), 4)
    assert catalog.timeline("r") == RunCatalog(settings()).timeline("r")
    monkeypatch.delattr(TimelineBuilder, "add")
    assert catalog.timeline("r").version == 4


def test_the_result_names_the_site_for_which_every_round_has_waited(sites) -> None:
    outcome = sites(**FAST, south=9.0).run(fedclip(WAITING))
    # 8 s a round, 8 more for scoring version 0, and 1 less in each of the two rounds in which the others score
    said = "south held up 8 of 8 rounds by 70 s in all; it usually takes 9.0 s per task, and the others 1.0 s"
    assert said in run_document.worries(outcome.report) and told() == (said,)
    page = page_of(Snapshots(settings()))
    assert said in page and '<td class="figure">9.0 s</td><td class="figure"><b>8 of 8</b>' in page

    (folder := Path("runs/r")).mkdir(parents=True)  # as an earlier release has left it
    (folder / "report.json").write_text(outcome.report.model_dump_json(exclude={"pace"}))
    (folder / "journal.jsonl").write_text("".join(event.model_dump_json() + "\n" for event in outcome.events))
    assert saved_report(folder).pace == outcome.report.pace
    assert said[1:] in page_text(RunCatalog(settings()).timeline("r"), outcome.events)


@pytest.mark.parametrize(
    "rounds", [WAITING, GOING_ON, {"quorum": 2, "floor": 1, "refill": "at_arrival", "max_staleness": 9, "versions": 8}]
)
def test_the_last_of_equally_fast_sites_holds_nothing_up(sites, rounds: dict[str, Any]) -> None:
    outcome = sites(east=10.0, north=10.5, south=11.5).run(fedclip(rounds))
    assert not any(pace.held_up for pace in RunCatalog(settings()).timeline("r").pace)
    assert not outcome.report.pace and not told()


def test_a_dead_site_holds_up_the_round_in_which_it_costs_a_deadline_and_no_other(sites) -> None:
    outcome = sites(Trouble("south", "train", 3, inf)).run(fedclip(WAITING))
    assert [(pace.name, pace.held_up) for pace in outcome.report.pace] == [("south", (4,)), ("east", ()), ("north", ())]
    assert told() == (
        "south was offline in versions 4–8; it last counted in version 3, and has not come back",
        "south held up 1 of 8 rounds by 60 s (version 4)",
    )


def test_a_site_that_was_away_has_come_back(sites) -> None:
    sites(Trouble("south", "train", 3, 75.0), east=5.0, north=5.0).run(fedclip(WAITING | {"versions": 10}))
    assert told()[0] == "south was offline in versions 4–6; it came back and counted in version 7"


@pytest.mark.parametrize(("grace_s", "method"), [(0.0, "fedclip"), (2.0, "logistic")])
def test_a_round_that_goes_on_without_a_slow_site_is_held_up_only_by_its_grace(
    sites, method: str, grace_s: float
) -> None:
    rounds = GOING_ON | {"grace_s": grace_s, "tolerance": None, "short_tasks": False}
    sites(**FAST, south=7.5).run(federated(rounds, method=method, evaluate={"every": 8, "alone": False}))
    paces = {pace.name: pace for pace in RunCatalog(settings()).timeline("r").pace}
    # Without a grace period, only the last round waits: for the one update that `min_updates` asks of each site.
    assert paces["south"].held_up == (tuple(range(1, 9)) if grace_s else (8,))
    assert not paces["east"].held_up and not paces["north"].held_up
    assert told()[0].startswith("south was too slow for versions ")


def test_outages_and_restarts_are_told_once_and_are_no_fault_of_a_site(sites, monkeypatch: pytest.MonkeyPatch) -> None:
    now = [0.0]
    monkeypatch.setattr(outages, "time", type("Clock", (), {"monotonic": lambda: now[0], "sleep": None}))
    monkeypatch.setattr(outages.Backoff, "wait", lambda *_: now.append(now.pop() + 7))
    federation, made = sites(), fedclip(WAITING)
    errors = {4: [BlobUnavailable("away")], 6: [StoreUnavailable("away"), StoreUnavailable("away")]}

    def watch(event: Event) -> None:
        if event.event in ("committed", "loaded") and errors.get(event.version):
            raise errors[event.version].pop()

    federation.stop_at(made, 2)
    execute(plan(made), federation.runtime(), "r", watch, patience_s=60.0)
    assert told() == (
        "The object store did not answer for about 7 s; the run went on from version 4",
        "Redis did not answer for about 14 s; the run went on from version 6",
        "The loop was interrupted, and resumed from version 2",
    )


@pytest.mark.parametrize(
    ("store", "call", "error"), [(FileState, "owner", StoreUnavailable), (FileBlobs, "keys", BlobUnavailable)]
)
def test_while_a_store_is_down_the_page_keeps_the_running_run_and_says_so(
    sites, monkeypatch, store, call, error
) -> None:
    sites().stop_at(fedclip(WAITING), 4)
    monkeypatch.setattr(FileState, "owner", lambda *_: ("a loop", None))
    snapshots = Snapshots(settings())
    assert '<td class="text running">' in page_of(snapshots)

    def fail(*_: object) -> None:
        raise error("the store does not answer")

    monkeypatch.setattr(store, call, fail)
    page = page_of(snapshots)
    assert '<td class="text running">' in page and 'title="version 4: counted"' in page
    assert "missing: the store does not answer" in page and "--resume" not in page + page_of(Snapshots(settings()))


def test_a_site_holds_up_the_grace_period_that_follows_the_time_of_the_quorum(sites) -> None:
    rounds = GOING_ON | {"versions": 4, "keep_latest": True, "grace_s": 0.1, "grace_factor": 1}
    sites(east=10.0, north=10.0, south=25.0).run(fedclip(rounds | {"deadline_s": 600}))
    run = RunCatalog(settings()).timeline("r")
    assert "south" in run.rounds[0].without and run.rounds[0].grace_s > 10
    assert (run.pace[0].name, run.pace[0].held_up[0]) == ("south", 1)


def test_the_result_does_not_warn_of_a_site_that_was_slow_only_while_it_encoded_its_images(sites) -> None:
    federation = sites(**FAST, south=30.0)

    def watch(event: Event) -> None:
        if (event.event, event.client) == ("evaluated", "south"):
            federation.seconds["south"] = 1.0

    outcome = federation.run(fedclip(WAITING | {"versions": 3}), watch=watch)
    assert not outcome.report.pace and "held up" not in "".join(run_document.worries(outcome.report))
    cause = "that was mostly its first task, when a site encodes its images"
    assert told() == (f"south held up 1 of 3 rounds by 58 s (version 1); {cause}",)


def test_a_slow_site_that_has_caught_up_is_told_with_the_last_version_in_which_it_counted(sites) -> None:
    federation = sites(**FAST, south=3.0)

    def watch(event: Event) -> None:
        if (event.event, event.client) == ("late", "south"):
            federation.seconds["south"] = 1.0

    federation.run(fedclip(GOING_ON | {"grace_s": 0.2, "keep_latest": True}), watch=watch)
    assert told()[0].startswith("south was too slow for ") and told()[0].endswith("; it last counted in version 8")


def test_a_cancelled_run_keeps_its_newest_scores(sites) -> None:
    federation = sites()

    def watch(event: Event) -> None:
        if (event.event, event.version) == ("committed", 4):
            CliRunner().invoke(cancel, ["r"])

    outcome = federation.run(fedclip(WAITING), watch=watch)
    assert (outcome.report.status, outcome.report.accuracy.mean) == ("cancelled", None)
    (folder := Path("runs/r")).mkdir(parents=True)
    (folder / "report.json").write_text(outcome.report.model_dump_json())
    (folder / "journal.jsonl").write_text("".join(event.model_dump_json() + "\n" for event in outcome.events))
    headline = headline_at(Evaluations(outcome.events), 3)
    shown = f"{100 * fmean(Evaluations(outcome.events).at(3).clients.values()):.1f} % ({bounds(headline.score)})"
    assert f"v3: {shown}" in CliRunner().invoke(runs).output
    assert f"{shown} <small>on {headline.images} test images in version 3" in page_of(Snapshots(settings()))


def test_each_monitor_says_once_why_three_masked_sites_wait(sites) -> None:
    made = federated({"versions": 2}, method="fedavg", secure_aggregation=True)
    display = ProgressDisplay(made, "r", Console(file=io.StringIO(), width=200), 2)
    outcome = sites(Trouble("south", "train", 1, 200.0)).run(made, watch=display.watch)
    page = page_of(Snapshots(settings()))
    for text in (display.console.file.getvalue(), " ".join(run_document.worries(outcome.report)), page):
        assert text.count("in a masked sum of two") == text.count("a fourth site lifts this") == 1
    assert ">masks, floor 3<" in page
