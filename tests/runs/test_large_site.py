"""A large site gets the time that it needs and says what it does, and one that hangs is still given up."""

import io
from typing import get_args

import pytest
from rich.console import Console
from structlog.testing import capture_logs

from quorate.infra import activity
from quorate.orchestrator.engine.core import site_status
from quorate.orchestrator.engine.core.actions import EndStage
from quorate.orchestrator.engine.core.decide import decide
from quorate.orchestrator.engine.core.facts import Heartbeats, StageBegun
from quorate.orchestrator.engine.core.start import Outlook, Stage
from quorate.orchestrator.engine.effects import awaited_clients
from quorate.orchestrator.engine.effects.startup import Startup
from quorate.orchestrator.engine.loop import Loop
from quorate.orchestrator.monitoring import progress_display
from quorate.schemas import rounds
from quorate.schemas.activity import Activity, Work
from quorate.schemas.messages import Ref
from quorate.schemas.rounds import LONGEST_TASK_S
from quorate.workers.execution import heartbeat
from tests.stack.servers import eventually
from tests.support.hospitals import BACKBONE, SITES, Federation
from tests.support.product import BlobRef, Commits, FileState, Manifest, OpenTask, Rounds, Task, plan, read
from tests.support.small_runs import events
from tests.support.states import applied, state_of
from tests.support.toys import paint
from tests.support.world import BEAT_S, HandClock, VirtualLease, World

START_S = 20


def joint(**rounds):
    document = {"sites": SITES, "model": BACKBONE, "method": "logistic", "start_s": START_S, "pause_s": 0}
    return read(document | {"rounds": rounds, "evaluate": {"personal": True}}, "r", {})


@pytest.fixture
def images(tmp_path, monkeypatch):
    """South has 45 images, and so 22.5 deadlines. The others have 15."""
    monkeypatch.setattr(rounds, "IMAGES_PER_DEADLINE", 2)
    paint(tmp_path / "images", domains=("east", "north"), per_class=5)
    return paint(tmp_path / "images", domains=("south",), per_class=15)


def test_the_time_grows_with_the_images_as_far_as_a_broker_waits():
    spec = Rounds(min_updates=3)
    assert [spec.working_s(images) for images in (0, 5000, 50_000, 10**15)] == [600, 600, 6000, LONGEST_TASK_S]
    assert (spec.queued_s(0), spec.queued_s(50_000)) == (1200, 12_000)


def test_a_large_site_counts_in_half_of_the_versions_and_gets_its_verdict(images, tmp_path):
    sites = Federation(tmp_path, images)

    def slow_down(event):
        if event.event == "described":
            sites.seconds["south"] = 1300  # more than twenty deadlines

    sites.seconds["south"] = 0
    outcome = sites.run(joint(versions=6, min_updates=1, tolerance=0), watch=slow_down)
    assert ["south" in e.facts["weights"] for e in events(outcome.events, "closed")] == [False] * 3 + [True] * 3
    assert not events(outcome.events, "lost", "unevaluated")
    assert outcome.report.benefit.clients["south"].personal is not None
    assert {(site, task.deadline_s) for site, task in sites.done if task.clients} == {
        ("east", 600), ("north", 600), ("south", 1350),
    }  # fmt: skip


def test_a_site_reports_each_kind_of_its_work(tmp_path, monkeypatch):
    images, reported = paint(tmp_path / "images", domains=SITES, per_class=7), set()  # no other test has fitted these
    monkeypatch.setattr(activity, "report", lambda work, *_: reported.add(work))
    Federation(tmp_path, images).run(joint(versions=1, keep_sums=True))
    Federation(tmp_path, images).run(joint(versions=2, keep_sums=True))
    assert reported == set(get_args(Work))


class PlainWait(Stage):
    def outlook(self, state, absent, now):
        return Outlook()


def answers_in(loop, stage):
    """Run only this stage of the start."""
    loop.context = loop.context.for_start()
    loop._use(Startup(loop.context, "test"))
    loop.follow([stage])
    while (step := decide(loop.state, loop.context.clock.now())) != [EndStage()]:
        loop.follow(step)
    return loop.state.start.answers


def describing(note_at, seconds):
    """When the start stops waiting for a site that needs so long, whether it has the answer, and what it has shown."""
    world, shown, planned = World(HandClock()), [], plan(joint())
    clock, began = world.clock, world.clock.now()
    world.state.owner, world.state.value = lambda _: None, "0"
    lease = VirtualLease("r", "loop", world.state)
    lease.clock = clock
    lease.acquire()

    def read_stream(run, after, until, inner=world.stream.read):
        world.passes(1.0)
        task = world.bus.queue[0] if world.bus.queue else None
        if task:
            world.state.beat(run, task.attempt_id, BEAT_S, note_at(clock.now() - began))
        if task and clock.now() - began == seconds:
            blob = BlobRef(key=task.outputs["description"].key, sha256="0" * 64, size=1)
            facts = {"run": run, "task_id": task.task_id, "attempt": 1, "worker": "w", "seconds": seconds}
            world.says(Manifest(**facts, outputs={"description": blob}))
        return inner(run, after, until)

    world.stream.read = read_stream
    commits = Commits("r", world.blobs)
    loop = Loop(planned, world.runtime, commits, lease, shown.append)
    asked = OpenTask(task_id="v0-describe-south", kind="describe", base=0, clients=(), site="south", asked_at=began)
    answers = answers_in(loop, StageBegun(PlainWait(), (asked,), commits.put_setting(b"{}"), began))
    return clock.now() - began, bool(answers), {who for e in shown for who in e.facts.get("who", ())}


def hashing(percent):
    return Activity(work="hashing files", percent=int(percent) % 100).model_dump_json()


def test_the_start_waits_for_a_site_while_it_advances_and_shows_how_far_it_is():
    waited_s, is_answered, shown = describing(hashing, 4 * START_S)
    assert (waited_s, is_answered) == (4 * START_S, True) and "site south (hashing files, 50 %)" in shown


@pytest.mark.parametrize(
    ("note_at", "limit_s"),
    [
        pytest.param(lambda seconds: hashing(min(seconds, 30)), 30 + START_S, id="hangs"),
        pytest.param(hashing, 10 * START_S, id="never ends"),
        pytest.param(lambda _: "1", START_S, id="no object"),
        pytest.param(lambda seconds: hashing(seconds)[:-1], START_S, id="truncated"),
        pytest.param(lambda seconds: f'{{"work": "{"x" * 10**5}{seconds}"}}', START_S, id="unknown and huge"),
    ],
)
def test_the_start_gives_up_any_other_site(note_at, limit_s):
    waited_s, is_answered, _ = describing(note_at, 100 * START_S)
    assert limit_s <= waited_s <= limit_s + 3 and not is_answered


def test_the_rounds_wait_for_a_late_site_while_it_advances():
    state = state_of(Rounds(min_updates=3))
    task = OpenTask(task_id="late", kind="describe", base=0, clients=(), site="south", asked_at=0, started_at=1)
    state.open[task.task_id] = task
    for now in (1000, 2000):
        applied(state, Heartbeats({"late": Activity(work="hashing files", percent=7)}, {}, now))
    assert site_status.joins_by(state, "south") == 1000 + state.spec.task_ttl_s
    assert awaited_clients._names(state, [task], now) == ["south (hashing files, 7 %)"]


def test_heartbeats_and_the_log_say_what_a_task_does(tmp_path, monkeypatch):
    monkeypatch.setattr(heartbeat, "INTERVAL_S", 0.01)
    monkeypatch.setattr(heartbeat, "LOG_EVERY_S", 0)
    state, notes = FileState(tmp_path), []
    state.beat = lambda run, attempt, ttl_s, note: notes.append(note)
    setting = Ref(blob=BlobRef(key="setting", sha256="0" * 64, size=1))
    task = Task(run="r", task_id="t", kind="train", base=0, deadline_s=1, setting=setting, seed=0)
    with capture_logs() as lines, heartbeat.beating(state, task, heartbeat.StallDetector()):
        activity.report("reading features", 1, 4)
        eventually(lambda: any(notes), "a heartbeat names the work")
    assert Activity.in_heartbeat(notes[-1]) == Activity(work="reading features", percent=25)
    assert {"event": "working", "task_id": "t", "work": "reading features", "percent": 25}.items() <= lines[-1].items()
    assert activity.current() is None


def test_a_run_in_one_process_says_what_it_does(monkeypatch):
    monkeypatch.setattr(progress_display, "CURRENT_S", 0)
    console = Console(file=io.StringIO())
    with activity.tracking():
        activity.report("fitting its own model")
        progress_display.ProgressDisplay(joint(), "r", console, 20).remind()
    assert console.file.getvalue() == "working: fitting its own model\n"
