"""`runs`, `site list`, `watch`, `submit` and Prometheus say who has to do what, and a site can refuse."""

import errno
import json
import os
import shutil
import time
from contextlib import chdir, nullcontext
from pathlib import Path
from types import SimpleNamespace

import pytest
import redis
from prometheus_client import generate_latest
from prometheus_client.parser import text_string_to_metric_families
from rich.console import Console

from quorate.infra.access.key_folder import KeyFolder
from quorate.infra.disk.disk_space import room_if_full
from quorate.infra.queues.redis_sent_tasks import RedisSentTasks
from quorate.infra.site_access import UP_FOLDER, write_environment
from quorate.infra.sites import status
from quorate.orchestrator.engine.core.facts import Heard
from quorate.orchestrator.engine.effects import awaited_clients
from quorate.orchestrator.monitoring.actions import actions
from quorate.orchestrator.monitoring.progress_display import ProgressDisplay
from quorate.orchestrator.monitoring.prometheus import Metrics
from quorate.orchestrator.service import follower, overview, supervisor
from quorate.orchestrator.service.loop_process import Feed
from quorate.orchestrator.service.spool import Ending, Progress, Submission
from quorate.orchestrator.storage.lease import Lease
from quorate.orchestrator.storage.run_folder import FOLDER, REPORT
from quorate.reports import site_runs
from quorate.schemas.decisions import Started
from quorate.schemas.errors import Refused
from quorate.schemas.site_records import ApprovalRequest
from quorate.schemas.waiting import Trouble
from quorate.schemas.withdrawals import state_line
from quorate.workers.execution.failures import task_failure
from quorate.workers.governance import run_states
from quorate.workers.governance.approvals import experiment_hash
from quorate.workers.governance.gate import Gate
from quorate.workers.governance.summary import summary
from tests.support import toys
from tests.support.embedded import Killed
from tests.support.formats import assert_recorded
from tests.support.hospitals import PENDING, federated, painted
from tests.support.hospitals import Federation as Hospitals
from tests.support.hospitals import Trouble as Failing
from tests.support.policies import site_data
from tests.support.product import Approvals, Event, Manifest, OpenTask, Settings, Spool, plan
from tests.support.site_federation import Federation, command, site_in
from tests.support.states import applied, set_site, state_of

APPROVE = "to do at south: approve or refuse run r with `quorate approve`"
ENROLLED = {"key_holder": {"public_key": "a" * 64, "tokens": {"north": "b" * 64}, "threshold": 3}}


@pytest.fixture
def job(tmp_path, monkeypatch):
    """The submitted run `r`, at a coordinator who knows the site `south`."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_KEYS", "keys")
    keys, job = KeyFolder(Path("keys")), Spool().job("r")
    keys.init()
    keys.add("south", "redis://127.0.0.1:1/0", "redis://127.0.0.1:1/0")
    job.submit(Submission(), is_first=True)
    with job.as_loop():
        yield job


def overviews(monkeypatch):
    """What `runs`, `site list` and `watch` print."""

    def interrupt(seconds):
        raise KeyboardInterrupt

    with monkeypatch.context() as patch:
        patch.setattr(follower, "time", SimpleNamespace(**vars(time) | {"sleep": interrupt}))
        return [command(*words).output for words in (["runs"], ["site", "list"], ["watch", "r"])]


def fill_disk(monkeypatch, free=0, total=10**12):
    monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(free=free, total=total))


def test_an_awaited_approval_is_shown_everywhere_until_the_site_works(job, tmp_path, monkeypatch):
    monkeypatch.setattr(Lease, "renewal_due", lambda _: True)
    sites = Hospitals(tmp_path, painted(tmp_path / "images"), [Failing("south", "describe", 0, 10, PENDING)])
    metrics, seen = Metrics("r", federated(), 3), []

    def watch(event):
        feed.watch(event)
        metrics.watch(event)
        if job.progress().troubles and not seen:
            seen.extend([event, generate_latest(metrics.registry).decode(), *overviews(monkeypatch)])
            assert json.loads(command("runs", "--json").stdout)[0]["reason"] == "no work from south"
        if event.event == "committed":
            raise Killed

    with job.events.open("ab", buffering=0) as file, pytest.raises(Killed):
        feed = Feed(job, file, plan(federated()))
        sites.run(federated(), watch=watch)
    waiting, scraped, *printed = seen
    assert all(APPROVE in text for text in printed)
    assert f"site south ({PENDING['message']})" in waiting.facts["who"]
    (family,) = (f for f in text_string_to_metric_families(scraped) if f.name == "quorate_action_required")
    assert [s.labels for s in family.samples] == [{"kind": "approval", "who": "south", "run": "r"}]
    recorded = f"{family.name}{{{','.join(sorted(family.samples[0].labels))}}}: {family.type}"
    assert_recorded("metrics.txt", "who has to act", [recorded])
    assert not any("to do" in text for text in overviews(monkeypatch))


@pytest.mark.parametrize("code", ["client", "infra"])
def test_a_site_that_fails_at_the_start_is_named_while_the_run_waits_for_others(job, tmp_path, monkeypatch, code):
    monkeypatch.setattr(Lease, "renewal_due", lambda _: True)
    gone = Failing("north", "describe", failure={"code": code, "message": "DataError at site north"})
    waiting = [Failing(site, "describe", failure=PENDING) for site in federated().sites if site != "north"]
    metrics = Metrics("r", federated(), 3)

    def watch(event):
        feed.watch(event)
        metrics.watch(event)
        if event.event == "waiting" and event.at > 3:
            raise Killed

    with job.events.open("ab", buffering=0) as file, pytest.raises(Killed):
        feed = Feed(job, file, plan(federated()))
        Hospitals(tmp_path, tmp_path / "images", [gone, *waiting]).run(federated(), watch=watch)
    *lists, watched = (" ".join(text.split()) for text in overviews(monkeypatch))
    assert watched.count("north does not take part: DataError at site north") == 1
    for text in lists:
        assert "talk to north, which takes no part in run r: DataError at site north" in text and APPROVE in text
    assert 'kind="refusal",run="r",who="north"' in generate_latest(metrics.registry).decode()


def test_wrong_settings_hide_nothing_from_watch(job, monkeypatch):
    job.set_progress(Progress(experiment=federated(), versions=3, troubles={"south": Trouble(kind="approval")}))
    monkeypatch.setenv("QUORATE_STATE", "nonsense")
    assert APPROVE in overviews(monkeypatch)[2]


def test_a_cancelled_run_asks_nothing_of_anybody(job):
    job.set_progress(Progress(experiment=federated(), versions=3, troubles={"south": Trouble(kind="approval")}))
    assert APPROVE in command("runs", "--json").stderr
    job.cancel()
    assert "to do" not in command("runs").output


def test_the_trouble_of_a_site_lasts_until_it_works_or_answers(tmp_path):
    state = state_of(federated())
    state.open["t"] = OpenTask(task_id="t", kind="train", base=0, clients=("north",), site="north", asked_at=0)
    task = SimpleNamespace(run="r", task_id="t", attempt=1)

    def to_do(now=0.0):
        event = awaited_clients.with_troubles(Event(event="waiting", at=now, wall=0, version=0), state)
        return [str(a) for a in actions({"r": {s: Trouble(**t) for s, t in event.facts["troubles"].items()}})]

    applied(state, Heard(task_failure(task, OSError(errno.ENOSPC, "No space left", "/secret"), site_in(tmp_path))))
    applied(state, Started(version=0, task_ids=("t",)))
    assert to_do() == ["to do at north: make room on the disk: tasks of run r fail"]
    assert not to_do(awaited_clients.WORKING_S)
    applied(state, Heard(Manifest(run="r", task_id="t", attempt=2, worker="w", seconds=1)))
    assert not to_do()
    set_site(state, "north", refusal="no\x1b\nway")
    assert to_do() == ["to do at the coordinator: talk to north, which takes no part in run r: no  way"]


def test_a_full_disk_at_the_coordinator_is_shown_everywhere(job, monkeypatch):
    fill_disk(monkeypatch)
    printed = overviews(monkeypatch)
    assert all("to do at the coordinator: make room on the disk: only 0 B are free" in text for text in printed)
    assert "waits for room" in printed[0] and "waits for room" in printed[2]


@pytest.mark.parametrize(
    ("free", "total", "is_full"), [(9e9, 1e12, True), (11e9, 1e12, False), (3e6, 6e7, True), (0, 0, False)]
)
def test_a_disk_is_full_when_the_stores_would_stop_writing(monkeypatch, free, total, is_full):
    fill_disk(monkeypatch, free, total)
    assert room_if_full(Path()) == (free if is_full else None)


def test_a_large_disk_with_little_room_is_full_only_for_our_own_store(tmp_path, monkeypatch):
    waiting_site(tmp_path, monkeypatch, federated())
    fill_disk(monkeypatch, 90 * 10**9, 10**13)
    assert "to do" not in command("runs").output
    write_environment(UP_FOLDER / "env", {"QUORATE_BLOBS": "file:own"})
    found = [overview.actions_here(Spool(), Settings(blobs=blobs)) for blobs in ("file:own", "file:elsewhere")]
    assert [[action.kind for action in some] for some in found] == [["disk"], []]


@pytest.mark.parametrize("answer", ["MISCONF Errors writing to the AOF file: No space left on device", "NOAUTH"])
def test_a_valkey_that_cannot_save_counts_as_a_full_disk(tmp_path, monkeypatch, answer):
    def ping():
        raise redis.ResponseError(answer)

    monkeypatch.setattr(status, "client", lambda *_, **__: nullcontext(SimpleNamespace(ping=ping)))
    found = overview.actions_here(Spool(tmp_path), Settings(state="redis://127.0.0.1:1/0", bus="redis://127.0.0.1:1/0"))
    assert ["Valkey refuses writes" in a.text for a in found] == [True] * answer.startswith("MISCONF")


def test_the_bar_of_the_quorum_ends_at_the_number_of_clients():
    console = Console(width=80, record=True, quiet=False)
    display = ProgressDisplay(federated({"in_flight": 8, "quorum": 6}), "r", console, 3)
    clients = {name: {"train": 5} for name in "abc"}
    display.watch(
        Event(event="described", at=0, wall=0, version=0, facts={"clients": clients, "held_out": [], "domains": {}})
    )
    console.print(display.render())
    assert [line.split()[-1] for line in console.export_text().splitlines() if line.startswith("updates")] == ["0/3"]


@pytest.mark.parametrize("cure", ["repeated", "forgotten"])
def test_a_failed_run_asks_the_coordinator_to_act_until_it_is_repeated_or_old(cure, job, monkeypatch):
    Spool().job("beside").submit(Submission(experiment={"name": "r"}, at=job.submission().at + 1e-6), is_first=True)
    job.end(Ending(submission=job.submission().id, error="south needs an enrolment"))
    os.utime(job.folder / "ending.json", (time.time(),) * 2)  # the clock of files is coarse
    Spool().job("r-2026").submit(Submission(experiment={"name": "r-2026"}), is_first=True)
    line = "to do at the coordinator: repeat or delete run r, which has failed: south needs an enrolment"
    assert [line in text for text in overviews(monkeypatch)] == [True, True, False]
    if cure == "repeated":
        Spool().job("again").submit(Submission(experiment={"name": "r"}), is_first=True)
    else:
        os.utime(job.folder / "ending.json", (0, 0))
    assert "which has failed" not in command("runs").output


def test_the_sites_hear_of_a_run_that_the_service_gives_up_and_keep_their_tasks(job, monkeypatch):
    told = []
    for variable in ("QUORATE_BUS", "QUORATE_STATE"):
        monkeypatch.setenv(variable, "redis://127.0.0.1:1/0")
    job.set_progress(Progress(experiment=toys.experiment(), versions=1))
    monkeypatch.setattr(
        RedisSentTasks, "withdraw", lambda _, run, why, is_unwanted: told.append((run, why, is_unwanted(0)))
    )
    for error in ("", "it crashed"):
        job.end(Ending(submission=job.submission().id, error=error))
        supervisor._tell_sites_of_failure(job)
    assert told == [("r", "failed", False)]


# --- at a site


@pytest.mark.parametrize(
    ("notice", "ending"),
    [
        (state_line("r", "running") + state_line("r", "failed") + state_line("s", "finished"), "failed"),
        (state_line("r", "failed") + state_line("r", "running"), ""),
        (state_line("r", "\x1b[2J"), ""),
        (state_line("r", "failed")[-6:], ""),
        ("ü" * 10**6 + state_line("r", "cancelled"), "cancelled"),
    ],
    ids=["ended", "resumed", "wrong", "truncated", "huge"],
)
def test_a_site_keeps_the_last_state_that_it_was_told(notice, ending, tmp_path):
    for notes in ({"id": notice}, {}):  # Redis may be emptied
        run_states.copy_states(SimpleNamespace(notes=lambda *_, notes=notes: notes), "north", tmp_path)
        assert run_states.ending_of(tmp_path, "r") == ending


def test_a_site_sees_a_run_wait_and_work_and_its_refusal_ends_the_wait(tmp_path, monkeypatch):
    sites = Federation(tmp_path, policy={"approve": True})
    monkeypatch.chdir(tmp_path / "north")
    assert command("runs").stdout.startswith("no runs at this site") and command("runs", "--json").stdout == "[]\n"
    send, shown, quiet, answers = sites.send, [], [], ["--refuse", "--yes"]

    def look_and_answer(task, site):
        send(task, site)
        if site == "north":
            shown.append(" ".join(command("runs").stdout.split()))
            if site_runs.WAITS in shown[-1]:
                with monkeypatch.context() as patch:
                    patch.setattr(site_runs, "QUIET_S", 0)
                    quiet.append(command("runs").stdout)
                (sha256,) = Approvals(Path("private")).requests()
                assert command("approve", sha256, answers.pop(0)).exit_code == 0

    monkeypatch.setattr(sites, "send", look_and_answer)
    report = sites.run("jan").report
    assert report.status == "failed" and "north cannot take part: its owner has refused" in report.reason
    assert len(shown) == 2 and "jan refused" in shown[1] and " refused " in command("approve").stdout
    assert "jan waits for approval" in shown[0] and "to do at this site: approve or refuse run jan" in shown[0]
    assert "jan paused or stopped" in quiet[0] and "to do" not in quiet[0]
    with chdir(tmp_path):
        (FOLDER / "jan").mkdir(parents=True, exist_ok=True)
        (FOLDER / "jan" / REPORT).write_text(report.model_dump_json())
        Spool().job("jan").submit(Submission(id="1"), is_first=True)
        Spool().job("jan").end(Ending(submission="1"))
        assert "which has failed: " in overview.actions_here(Spool(), Settings())[-1].text

    (sha256,) = Approvals(Path("private")).requests()
    assert "cannot be combined" in str(command("approve", sha256, "--refuse", "--revoke").exception)
    command("approve", sha256, "--revoke")
    assert sites.run("feb").report.status == "finished"
    assert any("feb under way 1" in text for text in shown) and "under way" not in command("runs").stdout

    assert command("delete", "feb", "--yes").exit_code == 0 and "feb" not in command("runs").stdout

    fill_disk(monkeypatch)
    assert "to do at this site: make room on the disk" in command("runs").stdout
    head = command("approve", sha256, "--yes").stdout.splitlines()[:7]
    headings = ["Run", "Asks you to", "Would leave", "Your level", "Protection", "Risk", ""]
    assert [line.partition(":")[0] for line in head] == headings


def waiting_site(folder, monkeypatch, experiment):
    """The approvals of a site in this folder, which has been asked for the experiment."""
    monkeypatch.chdir(folder)
    Path("site.yaml").write_text("data: {params: {root: images}}\nprivate: private\npolicy: {approve: true}\n")
    approvals = Approvals(Path("private"))
    approvals.request("r", experiment)
    return approvals


def test_approve_asks_one_question_below_the_summary(tmp_path, monkeypatch):
    approvals = waiting_site(tmp_path, monkeypatch, federated())
    (sha256,) = approvals.requests()
    monkeypatch.setattr("click.termui.isatty", lambda _: True)  # a pause would take the answer
    lines = command("approve", sha256, typed="y\n").stdout.splitlines()
    assert lines[0].startswith("Run:") and lines[-9:-2] == lines[:7] and lines[-2].startswith("Approve experiment")
    assert approvals.is_approved(sha256)


@pytest.mark.parametrize("uses_all", [False, True])
def test_a_refusal_holds_with_all_labels_and_without_until_either_is_approved(tmp_path, monkeypatch, uses_all):
    refused, other = (federated().with_all_labels(uses) for uses in (uses_all, not uses_all))
    approvals = waiting_site(tmp_path, monkeypatch, refused)
    approvals.request("r", other)
    gate = Gate(site_data(data={}, private=tmp_path / "private", policy={"approve": True}), None)
    monkeypatch.setattr("quorate.workers.governance.refusals.of_task", lambda *_: iter(()))
    approvals.approve(experiment_hash(other))
    approvals.refuse(experiment_hash(refused))
    assert command("approve").stdout.count(" refused ") == 2
    for experiment in (refused, other):
        with pytest.raises(Refused, match="its owner has refused"):
            gate.admit(SimpleNamespace(run="r"), experiment)
    approvals.approve(experiment_hash(other))
    for experiment in (refused, other):
        gate.admit(SimpleNamespace(run="r"), experiment)


@pytest.mark.parametrize(
    ("changes", "site", "heading", "line"),
    [
        ({}, {}, "Would leave", "updates, class names, counts, scores; no images"),
        ({"objective": "captions"}, {}, "Would leave", "updates, counts, scores; no images"),
        ({}, {}, "Protection", "none: the coordinator sees your updates"),
        ({"use_all_labels": True}, {}, "Asks you to", "train a joint model on all your images, with logistic"),
        ({"secure_aggregation": True}, ENROLLED, "Protection", "masks: the coordinator sees your scores, and sums can"),
        ({"secure_aggregation": True}, {}, "Protection", "masks, but not enrolled: the coordinator may control"),
        ({"secure_aggregation": True, "privacy": {"epsilon": 3, "unit": "image"}}, {}, "Risk", "not enrolled: "),
        ({"secure_aggregation": True, "privacy": {"epsilon": 3, "unit": "image"}}, ENROLLED, "Risk", "epsilon limits"),
        ({"privacy": {"epsilon": 3, "unit": "image"}}, {}, "Would leave", "updates, class names, counts; no"),
        ({"privacy": {"epsilon": 3, "unit": "client"}}, {}, "Protection", "noise (epsilon 3 per owner)"),
        ({}, {"policy": {"share_own_model": True}}, "Would leave", "your own model, updates"),
        ({}, {"endpoints": ["http://box/a"]}, "Would leave", "updates"),
        ({"public": {"name": "x", "params": {"url": "http://box/a"}}}, {"endpoints": ["http://box/a"]},
         "Would leave", "your images, updates"),
    ],
)  # fmt: skip
def test_the_lines_of_the_summary_follow_the_experiment_and_the_policy(changes, site, heading, line):
    made = federated(evaluate={"personal": False})
    made = type(made).model_validate(made.model_dump() | changes)
    request = ApprovalRequest(run="r", time="2026-01-01T00:00:00Z", experiment=made)
    lines = summary(request, site_data(data={}, **site))
    assert lines[heading].startswith(line) and max(map(len, lines.values())) <= 80 - len("Asks you to: ")
