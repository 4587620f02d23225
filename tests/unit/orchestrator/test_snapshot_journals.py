"""How the journal of a snapshot is told from that of a run."""

from quorate.orchestrator.storage.snapshots import is_snapshot, last_event
from tests.support.product import Event


def test_a_journal_without_an_end_is_not_that_of_a_snapshot():
    last = Event(event="resumed", at=1.0, wall=1.0, version=1, facts={"seconds": 1.0})
    assert is_snapshot([last, last_event(last, 1, "unfinished", {})])
    assert not is_snapshot([last])
    assert not is_snapshot([])
