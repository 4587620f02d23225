"""Large tasks give the same result as small ones, and what befalls one of their clients stays with it."""

from pathlib import Path

import pytest
import torch

from quorate.orchestrator.engine.effects import publisher
from tests.support.crashes import facts
from tests.support.embedded import run, runtime
from tests.support.product import Event, Experiment, plan
from tests.support.product import run as runs
from tests.support.small_runs import QUORUM, SLOW, SYNC, events, small
from tests.support.toys import experiment, paint

CROWD = 70
"""More than a worker trains together."""
IN_A_CROWD = {
    "data": {
        "name": "benchmarks.point_data:Points", "params": {"owners": CROWD, "per_class": 3},
        "partition": {"name": "by_domain"}, "hold_out": (),
    },
    "model": {"backbone": {"name": "benchmarks.point_data:Pixels"}},
    "method": {"name": "fedavg", "params": {"epochs": 2}},
    "rounds": {**SYNC, "versions": 2, "in_flight": CROWD, "quorum": CROWD, "floor": CROWD},
    "evaluate": {"every": 0, "final": False},
}  # fmt: skip


def many(of: Experiment, count: int, **rounds: object) -> Experiment:
    """The same experiment with so many clients in a task."""
    return of.model_copy(update={"rounds": of.rounds.model_copy(update={"clients_per_task": count, **rounds})})


def tasks(of: list[Event]) -> list[list[str | None]]:
    """The clients of each training task, in the order asked."""
    asked: dict[str, list[str | None]] = {}
    for e in events(of, "asked"):
        asked.setdefault(e.facts["task"], []).append(e.client)
    return list(asked.values())


@pytest.mark.parametrize(
    ("method", "codec"),
    [({"name": "fedclip"}, "raw"), ({"name": "fedprox", "params": {"adapter": "residual"}}, "fp16")],
)
def test_clients_of_one_task_make_the_same_versions(tmp_path: Path, codec: str, method: dict[str, object]) -> None:
    made = small(paint(tmp_path / "i"), codec={"name": codec}, method=method, evaluate={"every": 0, "final": False})
    alone, shared = (run(many(made, count), tmp_path, name=f"r{count}") for count in (1, 3))
    assert [len(clients) for clients in tasks(alone.events)] == [1] * 12
    assert [len(clients) for clients in tasks(shared.events)] == [3, 1] * 3
    assert shared.report.ledger == alone.report.ledger
    step = 1e-5 if codec == "raw" else 1e-4  # half precision may round the last bit the other way
    for name, t in alone.tensors["all"].items():
        torch.testing.assert_close(shared.tensors["all"][name], t, atol=step, rtol=0)


def test_one_task_of_a_crowd_gives_what_a_task_for_each_gives(tmp_path: Path) -> None:
    made = experiment(None, sites=None, **IN_A_CROWD)
    alone, shared = (run(many(made, count), tmp_path, name=f"r{count}") for count in (1, CROWD))
    assert [len(clients) for clients in tasks(shared.events)] == [CROWD] * 2
    assert shared.report.ledger == alone.report.ledger
    for name, t in alone.tensors["all"].items():
        torch.testing.assert_close(shared.tensors["all"][name], t, atol=1e-5, rtol=0)


def test_one_client_s_unreadable_image_hides_nobody_else_of_its_task(tmp_path: Path) -> None:
    root = paint(tmp_path / "i")
    made = many(small(root, rounds={**SYNC, "versions": 1, "floor": 1}, evaluate={"every": 0}), 4)
    broken = root / "noisy" / "blue" / "004.png"
    broken.write_bytes(broken.read_bytes()[:60])
    outcome = run(made, tmp_path)
    (missing,) = events(outcome.events, "unevaluated")
    assert f"{missing.client}: cannot read {broken}" in outcome.report.reason
    others = {"flat-0", "flat-1", "noisy-0", "noisy-1", "striped"} - {missing.client}
    assert {e.client for e in events(outcome.events, "evaluated")} == others


def test_one_client_s_nan_leaves_the_others_theirs(tmp_path: Path) -> None:
    rounds = {**SYNC, "versions": 1, "floor": 3}
    method = {"name": "tests.support.plugins:Poisoned", "params": {"client": "flat-1"}}
    outcome = run(many(small(paint(tmp_path / "i"), rounds=rounds, method=method), 4), tmp_path)
    (refused,) = events(outcome.events, "rejected")
    assert (refused.client, refused.facts["reason"]) == ("flat-1", "not finite")
    assert sum(s.accepted for s in outcome.report.ledger.values()) == 3


def test_a_run_whose_every_task_goes_as_a_letter_is_the_same_run(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    made = small(paint(tmp_path / "images"), rounds={**QUORUM, "versions": 4}, simulate=SLOW)
    undisturbed = run(made, tmp_path / "undisturbed")
    monkeypatch.setattr(publisher, "LARGEST", 100)
    most: list[int] = []
    folder = tmp_path / "references" / "blobs" / "runs" / "r" / "tasks"

    def watch(event: Event) -> None:
        if event.event == "asked":
            most.append(len([p for p in folder.rglob("*.json")]))

    through = runs.execute(plan(made), runtime(tmp_path / "references"), "r", watch)
    assert facts(through) == facts(undisturbed)
    assert 0 < max(most) <= 12 and list(folder.rglob("*.json")) == []
