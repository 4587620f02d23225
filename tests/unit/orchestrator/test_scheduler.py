"""Which clients share a task: those that one site plays, no more than the experiment says, in the order picked."""

from dataclasses import replace

import pytest

from quorate.orchestrator.engine.core.decide import rounds, training
from quorate.orchestrator.engine.core.round_rule import Progress
from quorate.orchestrator.simulation.simulator import Simulator
from quorate.schemas.run_records import Commit
from tests.support.product import BlobRef, Description, Rounds, Split, plan
from tests.support.states import (
    ask,
    loaded,
)
from tests.support.toys import experiment

BLOB = BlobRef(key="k", sha256="0" * 64, size=1)
PICKED = ("n2", "s1", "n1", "p1", "n3", "s2", "p2")


def commit() -> Commit:
    """Three clients of the site north, two of south, two of the pool; n1 has private state."""
    described = {"north": ("n1", "n2", "n3"), "south": ("s1", "s2"), None: ("p1", "p2")}
    descriptions = tuple(
        Description(site=site, clients=dict.fromkeys(names, Split(train=3)), classes=("a", "b"), fingerprint="f")
        for site, names in described.items()
    )
    return Commit(
        run="r", version=0, at=0, setting=BLOB, descriptions=descriptions, models={0: {"all": BLOB}}, cursor="0",
        journal=BLOB, private={"n1": BLOB}, seq=5,
    )  # fmt: skip


@pytest.mark.parametrize(
    ("most", "shared"),
    [
        (1, [("n2",), ("s1",), ("n1",), ("p1",), ("n3",), ("s2",), ("p2",)]),
        (2, [("n2", "n1"), ("s1", "s2"), ("p1", "p2"), ("n3",)]),
        (99, [("n2", "n1", "n3"), ("s1", "s2"), ("p1", "p2")]),
    ],
)
def test_clients_share_a_task_within_their_site(most: int, shared: list[tuple[str, ...]]) -> None:
    state = loaded(Rounds(clients_per_task=most), commit())
    tasks = training.training_tasks(state, PICKED, now=1.0)
    assert [t.clients for t in tasks] == shared
    sites = {"n": "north", "s": "south", "p": None}
    assert [t.site for t in tasks] == [sites[clients[0][0]] for clients in shared]
    assert [t.task_id for t in tasks] == [f"v0-{clients[0]}-{5 + i}" for i, clients in enumerate(shared)]
    assert [set(t.private) for t in tasks] == [{"n1"} & set(clients) for clients in shared]


@pytest.mark.parametrize(
    ("dropout", "accepted", "virtual", "deadline_s"),
    [(0.999, 4, False, 12), (0.5, 4, False, 60), (0.999, 3, False, 60), (0.999, 4, True, 60)],
)
def test_only_the_wait_for_simulated_dropouts_is_scaled(
    dropout: float, accepted: int, virtual: bool, deadline_s: float
) -> None:
    rule = {"in_flight": 8, "floor": 4, "deadline_s": 60}
    planned = plan(experiment(rounds=rule, simulate={"dropout": dropout, "time_scale": 0.2}))
    state = loaded(planned.experiment, commit())
    state.rules = replace(state.rules, simulation=Simulator.of(planned, virtual=virtual))
    ask(state, *training.training_tasks(state, PICKED, now=0.0))
    progress = Progress((1.0,) * accepted, asked=8, in_flight=7, opened_at=0.0)
    assert rounds.numbers_for_rule(state, "all", progress).deadline_s == deadline_s
