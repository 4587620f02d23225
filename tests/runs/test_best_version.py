"""The best version by validation is kept beside the last one, and a run can stop early."""

import json

import pytest
import torch
from click.testing import CliRunner
from torch import nn

import quorate
from quorate import ConfigError
from quorate.orchestrator.engine.core import validation
from quorate.plugin import Cosine, Method, Update
from quorate.schemas.run_records import Candidate, Validation
from tests.support.crashes import counted_run, facts, places, resumed
from tests.support.embedded import run
from tests.support.product import plan, run_folder
from tests.support.product import quorate as cli
from tests.support.small_runs import SLOW, SYNC, small
from tests.support.toys import paint

PEAK = "tests.runs.test_best_version:Peak"
PLUGINS = (PEAK, "tests.support.toys:ToyBackbone")


class Counter(nn.Module):
    def __init__(self, setting):
        super().__init__()
        self.count, self.readout = nn.Parameter(torch.zeros(1)), Cosine(setting.texts, setting.scale)

    def forward(self, x):
        return self.readout(x) * (0.5 - (self.count - 2).abs())


class Peak(Method):
    """Its model counts the versions. Version 2 is zero-shot, and all others choose the least likely class."""

    def build(self, setting, group, generator):
        return Counter(setting)

    def train(self, client):
        return Update({"count": torch.ones(1)}, 1.0)


@pytest.fixture(scope="module")
def images(tmp_path_factory):
    return paint(tmp_path_factory.mktemp("images"))


def peaked(images, versions=9, patience=None, **more):
    rounds, evaluate = {**SYNC, "versions": versions, "min_updates": 0}, {"every": 1, "patience": patience}
    return small(images, method={"name": PEAK}, rounds=rounds, evaluate=evaluate, **more)


def test_versions_are_judged_in_their_order_and_the_earlier_one_wins_a_tie():
    state = Validation()
    for version in (0, 5, 10, 15, 15):
        state = validation.begin(state, Candidate(version=version, models={}))
    for version, accuracy in ((0, 0.1), (15, 0.5), (5, 0.2)):
        state = validation.add(state, version, "", accuracy)
    state = validation.judge(state, awaited={5})
    assert (state.best.version, state.since_best, len(state.pending)) == (0, 0, 3)
    state = validation.judge(validation.add(state, 5, "", 0.8), awaited=())  # nobody has evaluated version 10
    assert (state.best.version, state.best.value(state.best), state.since_best, state.pending) == (5, 0.5, 1, ())


def test_a_silent_site_does_not_make_a_version_the_best():
    answers = [{"easy": 0.8, "hard": 0.2}, {"easy": 0.7}, {"easy": 0.85}, {"easy": 0.9, "hard": 0.3}]
    state, bests = Validation(), []
    for version, sites in enumerate(answers):
        candidate = Candidate(version=version, models={}, sites={site: (1, a) for site, a in sites.items()})
        state = validation.judge(validation.begin(state, candidate), awaited=())
        bests.append(state.best.version)
    assert bests == [0, 0, 2, 3]


@pytest.mark.parametrize("versions", [(2,), (1, 4), (2, 4), (3, 5)], ids=str)
def test_the_best_version_is_kept_also_if_the_run_gets_more_versions(images, tmp_path, versions):
    outcome = [run(peaked(images, count), tmp_path) for count in versions][-1]
    assert (outcome.report.version, outcome.report.best.version, outcome.report.reason) == (versions[-1], 2, "")
    assert outcome.best.tensors["all"]["count"] == 2


def test_a_run_stops_early_at_the_same_version_wherever_it_is_killed(images, tmp_path, sweep):
    made = peaked(images, patience=2, simulate=SLOW)
    undisturbed, count = counted_run(made, tmp_path / "undisturbed")
    assert (undisturbed.report.status, undisturbed.report.version) == ("finished", 4)
    assert undisturbed.report.reason == "the validation accuracy has not improved since version 2"
    for place, after in sweep((*places(count - 16, 5), *((count - back, True) for back in range(6, 16)))):
        assert facts(resumed(made, tmp_path / str(place), place, after)) == facts(undisturbed), place


def test_a_run_stops_early_only_when_the_update_of_a_slow_owner_is_in_its_model(images, tmp_path):
    (tmp_path / "trace.json").write_text('{"flat-0": 6.5}')
    simulate = {"latency": {"name": "trace", "params": {"file": tmp_path / "trace.json"}}}
    rounds = {"versions": 12, "quorum": 3, "floor": 2, "grace_s": 0, "min_updates": 1}
    evaluate = {"every": 1, "patience": 2}
    outcome = run(small(images, method={"name": PEAK}, rounds=rounds, evaluate=evaluate, simulate=simulate), tmp_path)
    assert outcome.report.version == 7
    assert "flat-0" in {update.client for update in outcome.commit.counted}


def test_python_and_the_commands_use_the_best_version(images, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))
    result, blue = quorate.run(peaked(images, 4), verbose=False), images / "flat" / "blue" / "000.png"
    assert result.best.predict(blue) == ["blue"] != quorate.load("toy@4", plugins=PLUGINS).predict(blue)
    assert result.best.accuracy == result.details.best.mean == result.zero_shot > result.accuracy
    assert result.history[2]["validation"] == pytest.approx(result.details.best.validation)
    assert quorate.run(peaked(images, 0), start_from=result.best, verbose=False).accuracy == result.zero_shot
    with pytest.raises(ConfigError, match="a comparison is of last versions"):
        quorate.compare([result.best])
    words = ["predict", "toy", str(blue), "--best", "--json", *(f"--plugin={name}" for name in PLUGINS)]
    assert json.loads(CliRunner().invoke(cli, words).stdout)["version"] == 2
    assert "best by validation: version 2" in CliRunner().invoke(cli, ["report", "toy", "-v"]).stdout


def test_the_best_version_is_exported(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))
    data = {"name": "shapes", "params": {"per_class": 5}, "partition": {"name": "by_domain"}}
    asked = {"data": data, "model": "tiny", "method": PEAK, "rounds": SYNC, "evaluate": {"every": 1}}
    result = quorate.run(asked, verbose=False)
    folder = result.best.export("best")
    assert run_folder.read_run_adapter(folder).tensors["count"] == 2
    card = " ".join((folder / "README.md").read_text().replace("\\", "").split())
    assert "version 2" in card and str(result.best.headline) in card and str(result.headline) not in card


def test_validation_chooses_nothing_under_differential_privacy(images, tmp_path):
    with pytest.raises(ConfigError, match="privacy does not cover evaluations"):
        plan(peaked(images, patience=1, privacy={"epsilon": 8, "unit": "client"}))
    made = peaked(images, 1, privacy={"epsilon": 8, "unit": "client"})
    with pytest.raises(ConfigError, match="has no best version"):
        run_folder.best_in(run_folder.save(run(made, tmp_path), made, tmp_path))
