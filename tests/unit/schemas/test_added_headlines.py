"""A stored report without a headline gets it from the journal of its run."""

from quorate.schemas.migrations.headlines import with_headline
from quorate.schemas.report import Best
from tests.support.product import Event, Report


def test_the_last_and_the_best_version_each_get_their_own_headline():
    facts = [("described", 0, None, {"clients": {"north": {}}, "held_out": []})]
    facts += [("evaluated", v, "north", {"examples": 100, "accuracy": score}) for v, score in [(1, 0.75), (2, 0.5)]]
    journal = [Event(event=kind, at=0, wall=0, version=v, client=who, facts=own) for kind, v, who, own in facts]
    report = with_headline(Report.model_construct(version=2, best=Best(version=1, validation=0.8)), lambda: journal)
    assert report.headline.value == 0.5
    assert report.best.headline and report.best.headline.value == 0.75
