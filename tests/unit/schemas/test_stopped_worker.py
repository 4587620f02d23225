"""For which tasks a worker waits after SIGTERM."""

from types import SimpleNamespace

import pytest

from quorate.infra.state_store.state import site_beat
from quorate.schemas.activity import Activity
from quorate.schemas.messages import attempt_id
from quorate.workers.celery_worker import Process
from tests.support.product import StoreUnavailable
from tests.support.world import Fuse, HandClock, MemoryState


@pytest.mark.parametrize("site", [None, "north"])
@pytest.mark.parametrize(
    ("work", "waits"), [("", True), ("training", True), ("encoding images", False), ("loading the backbone", False)]
)
def test_it_waits_for_a_task_with_a_heartbeat_unless_that_only_fills_its_caches(site, work, waits):
    state = MemoryState(HandClock(), Fuse())
    process = Process("w", site, is_confined=bool(site), _stores=(None, state))
    beat = site_beat(site, attempt_id("t", 1)) if site else attempt_id("t", 1)
    state.beat("r", beat, 3.0, Activity(work=work).model_dump_json() if work else "")
    assert process.is_worth_finishing("r", "t", 1) == waits
    state.clock.time += 4.0
    assert not process.is_worth_finishing("r", "t", 1)


def test_it_does_not_wait_if_it_cannot_reach_the_coordinator():
    def notes(*_):
        raise StoreUnavailable("no connection")

    assert not Process("w", _stores=(None, SimpleNamespace(notes=notes))).is_worth_finishing("r", "t", 1)
