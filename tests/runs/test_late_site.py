"""A site whose worker is there only after version 0, in virtual time and on a bus of its own."""

import contextlib
from functools import partial
from pathlib import Path

import pytest

from quorate.schemas.messages import TaskFailure
from tests.support import hospitals, late_site
from tests.support.embedded import Fuse, Killed
from tests.support.late_site import LIES, ROUNDS, Broker
from tests.support.product import Event, Outcome
from tests.support.small_runs import events
from tests.support.sweeps import Sweep
from tests.support.toys import paint

go = partial(late_site.go, evaluate=hospitals.JOINT_ONLY | {"every": 0})


@pytest.fixture(scope="module")
def images(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return paint(tmp_path_factory.mktemp("images"))


def test_a_late_site_is_asked_and_evaluated_from_its_joining_on(images: Path, tmp_path: Path) -> None:
    outcome = late_site.go(tmp_path, images)
    (joined,) = events(outcome.events, "joined")
    assert (joined.version, joined.facts["site"]) == (2, "late")
    assert list(joined.facts["clients"]) == ["late.noisy-0", "late.striped-0"]
    share = outcome.report.ledger
    assert (share["early.flat-0"].accepted, share["late.noisy-0"].accepted) == (6, 4)  # versions 3 to 6
    told = {c: {e.version for e in events(outcome.events, "evaluated") if e.client == c} for c in
            ("early.flat-0", "late.noisy-0", "late.flat", "early.striped")}  # fmt: skip
    assert told["early.flat-0"] == told["early.striped"] == set(range(7))
    assert told["late.noisy-0"] == told["late.flat"] == {3, 4, 5, 6}, "held-out owners of the late site too"
    assert set(outcome.report.accuracy.final) == {"early.flat-0", "late.noisy-0", "late.striped-0"}
    assert set(outcome.report.accuracy.held_out) == {"early.noisy", "early.striped", "late.flat"}


def test_sites_train_inside_the_image_tower_on_their_own_images(images: Path, tmp_path: Path) -> None:
    report = go(tmp_path, images, method={"name": "fedavg", "params": {"adapter": "lora"}}).report
    assert (report.ledger["early.flat-0"].accepted, report.ledger["late.noisy-0"].accepted) == (6, 4)
    assert set(report.accuracy.held_out) == {"early.noisy", "early.striped", "late.flat"}


def test_a_site_that_never_comes_delays_nothing(images: Path, tmp_path: Path) -> None:
    outcome = go(tmp_path, images, broker=Broker(opens=99))
    assert (outcome.report.status, outcome.report.version) == ("finished", 6)
    assert not events(outcome.events, "joined", "refused")


def test_a_process_that_takes_the_run_up_later_hears_of_the_site(images: Path, tmp_path: Path) -> None:
    broker, lives = Broker(), ([], [])  # type: tuple[list[Event], list[Event]]
    fuse = Fuse(left=10**9)

    def watch(event: Event) -> None:
        lives[0].append(event)
        if event.event == "committed" and event.version == 4:
            fuse.left = 1

    with contextlib.suppress(Killed):
        go(tmp_path, images, broker=broker, fuse=fuse, watch=watch)
    go(tmp_path, images, broker=broker, watch=lives[1].append)
    assert lives[0][-1].version < 5 and events(lives[1], "loaded")[0].version == 4
    for life in lives:
        assert [e.facts["site"] for e in events(life, "joined")] == ["late"]


def test_a_loop_killed_while_a_site_joins_ends_as_if_undisturbed(images: Path, tmp_path: Path, sweep: Sweep) -> None:
    def facts(outcome: Outcome) -> dict[str, object]:
        return outcome.report.model_dump(exclude={"seconds", "encodes"})

    fuse = Fuse(left=10**9)
    undisturbed = facts(go(tmp_path / "whole", images, fuse=fuse))
    count = 10**9 - fuse.left
    for place in sweep(range(count // 3, 2 * count // 3, max(1, count // 36))):
        root, broker = tmp_path / str(place), Broker()
        with contextlib.suppress(Killed):
            go(root, images, broker=broker, fuse=Fuse(place, bool(place % 2)))
        assert facts(go(root, images, broker=broker)) == undisturbed, f"killed at operation {place}"


@pytest.mark.parametrize("lie", LIES)
def test_a_description_that_does_not_fit_is_a_recorded_refusal(images: Path, tmp_path: Path, lie: str) -> None:
    tell, says = LIES[lie]
    outcome = go(tmp_path, images, lie=tell, rounds=ROUNDS | {"versions": 4})
    (refused,) = events(outcome.events, "refused")
    assert says in refused.facts["reason"] and refused.facts["site"] == "late"
    assert (outcome.report.status, outcome.report.version) == ("finished", 4)
    assert set(outcome.report.ledger) == {"early.flat-0"}
    assert not events(outcome.events, "joined")


def test_a_resumed_run_takes_a_late_sites_first_answer_and_not_the_failure_of_its_repeat(tmp_path):
    sites = hospitals.scripted(tmp_path, hospitals.painted(tmp_path / "images"))
    sites.troubles = [hospitals.Trouble("south", "describe")]
    made = hospitals.federated({"quorum": 2, "floor": 2}, start_s=30)
    sites.stop_at(made, 1)
    invitation, _ = sites.queues["south"][-1]
    sites.queues["south"] = [(invitation, float("inf"))]
    sites.come_back()
    repeat = TaskFailure(run="r", task_id=invitation.task_id, attempt=1, code="client", message="out of memory")
    sites.runtime().stream.append("r", "failure", repeat.model_dump_json())
    assert [event.event for event in sites.run(made).events if event.event in ("joined", "refused")] == ["joined"]
