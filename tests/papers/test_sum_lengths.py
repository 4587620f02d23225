"""A sum that is longer than its noisy count and its noise explain does not reach the model. Honest ones all do."""

import contextlib
from dataclasses import replace

import pytest
import torch

from quorate.api.functions import read
from quorate.compute.tensors import generator
from quorate.learning.method import NOISE, Examples
from quorate.learning.methods.clipped_logistic import ClippedLogistic
from quorate.learning.privacy.private_head import GRADIENT
from quorate.learning.privacy.sum_lengths import excess
from quorate.schemas.messages import ALL
from quorate.workers.privacy.protected_update import Protect
from tests.support.crashes import NEVER, places
from tests.support.embedded import Fuse, Killed
from tests.support.hospitals import BACKBONE, SITES, Federation
from tests.support.toys import client, examples, experiment, paint, setting

OF = setting(experiment(method={"name": "logistic"}, privacy={"epsilon": 8, "unit": "image"}, rounds={"versions": 8}))
METHOD = ClippedLogistic(ClippedLogistic.Params())
DEVIATION = 2.684
"""Of the noise at epsilon 8 in 20 rounds."""


def exact_sums(train, groups=None):
    """Those of all rounds."""
    state = METHOD.init(OF)
    for _ in range(8):
        sums = METHOD.train(replace(client(OF, "a", state.tensors[ALL], train=train), groups=groups)).tensors
        state = METHOD.merge(state, {ALL: sums | {NOISE: torch.tensor(DEVIATION)}}, 1)
        yield sums


def noisy(sums, draw, deviation=DEVIATION):
    return {name: (t + deviation * torch.randn(t.shape, generator=draw)).float() for name, t in sums.items()}


@pytest.mark.parametrize("images", [1, 40, 4000])
@pytest.mark.parametrize("deviation", [0, DEVIATION, 100])
def test_honest_sums_pass_even_if_all_units_point_the_same_way(images, deviation):
    one, draw = examples(OF, 3, 0), generator(0)
    same = Examples(one.x[:1].repeat(images, 1), (one.y[:1].repeat(images) + 1) % 3)  # so the other classes are rare
    for sums in (*exact_sums(same), *exact_sums(same, groups=torch.arange(images) // 4)):
        for _ in range(10):
            assert not excess(noisy(sums, draw, deviation) | {NOISE: torch.tensor(deviation)})


@pytest.mark.parametrize("factor", [-1000, -10, -1, 10, 1000])
def test_a_multiple_of_an_update_is_found_in_every_round(factor):
    draw = generator(0)
    for sums in exact_sums(examples(OF, 400, 0)):
        broken = {name: factor * t for name, t in noisy(sums, draw).items()}
        assert excess(broken | {NOISE: torch.tensor(DEVIATION)})


def test_a_long_gradient_with_an_honest_count_is_found():
    *_, sums = exact_sums(examples(OF, 400, 0))
    sent = noisy(sums, generator(0)) | {NOISE: torch.tensor(DEVIATION)}
    assert excess(sent | {GRADIENT: 2 * 400 * sent[GRADIENT] / sent[GRADIENT].norm()})


@pytest.mark.slow
@pytest.mark.parametrize("has_masks", [False, True])
def test_a_broken_update_stays_out_of_the_model_also_after_a_crash(tmp_path, monkeypatch, sweep, has_masks):
    def broken(self, sums):
        is_broken = (self.client, self.task.base) == ("north", 3)
        return noised(self, {name: -1000 * t for name, t in sums.items()} if is_broken else sums)

    def check(outcome):
        assert (outcome.report.status, outcome.report.version) == ("finished", 6)
        assert outcome.report.headline.value > 0.7
        if has_masks:
            assert [said[:9] for said in outcome.report.warnings if "longer than its count" in said] == ["version 4"]
        else:
            assert {(e.client, e.facts["reason"]) for e in outcome.events if e.event == "rejected"} == {
                ("north", "implausible")
            }

    noised = Protect._noised
    monkeypatch.setattr(Protect, "_noised", broken)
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
