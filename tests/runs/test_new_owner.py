"""`model.zero_shot_for_visitors`: the model for new owners in runs and in exports."""

import runpy
import sys
from pathlib import Path

import numpy as np
import pytest
import torch
from torch import nn

import quorate
from quorate import ConfigError
from quorate.plugin import Method, Traits, Update
from quorate.schemas import zero_shot_share
from quorate.schemas.scores.visitors import MixCounts
from tests.support.mini_clip import mini
from tests.support.product import read, read_adapter
from tests.support.site_federation import TOY
from tests.support.small_runs import JOINT_ONLY
from tests.support.toys import paint

__all__ = ["mini"]

WIDE = "tests.runs.test_new_owner:Wide"
NARROW = {"name": "fedclip", "params": {"preset": "narrow"}}
ONE_ROUND = {"versions": 1, "in_flight": 2, "quorum": 2, "floor": 2}
SHARE = 0.75


class Head(nn.Module):
    def __init__(self, width, classes):
        super().__init__()
        self.inner_blocks = nn.Linear(width, classes, bias=False).requires_grad_(False)
        self.inner_blocks.weight.zero_()

    def forward(self, x):
        return self.inner_blocks(x)


class Wide(Method):
    """Centred class means of the whole feature, without a second model on the embedding."""

    traits = Traits(inner_blocks=True)

    def build(self, setting, group, generator):
        return Head(setting.dim + sum(setting.statistics), len(setting.classes))

    def train(self, client):
        x, y = client.train.x, client.train.y
        means = torch.stack([x[y == c].mean(dim=0) for c in range(len(client.setting.classes))])
        return Update({"inner_blocks.weight": 10 * (means - means.mean(dim=0))}, 1.0)


@pytest.fixture(scope="module", autouse=True)
def folder(tmp_path_factory):
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(tmp_path_factory.mktemp("new-owner"))
        paint(Path("images"), domains=("flat", "noisy", "striped"), per_class=10)
        yield


def files(owner):
    return sorted(Path("images", owner).glob("*/*.png"))


def share_right(result, owner):
    return np.mean(np.array(result.predict(files(owner))) == [file.parent.name for file in files(owner)])


@pytest.fixture(scope="module")
def unmixed_runs():
    """Runs without the mix, which the rules for the share do not touch."""
    return {}


@pytest.fixture
def briefly(mini, unmixed_runs, monkeypatch):
    monkeypatch.setattr(zero_shot_share, "LEAST_SKILL", -1)  # the weights are random
    monkeypatch.setattr(MixCounts, "bears", lambda *_: True)

    def one_round(method, share, *, inner_blocks=False):
        params = {"model": "mini", "weights": mini, "quick_gelu": False, "precision": "fp32"}  # as in an export
        backbone = {"name": "open_clip", "params": params}
        model = {"backbone": backbone, "inner_blocks": inner_blocks, "zero_shot_for_visitors": share}
        data = {"params": {"root": "images"}, "partition": "by_domain", "hold_out": ["striped"]}
        rounds = ONE_ROUND | ({"versions": 0} if method == "zero_shot" else {})
        values = {"data": data, "model": model, "method": method, "rounds": rounds, "evaluate": JOINT_ONLY}
        if share:
            return quorate.run(values, verbose=False)
        if str(values) not in unmixed_runs:
            unmixed_runs[str(values)] = quorate.run(values, verbose=False)
        return unmixed_runs[str(values)]

    return one_round


def logits(result):
    """For the held-out owner, centred, and without the temperature of a main model."""
    doubt = result.model._classifier.facts.doubt
    found = np.log(result.predict_proba(files("striped")).astype(float)) * (doubt.temperature if doubt else 1)
    return found - found.mean(axis=1, keepdims=True)


def for_visitors(result):
    return quorate.load(result.folder, variant="visitors", plugins=[WIDE])


@pytest.mark.parametrize(
    ("method", "inner_blocks"),
    [("fedclip", False), ("logistic", True), (NARROW, True), (WIDE, True)],
)
def test_visitors_and_held_out_owners_get_the_mix_and_the_others_the_same_model_as_before(
    briefly, method, inner_blocks
):
    plain, mixed = (briefly(method, share, inner_blocks=inner_blocks) for share in (0, SHARE))
    zero_shot, unmixed = logits(briefly("zero_shot", 0)), logits(for_visitors(plain) if inner_blocks else plain)
    assert np.abs(unmixed - zero_shot).max() > 0.05
    np.testing.assert_allclose(logits(for_visitors(mixed)), (1 - SHARE) * unmixed + SHARE * zero_shot, atol=2e-3)
    assert mixed.details.accuracy.held_out["striped"].final == pytest.approx(
        share_right(for_visitors(mixed), "striped")
    )
    assert mixed.details.accuracy.final == plain.details.accuracy.final
    np.testing.assert_array_equal(logits(mixed), logits(plain))


def test_a_held_out_owner_is_scored_with_the_mix(briefly):
    plain, mixed = (briefly("ridge", share).details.accuracy.held_out["striped"] for share in (0, 0.9999))
    assert plain.final != plain.zero_shot == mixed.final


def test_zero_shot_that_only_guesses_is_neither_in_the_model_nor_in_the_score(briefly, monkeypatch):
    monkeypatch.setattr(zero_shot_share, "LEAST_SKILL", 0.9)
    plain, asked = (briefly("ridge", share) for share in (0, 0.9999))
    assert asked.details.accuracy.held_out == plain.details.accuracy.held_out
    assert not read_adapter(asked.adapter_file).facts.zero_shot_for_visitors


@pytest.mark.parametrize("steps", [0, 1])
def test_a_lowered_share_is_in_the_model_and_in_the_held_out_score(briefly, monkeypatch, steps):
    monkeypatch.setattr(MixCounts, "bears", lambda _, step: step <= steps)
    result = briefly("ridge", 0.9)
    visitors = for_visitors(result)
    assert visitors.model._classifier.facts.zero_shot_share == 0.3 * steps
    assert result.details.accuracy.held_out["striped"].final == pytest.approx(share_right(visitors, "striped"))


def test_an_export_has_the_mix_for_visitors(briefly, monkeypatch):
    result, file = briefly("fedclip", SHARE), files("striped")[0]
    exported = result.export("mixed")
    monkeypatch.setattr(sys, "argv", ["load.py", str(file)])
    monkeypatch.setattr(sys, "path", list(sys.path))
    expected = for_visitors(result).predict_proba(file)
    assert np.abs(expected - result.predict_proba(file)).max() > 0.01
    np.testing.assert_allclose([runpy.run_path("mixed/visitors/load.py")["probabilities"]], expected, atol=2e-3)
    np.testing.assert_allclose(quorate.load("mixed/visitors").predict_proba(file), expected, atol=1e-6)
    assert "`visitors/`" in (exported / "README.md").read_text()


def test_a_method_with_variants_or_personal_models_refuses_the_key():
    values = {
        "data": {"params": {"root": "images"}},
        "model": {"backbone": {"name": TOY}, "zero_shot_for_visitors": 0.5},
    }
    assert read(values | {"method": "gda"}, None, {}).model.zero_shot_for_visitors == 0.5
    for method in ("licfl", "pfedmac"):
        with pytest.raises(ConfigError, match=f"zero_shot_for_visitors is 0.5, but method {method}"):
            read(values | {"method": method}, None, {})


def test_a_model_without_the_mix_has_no_trace_of_it(briefly):
    result = briefly("ridge", 0)
    assert "zero_shot_" not in read_adapter(result.adapter_file).facts.model_dump_json()
