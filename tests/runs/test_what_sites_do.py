"""Every display says what each site is doing, and none keeps an old message."""

import io
import time
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest
from click.testing import CliRunner
from rich.console import Console

from quorate.cli.report import report
from quorate.cli.runs import runs
from quorate.infra.clock import VirtualClock
from quorate.orchestrator.engine.core.facts import Heartbeats
from quorate.orchestrator.engine.core.groups import Roster
from quorate.orchestrator.engine.core.site_status import busy_sites
from quorate.orchestrator.engine.core.state import TaskNotes
from quorate.orchestrator.engine.effects import awaited_clients, encoding
from quorate.orchestrator.monitoring import progress_display
from quorate.orchestrator.monitoring.progress_display import SITES_EVERY_S, ProgressDisplay
from quorate.orchestrator.monitoring.prometheus import Metrics
from quorate.orchestrator.monitoring.scalars import Scalars
from quorate.orchestrator.service.loop_process import Feed
from quorate.orchestrator.service.spool import Submission
from quorate.orchestrator.storage.journal import Journal
from quorate.orchestrator.storage.waiting import save_waiting
from quorate.protection.key_holder_client import RemoteKeyHolder
from quorate.reports.run_catalog import RunCatalog
from quorate.schemas.activity import Activity
from quorate.schemas.events import STARTS_ANEW, first
from quorate.schemas.privacy import MaskRequest, Terms
from quorate.schemas.run_records import Round
from quorate.schemas.waiting import LASTING_S, TRUE_S, WaitingEvent
from quorate.status import run_rows
from quorate.status.live_page import render
from quorate.status.snapshot import Snapshots
from tests.support.embedded import Killed
from tests.support.hospitals import federated
from tests.support.product import (
    ALL,
    Cause,
    Description,
    Event,
    FileBlobs,
    FileState,
    OpenTask,
    Rounds,
    Settings,
    Split,
    Spool,
    Stop,
    StoreUnavailable,
    keys,
    plan,
)
from tests.support.slow_encoder import as_written, images, with_slow_south
from tests.support.small_runs import events
from tests.support.states import applied, set_site, state_of

__all__ = ["images"]

ENCODING = Activity(work="encoding images", percent=40, left_s=125)
IN_WORDS = "(encoding images, 40 %, about 2 min left)"
SETTINGS = Settings(blobs="file:blobs", state="file:state")


@pytest.fixture(autouse=True)
def here(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for name in ("blobs", "state"):
        monkeypatch.setenv(f"QUORATE_{name.upper()}", f"file:{tmp_path / name}")


def task(kind, site, number=0, started_at=1.0):
    name = f"{kind}-{site}-{number}"
    return OpenTask(task_id=name, kind=kind, base=0, clients=(), site=site, asked_at=0, started_at=started_at)


def beside_late_site():
    """A round in which `west` uploads, while `late` encodes."""
    west = Description(site="west", clients={"west": Split(train=9)}, classes=("a", "b"), fingerprint="f")
    state = state_of(Rounds(), version=1, rounds={ALL: Round(bases=(0, 1), asked=1)}, roster=Roster.of([west], {}, ()))
    state.open["west"] = task("train", "west").model_copy(update={"task_id": "west", "base": 1, "clients": ("west",)})
    state.open["describe-late-0"] = task("describe", "late")
    applied(state, Heartbeats({"describe-late-0": ENCODING, "west": Activity(work="uploading", percent=7)}, {}, 2.0))
    return state


def waiting(event):
    return first([event], WaitingEvent)


def display_of(experiment):
    return ProgressDisplay(experiment, "r", Console(file=io.StringIO(), width=400), experiment.rounds.versions)


def reminder(display):
    display.remind()
    return display.console.file.getvalue().splitlines()[-1]


@pytest.fixture
def displays(monkeypatch):
    """Returns what `watch`, `report`, `runs` and the live page show after each next event."""
    notes, made, store = {}, federated(), FileState(Path("state"))
    monkeypatch.setattr(FileState, "beat", lambda _, run, name, ttl_s, note: notes.update({name: note}))
    monkeypatch.setattr(FileState, "notes", lambda *_: notes)
    monkeypatch.setattr(FileState, "owner", lambda *_: ("a loop", None))
    FileBlobs(Path("blobs")).put(keys.experiment("r"), made.model_dump_json().encode())
    (job := Spool().job("r")).submit(Submission(), is_first=True)
    feed, display = Feed(job, io.BytesIO(), plan(made)), display_of(made)

    def after(event):
        save_waiting(store, "r", event)
        feed.watch(event)
        display.watch(event)
        (snapshots := Snapshots(SETTINGS))._read()
        printed = (CliRunner().invoke(*call, catch_exceptions=False).output for call in ((report, ["r"]), (runs, [])))
        return [" ".join(text.split()) for text in (reminder(display), *printed, render(snapshots._latest, 0.0))]

    with job.as_loop():
        yield after


def test_before_version_0_a_site_that_encodes_replaces_the_earlier_message(displays):
    for shown in displays(awaited_clients.at_start([task("describe", "east", started_at=None)], 2.0, 600.0)):
        assert "site east" in shown
    batch = [task("encode", "south", 0, None), task("encode", "south", 1), task("encode", "south", 2, None)]
    event = awaited_clients.at_start(batch, 2.0, 600.0, activity_of=lambda task: task.started_at and ENCODING)
    for shown in displays(event):
        assert f"waiting for site south {IN_WORDS}" in shown and "site east" not in shown and "at most" not in shown
    for shown in displays(awaited_clients.for_nobody(3.0, 0)):
        assert "waiting for site" not in shown


def test_a_round_names_a_site_that_encodes_although_it_does_not_wait_for_it(displays):
    watched, reported, *others = displays(awaited_clients.in_round(beside_late_site(), 2.0))
    assert "waiting for west (uploading, 7 %)" in reported
    for shown in (watched, *others):
        assert "waiting for west (uploading, 7 %)" in shown and f"also at work: late {IN_WORDS}" in shown


def test_a_site_that_owes_two_evaluations_is_named_once_with_its_work():
    state = state_of(Rounds())
    state.open.update({f"evaluate-south-{n}": task("evaluate", "south", n) for n in range(2)})
    applied(state, Heartbeats({"evaluate-south-0": ENCODING}, {}, 2.0))
    (who,) = waiting(awaited_clients.in_round(state, 2.0)).who
    assert who.endswith(f"south {IN_WORDS}")


def test_a_site_that_has_not_begun_to_join_has_images_to_encode_unless_it_says_otherwise():
    state = beside_late_site()
    state.open["describe-late-0"] = task("describe", "late", started_at=None).model_copy(update={"sent": True})
    set_site(state, "late", signs={"is_claimed": True})
    assert busy_sites(state, 9.0) == {"late"}
    assert "encode" in waiting(awaited_clients.in_round(state, 9.0)).doing["late"]
    excuse = Cause.UNAPPROVED.reason("the owner has not approved it yet")
    state.task_notes["describe-late-0"] = TaskNotes(excuse=excuse)
    assert "late" not in waiting(awaited_clients.in_round(state, 2.0)).doing


def test_a_site_that_is_online_has_the_limit_of_its_task():
    state = beside_late_site()
    assert not waiting(awaited_clients.in_round(state, 2.0)).has_limit, "a pause may follow below the floor"
    state.open["west"] = task("evaluate", "west")
    usual = waiting(awaited_clients.in_round(state, 2.0)).left_s
    set_site(state, "west", name="silent", until=9.0)
    assert waiting(awaited_clients.in_round(state, 2.0)).left_s == usual > 7


def test_a_run_on_hold_says_for_whom_it_waits(displays):
    state = beside_late_site()
    state.stop = Stop.ON_HOLD.reason()
    state.rules = replace(state.rules, policy=replace(state.rules.policy, goes_on_at_once=True))
    set_site(state, "late", name="encoding", until=600.0)
    set_site(state, "west", name="silent", until=15.0, is_offline=True)
    assert not waiting(awaited_clients.in_round(state, 2.0)).on_hold, "the model has no scores yet"
    watched, reported, *others = displays(awaited_clients.in_round(state, 2.0, delivered=state.version))
    assert f"waiting for late {IN_WORDS}, west (offline)" in reported
    for shown in (watched, *others):
        assert f"the early model is ready; the run waits for late {IN_WORDS}, west (offline)" in shown


def test_of_an_old_message_only_the_joining_sites_remain_and_only_for_a_while(displays):
    event = awaited_clients.in_round(beside_late_site(), 2.0)
    assert waiting(event).after(0, is_closed=True).line() == f"at work: late {IN_WORDS}"
    for shown in displays(event.model_copy(update={"wall": time.time() - TRUE_S}))[2:]:
        assert "uploading" not in shown and IN_WORDS in shown
    for shown in displays(event.model_copy(update={"wall": time.time() - LASTING_S}))[1:]:
        assert "uploading" not in shown and IN_WORDS not in shown


def test_a_loop_that_is_blocked_by_the_key_holder_says_so_until_the_sum_has_come(displays, monkeypatch):
    seen = []
    context = SimpleNamespace(state=beside_late_site(), journal=Journal(seen.append), clock=VirtualClock(), run="r")
    request = MaskRequest.model_construct(terms=Terms.model_construct(length=1), seeds=())
    monkeypatch.setattr(RemoteKeyHolder, "_request", lambda *_: (200, bytes(4)))
    with awaited_clients.showing_key_holder(lambda: context):
        RemoteKeyHolder("http://127.0.0.1").sum_masks(request)
        monkeypatch.setattr(RemoteKeyHolder, "_request", lambda *_: (503, b""))
        with pytest.raises(StoreUnavailable):
            RemoteKeyHolder("http://127.0.0.1").check(request)
    began, ended, failed = seen
    monkeypatch.setattr(progress_display, "CURRENT_S", 0)
    for shown in displays(began.model_copy(update={"wall": time.time() - 2 * LASTING_S})):
        assert "waiting for the key holder" in shown and "uploading" not in shown
    assert not any("key holder" in shown for shown in displays(ended))
    assert waiting(failed).who == ("the key holder",)


def test_without_a_terminal_the_progress_of_a_site_gets_a_line_now_and_then(monkeypatch):
    now = 0.0
    monkeypatch.setattr(progress_display.time, "monotonic", lambda: now)
    display, state = display_of(federated()), beside_late_site()
    for now in range(100):
        applied(state, Heartbeats({"describe-late-0": Activity(work="encoding images", percent=now)}, {}, now))
        display.watch(awaited_clients.in_round(state, 2.0))
    lines, every_s = display.console.file.getvalue().splitlines(), int(SITES_EVERY_S)
    assert [line.rpartition(", ")[2] for line in lines] == [f"{n} %)" for n in range(every_s, 100, every_s)]


def test_every_monitor_follows_a_run_that_starts_anew(images, tmp_path, monkeypatch):
    monkeypatch.setattr(encoding, "TASKS", 1)
    made, sites, seen = as_written("fedclip", masks=False), with_slow_south(tmp_path, images), list[Event]()

    def until_restart(event):
        seen.append(event)
        if event.event == "asked" and any(closed.facts.get("starts_anew") for closed in events(seen, "closed")):
            raise Killed

    with pytest.raises(Killed):
        sites.run(made, watch=until_restart)
    anew, resumed = events(seen, "closed")[-1].version, list[Event]()
    last, catalog = anew + made.rounds.versions, RunCatalog(SETTINGS)
    run = catalog.timeline("r")
    assert run.versions == catalog.summary("r").versions == last
    assert "without south" in run.rounds[0].news and "half" not in run.rounds[0].news and run.rounds[-1].starts_anew
    assert [("south" in line, STARTS_ANEW in line) for line in run.incidents[:2]] == [(True, False), (False, True)]
    assert STARTS_ANEW in " ".join(CliRunner().invoke(report, ["r", "--verbose"]).output.split())
    sites.run(made, watch=resumed.append)

    (job := Spool().job("r")).submit(Submission(), is_first=True)
    for own in (resumed, seen):
        metrics, display = Metrics("r", made, made.rounds.versions), display_of(made)
        for watch in (metrics.watch, display.watch, Feed(job, io.BytesIO(), plan(made)).watch):
            for event in (event for event in own if event.event != "stopped" or own is seen):
                watch(event)
        row = run_rows.row_of(catalog, Spool(), "r", [], is_stored=True)
        wanted = metrics.registry.get_sample_value("quorate_versions_wanted", {"run": "r"})
        assert row.run.versions == display.versions == wanted == last
    lines = display.console.file.getvalue().splitlines()
    (ready,) = (line for line in lines if "ready to use" in line)
    assert "lacks south" in ready and "half" not in ready and "quorate predict r " in ready
    assert any(line.endswith("early model, while south is not ready") for line in lines)
    display.watch(events(resumed, "finished")[-1])
    assert f"of {last} ({last - anew} from the new start at {anew})" in display.console.file.getvalue()
    assert sum("without south" in line for line in lines) == sum(STARTS_ANEW in line for line in lines) == 1
    scalars = Scalars()
    assert {version for event in seen for tag, version, _ in scalars.add(event) if tag == "updates/counted"} == set(
        range(1, anew)
    )
