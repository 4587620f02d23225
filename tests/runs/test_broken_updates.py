"""A private update that is too long stays out of the model."""

import contextlib

import pytest

from quorate.protection.kinds.noise import NoisySums
from tests.support.crashes import NEVER, places
from tests.support.embedded import Fuse, Killed
from tests.support.hospitals import BACKBONE, SITES, Federation
from tests.support.product import read
from tests.support.toys import paint


@pytest.mark.parametrize("has_masks", [False, True])
def test_a_broken_update_stays_out_of_the_model_also_after_a_crash(tmp_path, monkeypatch, sweep, has_masks):
    def broken(self, job, outgoing, noised):
        factor = -1000 if (outgoing.owner, job.task.base) == ("north", 3) else 1
        return answer(self, job, outgoing, lambda sums: noised({name: factor * t for name, t in sums.items()}))

    def check(outcome):
        assert (outcome.report.status, outcome.report.version) == ("finished", 6)
        assert outcome.report.headline.value > 0.7
        if has_masks:
            assert [said[:9] for said in outcome.report.warnings if "longer than its count" in said] == ["version 4"]
        else:
            assert {(e.client, e.facts["reason"]) for e in outcome.events if e.event == "rejected"} == {
                ("north", "implausible")
            }

    answer = NoisySums.answer
    monkeypatch.setattr(NoisySums, "answer", broken)
    images = paint(tmp_path / "images", domains=SITES, per_class=60)
    document = {"sites": SITES, "model": BACKBONE, "method": "logistic", "privacy": {"epsilon": 8, "unit": "image"}}
    made = read(document | {"secure_aggregation": has_masks, "rounds": {"versions": 6}}, "r", {})
    fuse = Fuse(NEVER)
    check(Federation(tmp_path / "whole", images).run(made, fuse=fuse))  # which also audits the run
    for place, after in sweep(places(NEVER - fuse.left, 24)):
        federation = Federation(tmp_path / str(place), images)
        with contextlib.suppress(Killed):
            federation.run(made, fuse=Fuse(place, after))
        check(federation.run(made))
