"""What whole runs and `check` do about penalties and other settings that would have no effect."""

import pytest
import torch
from safetensors.torch import load_file

import quorate
from quorate import ConfigError
from quorate.orchestrator.experiment.plan import Plan
from quorate.orchestrator.experiment.unused_keys import owner_count_warnings
from tests.support.product import plan
from tests.support.site_federation import Federation
from tests.support.toys import experiment

SHAPES = {
    "name": "mine",
    "data": {"name": "shapes", "params": {"per_class": 4}, "partition": {"name": "iid", "params": {"clients": 2}}},
    "model": {"backbone": "tiny"},
    "rounds": {"versions": 1, "in_flight": 2, "quorum": 2, "floor": 2},
    "evaluate": {"alone": False},
}


@pytest.fixture(autouse=True)
def in_own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def fedprox(**params):
    return {"name": "fedprox", "params": {"mu": 0.1, "epochs": 5} | params}


def at_sites(sites, name, versions=2, **params):
    rounds = {"versions": versions, "keep_sums": True}
    return sites.run(name, method=fedprox(**params), evaluate={"alone": False}, rounds=rounds).report


def test_a_usual_mu_shortens_the_step_of_fedprox():
    def head(name, mu, versions):
        result = quorate.run(SHAPES, name=name, method=fedprox(mu=mu), rounds={"versions": versions}, verbose=False)
        assert not any("method.params" in text for text in result.details.warnings)
        return load_file(result.adapter_file)["weight"]

    start = head("start", 0, 0)
    assert torch.dist(head("held", 0.1, 1), start) < 0.9 * torch.dist(head("free", 0, 1), start)


@pytest.mark.parametrize("params", [{"mu": 30}, {"lr": 0.001}, {"adapter": "gate"}], ids=str)
def test_a_penalty_that_may_have_worked_keeps_its_unit_and_is_warned_of(params):
    planned = plan(experiment(method=fedprox(**params)))
    assert planned.penalty_unit is None
    assert [text.split(":")[0] for text in planned.warnings] == ["method.params.mu"]
    assert plan(experiment(method=fedprox(**params, penalty_unit="weights"))).warnings == []


def test_a_run_that_began_before_0_25_goes_on_in_its_unit(tmp_path, monkeypatch):
    sites = Federation(tmp_path)
    with monkeypatch.context() as before:
        before.setattr(Plan, "penalty_unit", None)
        at_sites(sites, "old", versions=1)
    continued, new = at_sites(sites, "old"), at_sites(sites, "new")
    assert continued.adapter_sha256 == at_sites(sites, "weights", penalty_unit="weights").adapter_sha256
    assert continued.adapter_sha256 != new.adapter_sha256


def test_a_run_at_sites_records_the_warnings_of_the_plan_and_of_the_worker(tmp_path):
    report = at_sites(Federation(tmp_path), "r", mu=30, eps=0.1)
    assert any(text.startswith("method.params.mu:") for text in report.warnings)
    assert any(text.startswith("method.params.eps has no effect") for text in report.warnings)


def test_check_names_the_lora_target_that_matches_nothing():
    adapter = {"name": "lora", "params": {"targets": ["conv1", "q_prj"]}}
    found = quorate.check(SHAPES | {"method": {"name": "fedavg", "params": {"adapter": adapter}}})
    (warning,) = (text for text in found.warnings if "targets" in text)
    assert "'q_prj' matches no matrix" in warning and "q_proj" in warning and not found.problems


@pytest.mark.parametrize(
    ("keys", "warned", "fine", "words"),
    [
        ({"selector": {"name": "oort"}}, 8, 9, "oort has no effect"),
        ({"selector": {"name": "adafl"}}, 100, 20, "every stage asks 8 of 100"),
        ({"selector": {"name": "adafl", "params": {"start": 1, "end": 1}}}, 8, 9, "adafl has no effect"),
        ({"method": {"name": "licfl", "params": {"cohorts": 9}}}, 8, 9, "cohorts is 9"),
        ({"method": {"name": "user_centric", "params": {"streams": 9}}}, 8, 9, "streams is 9"),
    ],
)
def test_the_number_of_owners_can_leave_a_setting_without_effect(keys, warned, fine, words):
    planned = plan(experiment(rounds={"in_flight": 8, "floor": 2}, **keys))
    (warning,) = owner_count_warnings(planned, warned)
    assert words in warning and not list(owner_count_warnings(planned, fine))


def test_a_selector_without_a_choice_is_warned_of():
    document = SHAPES | {"method": "fedavg", "selector": "oort"}
    assert any("oort has no effect" in text for text in quorate.check(document).warnings)
    assert any("oort has no effect" in text for text in quorate.run(document, verbose=False).details.warnings)


def test_a_selector_that_asks_fewer_than_the_floor_is_warned_of():
    planned = plan(experiment(rounds={"in_flight": 12, "quorum": 3, "floor": 3}, selector={"name": "adafl"}))
    (warning,) = owner_count_warnings(planned, 20)
    assert "2 of 20" in warning and "rounds.floor is 3" in warning
    assert not list(owner_count_warnings(planned, 30))
    assert not planned.selector.dump()["scores"]


def test_a_single_owner_is_not_told_to_ask_fewer():
    planned = plan(experiment(rounds={"in_flight": 8}, selector={"name": "oort"}))
    assert not list(owner_count_warnings(planned, 1))


def test_zero_shot_names_the_plugins_that_it_does_not_use():
    with pytest.raises(ConfigError, match="selector adafl has no effect, because method zero_shot sends no updates"):
        experiment(method={"name": "zero_shot"}, selector={"name": "adafl"})
