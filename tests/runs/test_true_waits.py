"""Every display names the party that a run waits for, the true limit, and the command that ends the wait.

The workers are scripted. In test_recorded_decisions.py, real ones meet each trouble.
"""

import io
import json
import re
import shutil
import threading
import time
from contextlib import suppress
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import patch

import pytest
from click.testing import CliRunner
from rich.console import Console

from quorate.infra.access.key_folder import KeyFolder
from quorate.infra.access.keyring import LiveKeyring
from quorate.infra.sites.events import SiteEvent
from quorate.infra.sites.status import SiteStatus
from quorate.infra.state_store.state import DISK, HUNG, hang_beat
from quorate.orchestrator.launching import launcher
from quorate.orchestrator.monitoring import progress_display
from quorate.orchestrator.outcome import pace
from quorate.orchestrator.run import execute
from quorate.orchestrator.service import loop_process
from quorate.orchestrator.service.loop_process import Feed
from quorate.orchestrator.service.spool import Job, Service, Submission
from quorate.orchestrator.storage import lease, outages
from quorate.orchestrator.storage.waiting import save_waiting
from quorate.protection.key_holder_client import RemoteKeyHolder
from quorate.protection.key_holder_server import answer
from quorate.schemas.errors import KeyHolderUnavailable
from quorate.schemas.waiting import KEY_HOLDER
from quorate.status.live_page import render
from quorate.status.snapshot import Snapshots
from tests.support.embedded import Killed
from tests.support.four_sites import FOUR, NARROW, images, joint
from tests.support.hospitals import PENDING, Trouble
from tests.support.masked_sites import demand_masks
from tests.support.product import FileState, KeyHolder, Settings, Spool, plan, quorate
from tests.support.slow_encoder import SLOW_BACKBONE
from tests.support.small_runs import events
from tests.support.ticking import Crash, TickingBus, TickingSites, Work, assert_true_waits, ticking

__all__ = ["images", "ticking"]


LOGISTIC = {"method": "logistic", "secure_aggregation": True}
ROUNDS = {"versions": 4, "floor": 3, "deadline_s": 20, "tolerance": 0}


def experiment(**changes):
    return joint(**{"model": SLOW_BACKBONE, "rounds": ROUNDS, "pause_s": 90} | changes)


def printed(*words):
    return CliRunner().invoke(quorate, words, catch_exceptions=False).stdout


@pytest.fixture(autouse=True)
def coordinator(ticking, tmp_path, monkeypatch):
    """Its real time is that of the sites, and its state store keeps what the run waits for."""
    monkeypatch.chdir(tmp_path)
    ticking.is_scripted = True
    for name, value in {"BLOBS": f"file:{tmp_path}/blobs", "STATE": f"file:{tmp_path}/state", "KEYS": "keys"}.items():
        monkeypatch.setenv(f"QUORATE_{name}", value)
    (keys := KeyFolder(Path("keys"))).init()
    for site in FOUR:
        keys.add(site, "redis://127.0.0.1:1/0", "redis://127.0.0.1:1/0")
    notes, began, clock = {}, time.time(), ticking.clock
    monkeypatch.setattr(FileState, "beat", lambda _, run, name, ttl_s, note="": notes.update({(run, name): note}))
    monkeypatch.setattr(FileState, "notes", lambda _, run, ids: {n: notes[run, n] for n in ids if (run, n) in notes})
    monkeypatch.setattr(time, "time", lambda: began + clock.now())
    own = SimpleNamespace(time=time.time, monotonic=clock.now, sleep=lambda s: clock.wait(clock.now() + s))
    for module in (outages, progress_display):
        monkeypatch.setattr(module, "time", own)


def watched(sites, made, at, act=lambda: None, *, is_submitted=True):
    """Run as the service does. shown: what `watch`, `runs`, `site list` and the live page say at that second."""
    (job := Spool().job("r")).submit(Submission(), is_first=True)
    feed, found = Feed(job, io.BytesIO(), plan(made)), SimpleNamespace(events=[], shown=[])
    display = progress_display.ProgressDisplay(made, "r", Console(file=io.StringIO(), width=400), 4)
    runtime, found.console = sites.runtime(), display.console.file

    def watch(event):
        for watcher in (feed.watch, display.watch, found.events.append):
            watcher(event)
        if event.event == "waiting" and event.at >= at and not found.shown:
            save_waiting(runtime.state, "r", event)
            display.remind()
            (snapshots := Snapshots(Settings(blobs="file:blobs", state="file:state", keys="keys")))._read()
            found.watched, page = display.console.file.getvalue(), render(snapshots._latest, 0.0)
            texts = found.watched.splitlines()[-1], printed("runs"), printed("site", "list"), page
            with (console := Console(file=io.StringIO(), color_system=None)).capture() as panel:
                console.print(display.render())
            found.panel = panel.get()
            found.shown, found.at, found.models = [" ".join(text.split()) for text in texts], event.at, models()
            act()

    with job.as_loop():
        found.report = execute(plan(made), runtime, "r", watch, patience_s=300, is_submitted=is_submitted).report
    return found


def models():
    return {site["name"]: site["model"] for site in json.loads(printed("site", "list", "--json"))}


def assert_waits_for_south(found, until, command):
    for shown in found.shown:
        limit = re.search(r"for (?:site )?south \([^)]*\)[^;]*?, at most (\d+) s more", shown)
        assert limit and found.at + int(limit[1]) == pytest.approx(until, abs=1), shown
        assert f"quorate {command} r" in shown
    assert ["to do at south: start the site" in shown.lower() for shown in found.shown[1:]] == [True] * 3


def test_a_hold_for_a_dead_site_ends_when_it_says(ticking):
    ticking.troubles = [Trouble("south", "train")]
    found = watched(ticking, experiment(), 10)
    assert_waits_for_south(found, events(found.events, "finished")[0].at, "finish")
    assert models() == dict.fromkeys(FOUR, "r@4") | {"south": ""}


def test_a_site_confirms_the_model_that_it_gets_after_the_run(ticking, monkeypatch):
    ticking.troubles = [Trouble("south", "train")]
    ticking.run(experiment())
    for kind, task, model in (
        ("task-succeeded", "r:v4-evaluate-south:1", "r@4"),
        ("task-succeeded", "r:v4-deliver-south:1", "r@4"),
        ("task-failed", "r:v4-evaluate-south:1", ""),
        ("task-succeeded", "r:v4-notice-south:1", ""),
        ("task-succeeded", "deleted:v9-evaluate-south:1", ""),
    ):
        said = {"south": SiteEvent(type=kind, worker="w", uuid=task).model, "east": "r@1"}
        statuses = [SiteStatus(site, "site", 1, model=said.get(site, "")) for site in FOUR]
        monkeypatch.setattr("quorate.cli.site.site_statuses", lambda *_, statuses=statuses: statuses)
        assert models() == dict.fromkeys(FOUR, "r@4") | {"south": model}, (kind, task)


def test_a_site_that_dies_in_masked_fedclip_is_named_once_and_no_version_beyond_the_last(ticking):
    ticking.troubles = [Crash("south", "train", 1)]
    made = experiment(method=NARROW, secure_aggregation=True, rounds=ROUNDS | {"versions": 20, "tolerance": 0.99})
    found, console = watched(ticking, made, 10), Console(file=io.StringIO(), width=400)
    display = progress_display.ProgressDisplay(made, "r", console, 20, verbose=True)
    for event in found.events:
        display.watch(event)
    text = console.file.getvalue()
    assert re.search("model so far.*south is offline", text) and "lost south" in text, text
    assert not any("early model" in shown for shown in [text, *found.shown])
    assert max(map(int, re.findall(r"^v(\d+)", text, re.MULTILINE))) == found.report.version < 20, text
    named = [event.facts["who"] for event in events(found.events, "waiting")]
    assert [who for who in named if len(set(who)) < len(who)] == []


def test_a_pause_of_masked_logistic_ends_when_it_says_and_the_others_hold_its_model(ticking):
    ticking.troubles = [Crash("south", "train", 1)]
    found = watched(ticking, experiment(**LOGISTIC), 30)
    assert_waits_for_south(found, events(found.events, "finished")[0].at, "finish")
    assert found.models == dict.fromkeys(FOUR, "r@1") | {"south": ""} and "r@1" in found.shown[2]
    assert found.shown[3].count("<td>r@1</td>") == 3
    assert re.search(r"updates\D*3/4", found.panel), found.panel


def test_a_site_whose_worker_hangs_is_asked_to_restart_and_the_wait_has_a_limit(ticking):
    """The task that hangs is of another run, so this one only sees a site that renews its claim."""
    ticking.troubles = [Trouble("south", "train", 1)]
    ticking.runtime().state.beat(HUNG, hang_beat("south"), 60, "hung")
    with patch.object(TickingBus, "_is_online", lambda *_: True):
        found = watched(ticking, experiment(**LOGISTIC), 30)
    for shown in found.shown:
        assert re.search(r"south \(its worker hangs\), at most \d+ s more", shown), shown
    assert ["to do at south: restart the site" in shown.lower() for shown in found.shown[1:]] == [True] * 3


def test_a_site_that_cannot_write_its_ledger_pauses_the_run_by_that_name(ticking):
    ticking.troubles, listed = [Crash("south", "train", 1, seconds=60)], []
    ticking.runtime().state.beat(DISK, hang_beat("south"), 60, "disk full")
    found = watched(ticking, experiment(**LOGISTIC), 40, lambda: listed.extend(json.loads(printed("runs", "--json"))))
    for shown in found.shown:
        assert "south (its disk is full)" in shown and "worker gone" not in shown and "start the site" not in shown
    assert [shown.lower().count("to do at south: make room") for shown in found.shown[1:]] == [1] * 3
    assert [run["status"] for run in listed] == ["paused"] and not re.search(r"\brunning\b", " ".join(found.shown[:3]))
    assert "· paused ·" in found.shown[3]
    assert {event.facts["cause"] for event in events(found.events, "resent")} == {"disk full"}
    assert "disk is full" in events(found.events, "paused")[0].facts["reason"] and found.report.status == "finished"


def test_a_paused_run_that_was_not_submitted_is_called_paused(ticking):
    ticking.troubles, runtime, statuses = [Crash("south", "train", 1, seconds=60)], ticking.runtime(), {}

    def watch(event):
        if event.event == "waiting" and (is_paused := bool(event.facts.get("paused"))) not in statuses:
            save_waiting(runtime.state, "r", event)
            with patch.object(FileState, "owner", lambda *_: ("elsewhere-7-ab", None)):
                statuses[is_paused] = json.loads(printed("runs", "--json"))[0]["status"]

    execute(plan(experiment(**LOGISTIC)), runtime, "r", watch)
    assert statuses == {False: "running", True: "paused"}


@pytest.fixture
def without_redis(monkeypatch):
    """`site remove` deletes only the keys, and the loop sees that."""
    users = SimpleNamespace(delete=lambda _: True)
    monkeypatch.setattr("quorate.cli.site.folder_and_users", lambda: (KeyFolder(Path("keys")), users))
    monkeypatch.setattr(TickingSites, "removed_sites", lambda _: LiveKeyring(Path("keys")).removed())


@pytest.mark.parametrize("is_submitted", [False, True])
def test_a_run_without_a_loop_is_named_by_site_remove_and_ends_when_it_gets_one(ticking, without_redis, is_submitted):
    def kill():
        raise Killed

    ticking.troubles = [Crash("south", "train", 1)]
    with suppress(Killed):
        watched(ticking, experiment(**LOGISTIC), 30, kill)
    if not is_submitted:
        shutil.rmtree(Spool().folder)
    with Spool().as_service(Service(bus="redis", max_runs=0)):
        assert ("to do at south" in printed("runs")) == is_submitted
        assert re.search("run r (waits for|includes) south", printed("site", "remove", "south"))
        assert "to do at south" not in printed("runs")
    report = execute(plan(experiment(**LOGISTIC)), ticking.runtime(), "r", lambda _: None).report
    assert (report.status, report.version) == ("finished", 1) and "south" in report.reason


def test_site_remove_names_the_runs_of_the_site(ticking, without_redis):
    for name, sites in {"queued": FOUR, "other": ("east", "north", "west")}.items():
        Spool().job(name).submit(Submission(experiment={"sites": sites}), is_first=True)
    ticking.troubles = [Crash("south", "train", 1)]
    said = []
    found = watched(ticking, experiment(**LOGISTIC), 30, lambda: said.append(printed("site", "remove", "south")))
    _, queued, waiting = said[0].splitlines()
    assert "waits for south" in waiting and "version 1" in waiting and waiting.endswith("quorate watch r")
    assert "waits" not in queued and queued.endswith("quorate watch queued")
    assert (found.report.status, found.report.version) == ("finished", 1) and "south" in found.report.reason
    assert events(found.events, "finished")[0].at <= found.at + 2


def test_a_round_that_is_going_to_pause_says_so_with_its_limit(ticking):
    ticking.troubles = [Trouble(site, "train", 1) for site in ("south", "west")]
    found = watched(ticking, experiment(), 10)
    assert found.at < events(found.events, "paused")[0].at
    assert_waits_for_south(found, events(found.events, "finished")[0].at, "finish")


def test_a_pause_of_a_week_is_shown_as_that_and_finish_ends_it(ticking):
    ticking.troubles = [Crash("south", "train", 1)]
    made = experiment(**LOGISTIC, pause_s=7 * 24 * 3600)
    found = watched(ticking, made, 70, lambda: FileState(Path("state")).flag("r", "finish"))
    assert ["at most 168 h more" in shown for shown in found.shown] == [True] * 4
    assert (found.report.status, found.report.version) == ("finished", 1)


@pytest.mark.parametrize(
    ("changes", "demands", "at"),
    [({}, False, 10), (LOGISTIC, False, 10), *(({"secure_aggregation": True}, True, at) for at in (10, 60))],
)
def test_the_start_waits_for_a_site_that_is_off_as_long_as_it_says(ticking, changes, demands, at):
    ticking.troubles = [Trouble("south", "describe")]
    if demands:
        demand_masks(ticking, "east")
    found = watched(ticking, experiment(start_s=50, **changes), at)
    until = events(found.events, "described")[0].at
    assert_waits_for_south(found, until, "cancel")
    assert {site.name: site.start_s for site in found.report.pace if site.start_s} == {"south": until}


@pytest.mark.parametrize(("masks", "south_s", "cost_s"), [(None, 200, 0), (True, 49, 9)])
def test_the_last_site_is_not_blamed_for_the_time_of_the_others(ticking, masks, south_s, cost_s):
    seconds = {"north": 24, "west": 24, "east": 40, "south": south_s}
    ticking.troubles = [Work(site, "encode", seconds=took_s) for site, took_s in seconds.items()]
    outcome = ticking.run(experiment(secure_aggregation=masks))
    assert events(outcome.events, "asked")[0].at == seconds["east"] + cost_s
    said = " ".join(pace.sentences(outcome.report.pace))
    assert re.findall(r"(\d+) s for south", said) == ([str(cost_s)] if cost_s else [])


@pytest.fixture(params=["describe", "train"])
def without_key_holder(request, ticking, tmp_path, monkeypatch):
    """The key holder goes away while north works on a task of this kind, and returns at second 100."""
    ticking.troubles = [Work("north", request.param, seconds=5)]
    return lose_key_holder(ticking, tmp_path, monkeypatch)


def lose_key_holder(ticking, tmp_path, monkeypatch, since=2, until=100):
    holder, ticking.key_holder = KeyHolder(tmp_path / "holder"), "http://127.0.0.1:1"

    def ask(_, path, body, size):
        return (503, b"") if since <= ticking.clock.now() < until else answer(holder, path, body or b"")

    monkeypatch.setattr(RemoteKeyHolder, "_request", ask)
    monkeypatch.setattr(lease, "time", outages.time)
    return ticking


def test_an_offline_key_holder_is_named_and_no_site(without_key_holder):
    found = watched(without_key_holder, experiment(**LOGISTIC), 30)
    for shown in found.shown:
        assert f"waiting for {KEY_HOLDER}" in shown and "quorate cancel r" in shown and "at most" not in shown
        assert "no time limit" in shown
    assert not re.search('<td class="(working|asked)"', found.shown[3])
    assert [f"to do at {KEY_HOLDER}" in shown.lower() for shown in found.shown[1:]] == [True] * 3
    assert not any(event.facts["sites"] for event in events(found.events, "waiting") if 5 < event.at < 100)
    assert "a store" not in found.watched and "resuming" not in found.watched
    assert found.report.status == "finished" and found.report.seconds >= 100
    assert any(KEY_HOLDER in warning for warning in found.report.warnings)
    assert not Spool().job("r").progress().troubles


def test_cancel_ends_the_wait_for_the_key_holder(without_key_holder):
    found = watched(
        without_key_holder, experiment(**LOGISTIC), 30, lambda: FileState(Path("state")).flag("r", "cancel")
    )
    assert found.report.status == "cancelled" and without_key_holder.clock.now() <= found.at + outages.LONGEST_S
    assert any(KEY_HOLDER in warning for warning in found.report.warnings)
    assert "is back" not in found.console.getvalue()


def test_a_run_that_was_not_submitted_waits_for_the_key_holder_as_long_as_it_says(ticking, tmp_path, monkeypatch):
    ticking.troubles, seen = [Work("north", "train", seconds=5)], []
    runtime = lose_key_holder(ticking, tmp_path, monkeypatch).runtime()
    with pytest.raises(KeyHolderUnavailable):
        execute(plan(experiment(**LOGISTIC)), runtime, "r", seen.append, patience_s=60)
    ends = [event.at + event.facts["left_s"] for event in events(seen, "waiting") if event.facts.get("troubles")]
    assert ends and ends == pytest.approx([ticking.clock.now()] * len(ends), abs=outages.LONGEST_S)


@pytest.fixture
def key_holder_is_off(ticking, tmp_path, monkeypatch):
    """A run is launched without its key holder, which returns long after QUORATE_PATIENCE_S."""
    monkeypatch.setenv("QUORATE_PATIENCE_S", "20")
    monkeypatch.setattr(launcher, "_connect", lambda *_, **__: ticking.runtime())
    monkeypatch.setattr(launcher.preflight, "checked_plan", lambda made, _: plan(made))
    monkeypatch.setattr(launcher, "_check_locally", lambda *_: None)
    return lose_key_holder(ticking, tmp_path, monkeypatch, since=0)


def test_a_submitted_run_waits_from_its_start_for_the_key_holder(key_holder_is_off, monkeypatch):
    (job := Spool().job("r")).submit(
        Submission(experiment=experiment(**LOGISTIC).model_dump(mode="json")), is_first=True
    )
    sleep, shown = outages.time.sleep, []

    def look(seconds):
        if key_holder_is_off.clock.now() > 50 and not shown:
            shown.extend(" ".join(printed(*words).split()) for words in (["runs"], ["site", "list"]))
        sleep(seconds)

    monkeypatch.setattr(outages.time, "sleep", look)
    with job.as_loop():
        assert loop_process.run(job) == 0
    assert not job.ending().error and key_holder_is_off.clock.now() <= 100 + outages.LONGEST_S
    for text in (f"waiting for {KEY_HOLDER}", f"to do at {KEY_HOLDER}", "quorate cancel r"):
        assert [text in one for one in shown] == [True] * 2, shown


def test_a_new_run_by_hand_ends_at_once_without_its_key_holder(key_holder_is_off):
    with pytest.raises(KeyHolderUnavailable):
        launcher.launch(experiment(**LOGISTIC), name="r", quiet=True)
    assert key_holder_is_off.clock.now() == 0


@pytest.mark.parametrize("is_restarted", [False, True])
def test_a_cancelled_run_keeps_all_that_happened_since_its_last_version(ticking, tmp_path, monkeypatch, is_restarted):
    ticking.troubles = [Trouble("south", "train", 2, seconds=100)]
    lose_key_holder(ticking, tmp_path, monkeypatch, since=90, until=1000)
    made = experiment(**LOGISTIC, evaluate={"every": 1}, pause_s=600)

    def cancel(event):
        if event.at >= 140:
            FileState(Path("state")).flag("r", "cancel")
            if is_restarted:
                raise Killed

    with suppress(Killed):
        execute(plan(made), ticking.runtime(), "r", cancel, patience_s=300)
    outcome = execute(plan(made), ticking.runtime(), "r", lambda _: None)
    assert (outcome.report.status, outcome.report.version) == ("cancelled", 2)
    assert models() == dict.fromkeys(FOUR, "r@2")
    assert any("paused" in warning and "south" in warning for warning in outcome.report.warnings)
    assert is_restarted or any(KEY_HOLDER in warning for warning in outcome.report.warnings)


def test_the_loop_keeps_its_lease_while_the_key_holder_hangs(ticking, tmp_path, monkeypatch):
    holder, ticking.key_holder = KeyHolder(tmp_path / "holder"), "http://127.0.0.1:1"
    saved, save = threading.Event(), FileState.save
    monkeypatch.setattr(lease, "RENEW_EVERY_S", 0.01)
    monkeypatch.setattr(FileState, "save", lambda *given: saved.set() or save(*given))

    def hang(_, path, body, size):
        saved.clear()
        assert saved.wait(30), path
        return answer(holder, path, body or b"")

    monkeypatch.setattr(RemoteKeyHolder, "_request", hang)
    assert ticking.run(experiment(**LOGISTIC, rounds=ROUNDS | {"versions": 2})).report.status == "finished"


def test_the_wait_for_a_member_that_has_just_died_promises_no_limit_that_the_pause_would_break(ticking):
    ticking.troubles = [Trouble("south", "train", base=1)]
    found = watched(ticking, experiment(**LOGISTIC, pause_s=600), 0)
    (finished,), (paused,) = events(found.events, "finished"), events(found.events, "paused")
    waits = [e for e in events(found.events, "waiting") if e.version and e.at < paused.at and e.facts["sites"]]
    assert waits and all(e.at + e.facts["left_s"] >= finished.at - 1 for e in waits if e.facts.get("has_limit", True))


@pytest.mark.parametrize("failure", [None, PENDING], ids=["dead", "pending"])
@pytest.mark.parametrize("min_updates", [0, 2])
@pytest.mark.parametrize(("kind", "base"), [("describe", 0), ("encode", 0), ("train", 1), ("evaluate", 2)])
def test_no_limit_is_exceeded_for_a_needed_site_that_never_answers(ticking, kind, base, failure, min_updates):
    ticking.troubles, seen = [Trouble("south", kind, base, failure=failure)], []
    rounds = {"versions": 2, "quorum": 4, "floor": 4, "deadline_s": 8, "retries": 1, "min_updates": min_updates}
    ticking.run(experiment(rounds=ROUNDS | rounds, start_s=20, pause_s=200), watch=seen.append)
    assert_true_waits(seen, {"south"})
    assert any(e.facts.get("paused") and e.facts["left_s"] for e in events(seen, "waiting"))


def test_the_time_of_a_run_includes_a_loop_that_was_killed_before_version_0(ticking):
    ticking.troubles = [Work("south", "describe", seconds=25)]
    with pytest.raises(Killed):
        ticking.run(experiment(), watch=kill_at_20)
    assert ticking.run(experiment()).report.seconds == pytest.approx(25)


@pytest.fixture
def key_holder_dies_at_version_2(ticking, tmp_path, monkeypatch):
    """The sites have scored that version by then. The key holder returns at second 100."""
    ticking.troubles = [Work("north", "train", 2, seconds=5)]
    return lose_key_holder(ticking, tmp_path, monkeypatch)


def kill_at_20(event):
    if event.at >= 20:
        raise Killed


def test_a_new_loop_shows_the_wait_for_the_key_holder_and_the_models_of_the_sites(key_holder_dies_at_version_2):
    sites, made = key_holder_dies_at_version_2, experiment(**LOGISTIC, evaluate={"every": 1})
    with pytest.raises(Killed):
        execute(plan(made), sites.runtime(), "r", kill_at_20, patience_s=300)
    found = watched(sites, made, 30)
    assert f"version 2: waiting for {KEY_HOLDER}" in found.watched
    assert [f"waiting for {KEY_HOLDER}" in shown for shown in found.shown] == [True] * 4
    assert found.models == dict.fromkeys(FOUR, "r@2")


@pytest.mark.parametrize("is_submitted", [True, False])
def test_finish_says_that_it_needs_the_key_holder(key_holder_dies_at_version_2, monkeypatch, is_submitted):
    def finish():
        monkeypatch.setattr(Job, "is_open", lambda _: is_submitted)
        said = CliRunner().invoke(quorate, ["finish", "r"]).stderr
        assert f"needs {KEY_HOLDER}" in said and "quorate cancel r" in said and "export r --version 2 --to" in said

    found = watched(key_holder_dies_at_version_2, experiment(**LOGISTIC), 30, finish)
    assert found.shown and found.report.status == "finished"


@pytest.mark.parametrize("model", [SLOW_BACKBONE, joint().model], ids=["slow", "fast"])
def test_the_summary_names_a_late_site_that_had_nothing_to_encode(ticking, model):
    execute(plan(experiment(model=model)), ticking.runtime(), "fills-the-caches", lambda _: None)
    ticking.troubles = [Trouble("south", "describe", seconds=40)]
    outcome = ticking.run(experiment(**LOGISTIC, model=model))
    assert not any(event.facts["encodes"] for event in events(outcome.events, "answered"))
    assert "the start waited 40 s for south" in " ".join(pace.sentences(outcome.report.pace))


@pytest.mark.parametrize("kind", ["encode", "train"])
def test_no_limit_ends_before_the_wait_for_the_first_masked_sum(ticking, kind):
    ticking.troubles, seen = [Trouble("south", kind)], []
    if kind == "train":
        ticking.troubles.append(Trouble("west", kind, failure=PENDING))
    ticking.run(experiment(**LOGISTIC, start_s=45), watch=seen.append)
    waits = [event for event in events(seen, "waiting") if "south" in event.facts["sites"]]
    assert min(e.at + e.facts["left_s"] for e in waits if e.facts.get("has_limit", True)) >= waits[-1].at


def test_a_stopped_coordinator_asks_nobody_to_start_a_site(ticking):
    def stop():
        assert "start the site" in printed("runs")
        raise Killed

    ticking.troubles = [Crash("south", "train", 1)]
    with pytest.raises(Killed):
        watched(ticking, experiment(**LOGISTIC), 30, stop)
    assert "start the site" not in printed("runs")


def test_a_new_start_without_a_version_names_cancel_and_its_early_model(ticking):
    ticking.troubles = [Work("south", "encode", seconds=60), *(Trouble(site, "train", 5) for site in ("east", "west"))]
    found = watched(ticking, experiment(method=NARROW), 100)
    assert events(found.events, "closed")[-1].facts["starts_anew"]
    assert all(
        "quorate cancel r" in shown and "r@4" in shown and "quorate finish" not in shown for shown in found.shown
    )


@pytest.mark.parametrize(("kind", "base", "command"), [("encode", 0, "cancel"), ("train", 1, "finish")])
def test_a_long_wait_without_a_limit_names_its_command(ticking, kind, base, command):
    ticking.troubles = [Work("south", kind, base, seconds=60)]
    found = watched(ticking, experiment(**LOGISTIC), 30)
    assert all("south" in shown and f"quorate {command} r" in shown for shown in found.shown)
    assert not any(e.facts.get("way_out") for e in events(found.events, "waiting") if e.at < ROUNDS["deadline_s"])


def test_a_dead_site_is_not_called_online_when_another_returns(ticking):
    ticking.troubles = [Trouble("south", "train", 1), Trouble("west", "train", 1, seconds=50)]
    found = watched(ticking, experiment(**LOGISTIC), 70)
    assert "west is online" in found.watched and "south is online" not in found.watched
