"""A noisy step of FedCLIP that is too long stays out of the model."""

from dataclasses import replace

import pytest

from quorate.learning.noisy_opening import NoisyOpening
from tests.support.hospitals import BACKBONE, JOINT_ONLY, SITES, Federation
from tests.support.product import read
from tests.support.toys import paint


@pytest.mark.parametrize("has_masks", [False, True])
def test_only_the_broken_step_stays_out_of_the_model_also_after_a_crash(tmp_path, monkeypatch, has_masks):
    def broken(self, client):
        update = train(self, client)
        factor = -1000 if (client.name, client.base) == ("north", 3) else 1
        return replace(update, tensors={name: factor * t for name, t in update.tensors.items()})

    train = NoisyOpening.train
    monkeypatch.setattr(NoisyOpening, "train", broken)
    document = {"sites": SITES, "model": BACKBONE, "method": "fedclip", "privacy": {"epsilon": 8, "unit": "image"}}
    document |= {"secure_aggregation": has_masks, "rounds": {"versions": 6}, "evaluate": JOINT_ONLY}
    experiment = read(document, "r", {})
    federation = Federation(tmp_path / "run", paint(tmp_path / "images", domains=SITES, per_class=60))
    federation.stop_at(experiment, 3)
    outcome = federation.run(experiment)
    rejected = {(e.client, e.facts["reason"]) for e in outcome.events if e.event == "rejected"}
    skipped = [said[:9] for said in outcome.report.warnings if "is longer than" in said]
    assert (rejected, skipped) == ((set(), ["version 4"]) if has_masks else ({("north", "implausible")}, []))
    assert (outcome.report.status, outcome.report.version) == ("finished", 6)
    assert outcome.report.headline.value > 0.7
