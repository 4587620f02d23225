"""FedBuff in whole runs, in virtual time."""

import math
from pathlib import Path
from typing import Any

import pytest
import torch

from quorate.plugin import Tensors
from tests.support.embedded import run
from tests.support.product import ALL, Event, Experiment
from tests.support.toys import experiment, paint

FEDBUFF = {"versions": 60, "in_flight": 8, "quorum": 4, "floor": 1, "refill": "at_arrival", "max_staleness": 50}
SLOW = {"latency": {"name": "lognormal", "params": {"sigma": 1.0}}}


def _many(root: Path, rounds: dict[str, Any], **changes: Any) -> Experiment:
    """Twelve clients. As in the papers, a version has only its own updates, and waits for no particular client."""
    clients = {"name": "by_domain", "params": {"clients_per_domain": 6}}
    data = {"params": {"root": str(paint(root))}, "hold_out": ["striped"], "partition": clients}
    rounds = rounds | {"keep_latest": False, "min_updates": 0}
    return experiment(root, data=data, rounds=rounds, evaluate={"every": 0, "final": False}, **changes)


@pytest.fixture(scope="module")
def fedbuff(tmp_path_factory: pytest.TempPathFactory) -> list[Event]:
    root = tmp_path_factory.mktemp("fedbuff")
    return run(_many(root / "images", rounds=FEDBUFF, simulate=SLOW), root).events


def test_every_accepted_upload_is_counted_once(fedbuff: list[Event]) -> None:
    let_in = [e for e in fedbuff if e.event in ("accepted", "late")]
    counted = sum(e.facts["counted"] for e in fedbuff if e.event == "closed")
    assert counted == 60 * 4 <= len(let_in) <= counted + 4  # what came after the last version had been opened
    assert len({(e.client, e.facts["base"]) for e in let_in}) == len(let_in)


def test_never_more_are_in_flight_than_allowed(fedbuff: list[Event]) -> None:
    flying, most = 0, 0
    for e in fedbuff:
        flying += {"asked": 1, "accepted": -1, "late": -1, "rejected": -1, "lost": -1}.get(e.event, 0)
        most = max(most, flying)
    assert most == FEDBUFF["in_flight"]


def test_mean_staleness_is_in_flight_less_one_by_quorum(fedbuff: list[Event]) -> None:
    # Summed over updates, the arrivals while each was out = summed over arrivals, the others that were out = Mc - 1
    # for each. Every K arrivals are a version, so the mean is (Mc - 1)/K: Little's law. The start is left out.
    lags = [int(lag) for e in fedbuff if e.event == "closed" and e.version > 10
            for lag, n in e.facts["lags"].items() for _ in range(n)]  # fmt: skip
    expected = (8 - 1) / 4
    assert math.isclose(sum(lags) / len(lags), expected, rel_tol=0.1)


def test_the_order_of_arrival_leaves_no_trace_in_a_version(tmp_path: Path) -> None:
    # All are asked and all are waited for; who is fast and who is slow depends on the latency's parameters only.
    rounds = {"versions": 2, "in_flight": 12, "quorum": 12, "floor": 12, "max_staleness": 0, "deadline_s": 1e6}
    orders, found = [], []
    for sigma in (0.5, 1.5):
        slow = {"latency": {"name": "lognormal", "params": {"sigma": sigma, "jitter": 2.0}}}
        outcome = run(_many(tmp_path / f"images-{sigma}", rounds=rounds, simulate=slow), tmp_path / str(sigma))
        orders.append([e.client for e in outcome.events if e.event == "accepted"])
        found.append(outcome.tensors[ALL])
    assert orders[0] != orders[1]
    assert _same(*found)


def _same(a: Tensors, b: Tensors) -> bool:
    return set(a) == set(b) and all(torch.equal(t, b[name]) for name, t in a.items())
