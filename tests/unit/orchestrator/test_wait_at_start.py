"""Which time limit a run announces before version 0."""

from types import SimpleNamespace

import pytest

from quorate.orchestrator.engine.core.start import Start
from quorate.orchestrator.engine.effects.awaited_clients import show_start
from quorate.orchestrator.storage.journal import Journal
from quorate.schemas.events import first
from quorate.schemas.waiting import WaitingEvent
from tests.support.four_sites import joint
from tests.support.product import OpenTask, plan
from tests.support.states import set_site, state_of


@pytest.mark.parametrize(
    ("masks", "kind", "has_limit"), [(True, "describe", True), (True, "init", False), (False, "init", True)]
)
def test_a_run_that_needs_all_its_sites_names_no_limit_once_they_have_described_their_data(masks, kind, has_limit):
    made, seen = plan(joint(method="logistic", secure_aggregation=masks)), []
    state = state_of(made.experiment, start=Start())
    state.open["t"] = OpenTask(task_id="t", kind=kind, base=0, clients=(), site="west", asked_at=0.0)
    set_site(state, "west", until=600.0)
    show_start(SimpleNamespace(state=state, plan=made, journal=Journal(seen.append), run="r"), 2.0)
    assert first(seen, WaitingEvent).has_limit == has_limit
