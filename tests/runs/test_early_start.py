"""The ready sites get a model without a site that encodes or comes late, and the run then takes that site in."""

import contextlib
import functools

import pytest

from quorate.orchestrator.audit.event_rules import History
from quorate.orchestrator.engine.core.apply import WRITERS
from quorate.orchestrator.engine.core.apply.records import change_task
from quorate.orchestrator.engine.core.apply.tasks import mark_sent
from quorate.orchestrator.engine.core.decide.tasks import follow_up
from quorate.orchestrator.engine.core.facts import Arrived, Listened, Observed, Replayed
from quorate.orchestrator.engine.core.state import RunState
from quorate.orchestrator.engine.effects import encoding
from quorate.orchestrator.engine.effects.encoding import SOON_S
from quorate.orchestrator.engine.loop import Loop
from quorate.orchestrator.storage.lease import Lease
from quorate.schemas.activity import Activity
from quorate.schemas.decisions import Sent
from tests.support.embedded import Killed
from tests.support.four_sites import FOUR, NARROW
from tests.support.hospitals import REFUSES, Trouble, assert_sites_survive_crashes
from tests.support.product import Manifest, OpenTask, Stop, plan
from tests.support.slow_encoder import ENCODING_S, as_written, commits_of, images, with_slow_south
from tests.support.small_runs import events
from tests.support.states import applied
from tests.support.toys import COLOURS

__all__ = ["images"]

READY = {"east", "north", "west"}


@pytest.fixture(autouse=True)
def small_batches(monkeypatch):
    monkeypatch.setattr(encoding, "TASKS", 1)


def watched(sites, experiment, act=lambda _: None):
    """The outcome, and all events, including those that the journal does not keep."""
    seen = []
    return sites.run(experiment, watch=lambda event: (seen.append(event), act(event))), seen


def begin_long_ago(state, sent):
    """In virtual time there are no heartbeats, so a task of the start would never count as begun."""
    mark_sent(state, sent)
    for task_id in sent.task_ids if state.start else ():
        change_task(state, task_id, started_at=-60.0)


def with_classes(made):
    """So that a site that is off at the start may bring its own."""
    return made.model_copy(update={"model": made.model.model_copy(update={"classes": tuple(COLOURS)})})


def one_epoch(method, /, **changes):
    """`as_written`, for a run with a fixed number of versions whose accuracy does not matter."""
    return as_written(method, **({"method": NARROW} if method == "fedclip" else {}) | changes)


def owners(closed):
    return {owner for owner, _ in closed.facts["updates"]}


def with_south(outcome):
    return [closed for closed in events(outcome.events, "closed") if "south" in owners(closed)]


@pytest.fixture(scope="module")
def with_straggler(images, tmp_path_factory):
    """The watched run of a method in which south encodes for minutes. Each is made once."""

    @functools.cache
    def run(method):
        return watched(with_slow_south(tmp_path_factory.mktemp(method), images), as_written(method, masks=False))

    return run


@pytest.mark.parametrize("method", ["logistic", "fedclip", "lora"])
def test_the_ready_sites_get_a_model_and_then_one_with_all(method, with_straggler):
    outcome, seen = with_straggler(method)
    early, (joined,) = events(seen, "delivered")[0], events(seen, "joined")
    assert early.at < 2 * SOON_S and early.facts["expected"] == ("south",)
    before = [closed for closed in events(seen, "closed") if closed.at < ENCODING_S]
    assert all(owners(closed) == READY for closed in before)
    assert before[-1].version == early.version == joined.version  # no version is made while the run holds
    assert outcome.report.status == "finished" and len(with_south(outcome)) >= (2 if method == "logistic" else 3)
    assert outcome.report.accuracy.final.keys() == set(FOUR)
    assert outcome.report.accuracy.final["south"] > 2 / 3  # a third of its images are of its own class


@pytest.mark.parametrize("method", ["fedclip", "lora"])
def test_a_run_that_starts_anew_ends_with_the_model_of_one_without_a_straggler(
    method, with_straggler, images, tmp_path
):
    expected = with_slow_south(tmp_path / "in-time", images, 0.0).run(as_written(method, masks=False))
    assert not events(expected.events, "deferred")
    outcome, _ = with_straggler(method)
    (restart,) = (closed for closed in events(outcome.events, "closed") if closed.facts.get("starts_anew"))
    assert outcome.report.version == restart.version + expected.report.version
    assert outcome.report.adapter_sha256 == expected.report.adapter_sha256


def test_the_early_training_is_given_up_as_soon_as_the_site_is_ready(images, tmp_path):
    sites = with_slow_south(tmp_path, images, 100.0)
    sites.seconds |= dict.fromkeys(READY, 17.0)
    outcome, seen = watched(sites, one_epoch("fedclip", masks=False, rounds={"tolerance": 0, "versions": 6}))
    (joined,), lost = events(seen, "joined"), events(seen, "lost")
    restart = next(closed for closed in events(seen, "closed") if closed.facts.get("starts_anew"))
    assert restart.version == joined.version + 1
    assert Stop.ON_HOLD.words() not in [stop.facts["reason"] for stop in events(seen, "stopped")]
    assert {event.client for event in lost} == READY and {event.facts["reason"] for event in lost} == {"started anew"}
    assert owners(with_south(outcome)[0]) == set(FOUR)


def test_a_site_that_is_ready_soon_is_awaited(images, tmp_path):
    outcome = with_slow_south(tmp_path, images, SOON_S - 1).run(
        as_written("fedclip", masks=False, rounds={"versions": 2})
    )
    assert not events(outcome.events, "deferred") and owners(events(outcome.events, "closed")[0]) == set(FOUR)


@pytest.mark.parametrize("left_s", [120, None])
def test_a_site_that_needs_minutes_or_has_long_been_loading_is_not_awaited(left_s, images, tmp_path, monkeypatch):
    monkeypatch.setattr(RunState, "activity_of", lambda *_: Activity(work="encoding images", left_s=left_s))
    monkeypatch.setitem(WRITERS, Sent, begin_long_ago)
    sites, seen = with_slow_south(tmp_path, images), []

    def watch(event):
        if event.event == "deferred":
            seen.append(event.at)
            raise Killed

    with contextlib.suppress(Killed):
        sites.run(as_written("fedclip", masks=False), watch=watch)
    assert seen == [0.0]


def test_a_deferred_site_ends_the_task_that_it_has_begun(images, tmp_path, monkeypatch):
    monkeypatch.setitem(WRITERS, Sent, begin_long_ago)
    outcome = with_slow_south(tmp_path, images).run(as_written("logistic", masks=False))
    assert events(outcome.events, "deferred") and not events(outcome.events, "ignored")
    assert outcome.report.encodes == len(list(images.rglob("*.png")))


def test_all_processes_of_a_deferred_site_go_on_encoding(images, tmp_path):
    """One process works on the invitation. Another gets a new task for each that it has used."""
    sites, made = with_slow_south(tmp_path, images), as_written("fedclip", masks=False)
    sites.stop_at(made, 1)
    runtime = sites.runtime()
    loop = Loop(plan(made), runtime, commits_of(sites), Lease("r", "test", runtime.state), lambda _: None)
    loop.load(commits_of(sites).last())
    loop.state.open["begun"] = OpenTask(task_id="begun", kind="encode", base=0, clients=(), site="south", asked_at=0)
    applied(loop.state, Replayed(0.0), Listened(10.0), Observed(10.0, {}, is_drained=True))

    def tasks_after(encodes):
        answer = Manifest(run="r", task_id="begun", attempt=1, worker="w", seconds=1, encodes=encodes)
        applied(loop.state, Arrived(answer, 11.0))
        applied(loop.state, *follow_up(loop.state, 11.0), at=11.0)
        del loop.state.held["begun"]  # so that the next answer is no duplicate
        return sum(task.kind == "encode" for task in loop.state.open.values())

    assert tasks_after(32) == 1  # a single process takes the invitation next
    change_task(loop.state, "v0-invite-south", started_at=10.0)
    assert [tasks_after(0), tasks_after(32)] == [1, 2]


@pytest.mark.parametrize(
    ("like", "changes"),
    [
        ("fedclip", {"sites": ("east", "north", "south")}),  # masks need all three
        ("fedclip", {"rounds": {"quorum": 4}}),
        ("fedclip", {}),
        ("fedclip", {"rounds": {"restart": True}}),
        ("logistic", {}),
        ("logistic", {"rounds": {"restart": True}}),
        ("lora", {}),
        ("fedclip", {"method": "fedavg"}),
        ("logistic", {"privacy": {"epsilon": 8, "unit": "image"}}),
    ],
)
def test_a_masked_run_waits_for_a_site_that_encodes(like, changes, images, tmp_path):
    rounds, seen = {"versions": 2} | changes.get("rounds", {}), []

    def until_version_1(event):
        seen.append(event)
        if event.event == "closed":
            raise Killed

    made = one_epoch(like, masks=True, **changes | {"rounds": rounds})
    with pytest.raises(Killed):
        with_slow_south(tmp_path, images).run(made, watch=until_version_1)
    assert not events(seen, "deferred") and "south" in owners(seen[-1])


def test_a_refusal_does_not_end_a_run_that_reaches_its_floor_with_the_straggler(images, tmp_path):
    sites = with_slow_south(tmp_path, images)
    sites.troubles.append(Trouble("west", "train", failure=REFUSES))
    outcome = sites.run(as_written("logistic", masks=True, rounds={"versions": 2}))
    assert outcome.report.status == "finished" and owners(with_south(outcome)[0]) == {"east", "north", "south"}


def test_a_run_that_is_resumed_much_later_still_expects_its_straggler(images, tmp_path):
    sites, made = with_slow_south(tmp_path, images, 4000.0), one_epoch("fedclip", masks=False, rounds={"versions": 2})

    def crash(event):
        if event.event == "delivered":
            raise Killed

    with contextlib.suppress(Killed):
        sites.run(made, watch=crash)
    runtime = sites.runtime
    sites.runtime = lambda fuse: (found := runtime(fuse), found.bus.clock.catch_up(3900.0))[0]
    assert with_south(sites.run(made))


def test_one_failure_does_not_cost_a_site_its_place_after_it_has_asked_for_more_time(images, tmp_path):
    sites = with_slow_south(tmp_path, images)

    def begin(event):
        if event.event == "deferred":
            sites.troubles[:] = [
                Trouble(
                    "south",
                    "describe",
                    until=200.0,
                    failure={"code": "infra", "pending": True, "cause": "still encoding", "message": "it needs time"},
                ),
                Trouble("south", "describe", until=230.0, failure={"code": "infra", "message": "the store is away"}),
            ]

    outcome, _ = watched(sites, one_epoch("fedclip", masks=False, rounds={"versions": 2}), begin)
    assert with_south(outcome)[0].at >= 230.0


def test_a_straggler_that_dies_keeps_its_place_for_one_deadline(images, tmp_path):
    sites, made = with_slow_south(tmp_path, images, 1e9), as_written("fedclip", masks=False)
    runtime, died_at = sites.runtime, []

    def with_mortal_south(fuse):
        found = runtime(fuse)
        owner = found.state.owner
        found.state.owner = lambda name: None if died_at else owner(name)
        return found

    sites.runtime = with_mortal_south
    outcome, _ = watched(sites, made, lambda event: died_at.extend([event.at] if event.event == "delivered" else []))
    assert outcome.report.status == "finished" and not with_south(outcome)
    assert 0.9 * made.rounds.deadline_s < outcome.events[-1].at - died_at[0] <= 1.1 * made.rounds.deadline_s


def test_switching_a_site_on_does_not_stop_the_rounds(images, tmp_path):
    """South is off at the start. Each of its tasks then takes 50 s, and those of the others take 10."""
    sites = with_slow_south(tmp_path, images, troubles=[Trouble("south", "describe", seconds=80.0)])
    sites.seconds = dict.fromkeys(READY, 10.0) | {"south": 50.0}
    made = with_classes(one_epoch("fedclip", masks=True, rounds={"versions": 18, "tolerance": 0, "min_updates": 2}))
    outcome = sites.run(made)
    (joined,) = events(outcome.events, "joined")
    assert len([closed for closed in events(outcome.events, "closed") if joined.at - 50 < closed.at < joined.at]) >= 4
    assert len(with_south(outcome)) >= 2


def test_the_first_share_of_a_new_site_waits_for_a_floor_of_others(images, tmp_path):
    """After south has joined, west is slow. The other three are a quorum, but two would not hide south well."""
    sites = with_slow_south(tmp_path, images, troubles=[Trouble("south", "describe", seconds=70.0)])
    made = with_classes(one_epoch("fedclip", masks=True, rounds={"tolerance": 0, "versions": 14, "min_updates": 2}))
    sites.seconds = dict.fromkeys(READY, 4.0)
    outcome, _ = watched(
        sites, made, lambda event: sites.seconds.update({"west": 40.0} if event.event == "joined" else {})
    )
    first, *later = with_south(outcome)
    assert owners(first) == set(FOUR) and any("west" not in owners(closed) for closed in later)


@pytest.mark.parametrize(("method", "masks"), [("logistic", True), ("fedclip", False)])
def test_a_run_survives_crashes_while_it_waits_for_a_straggler(method, masks, images, tmp_path, sweep):
    made = one_epoch(method, masks=masks, rounds={"versions": 3, "min_updates": 1})
    assert_sites_survive_crashes(lambda root: with_slow_south(root, images), made, tmp_path, sweep)


def test_the_audit_finds_an_unannounced_new_start_and_an_update_of_the_early_model(with_straggler):
    outcome, _ = with_straggler("fedclip")

    def violations(name, **facts):
        history = History()
        for event in outcome.events:
            history.add(event.model_copy(update={"facts": event.facts | facts}) if event.event == name else event)
        return " ".join(history.violations)

    assert not violations("deferred")
    assert "no restart was pending" in violations("deferred", restarts=False)
    assert "belongs to the early model" in violations("accepted", base=0)
