"""A state machine that plays the world around the real loop, in whatever order hypothesis likes.

Messages are worked on well and badly, lost, doubled and answered out of order; the bus fails, the stores are emptied,
the loop dies between any two operations, is replayed, and meets its own ghost. After every step the numbers of the
engine hold; at the end hypothesis keeps its hands off, the run must end by itself, and its history passes the audit.
"""

import os

import pytest
from hypothesis import HealthCheck, Phase, seed, settings
from hypothesis.stateful import (
    run_state_machine_as_test,
)

from quorate.orchestrator.engine.core.decide import training
from tests.support.engine_machine import SEEN, Engine

EXAMPLES = int(os.environ.get("QUORATE_EXAMPLES", "0"))
SETTINGS = settings(
    max_examples=EXAMPLES or 120, stateful_step_count=40, deadline=None, database=None, derandomize=not EXAMPLES,
    suppress_health_check=list(HealthCheck), print_blob=False,
    phases=[Phase.generate, *([Phase.shrink] if EXAMPLES else [])],  # to shrink may take minutes
)  # fmt: skip

SITUATIONS = (
    "accepted", "late", "lost: deadline", "ignored: duplicate", "ignored: unknown or too old", "retried",
    "unevaluated: deadline", "worked again", "message lost", "work started", "sneaking",
    "stream stammers",
    "bus: refuses", "bus: takes and fails", "killed", "a store failed", "emptied", "frozen", "compared", "finished",
    "failed", "stand-in",
)  # fmt: skip


@pytest.fixture(autouse=True)
def without_stacks(monkeypatch: pytest.MonkeyPatch) -> None:
    """The workers of this world keep private state and upload each update alone. test_update_stacks.py has stacks."""
    monkeypatch.setattr(training, "LARGEST_STACKED_ROUND", 0)


def test_what_luck_brings_to_few_examples_is_played_by_hand() -> None:
    """An answer without a result, and one that comes after the last version."""
    engine = Engine()
    rounds = {"versions": 1, "in_flight": 2, "quorum": 1, "floor": 1, "refill": "at_arrival", "max_staleness": 2}
    engine._begin(rounds | {"min_updates": 0}, 3)
    engine.steps(2)
    for how in ("no result", "well", "well"):
        queue = engine.world.bus.queue
        task = next(t for t in queue if t.kind == "train")
        queue.remove(task)
        engine._answer(task, how)
        engine.steps(2)
    engine.teardown()
    last = engine.commits.last()
    assert last is not None and last.version == 1
    assert SEEN["lost: no result in the manifest"] and SEEN["rejected: run over"]


@pytest.mark.timeout(300 + 10 * EXAMPLES)  # hypothesis must not be cut off in an example
def test_whatever_happens_the_rules_hold_and_each_situation_occurs() -> None:
    """A rare situation may need several seeds."""
    missing = list(SITUATIONS)
    for number in range(5):
        if missing:
            run_state_machine_as_test(seed(number)(Engine), settings=SETTINGS)  # type: ignore[no-untyped-call]
            missing = [situation for situation in SITUATIONS if not SEEN[situation]]
    assert missing == []
