"""`model.standardise` in whole runs: in a simulation with inner blocks, and at four sites."""

from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pytest
import torch
from starlette.testclient import TestClient

import quorate
from quorate import ConfigError
from quorate.cli import serve
from quorate.learning.adapters.gate import BOTTLENECK_RECIPE
from quorate.learning.inference import onnx_model
from quorate.learning.inference.adapter_file import by_group
from quorate.learning.method import ONCE
from quorate.learning.methods.fedavg import FedAvg
from quorate.learning.opening import Opening
from quorate.learning.standardised import LENGTH, MOMENTS, OF_EMBEDDING
from quorate.orchestrator.experiment.defaults import with_defaults
from quorate.plugin import Traits
from quorate.workers.governance import refusals
from tests.support import four_sites, stripes
from tests.support.four_sites import FOUR, four, images, joint
from tests.support.hospitals import BACKBONE, Trouble, assert_sites_survive_crashes
from tests.support.policies import site_data
from tests.support.product import Data, Policy, plan, read, read_adapter
from tests.support.site_federation import command
from tests.support.stripes import files, folder, run, share_right

__all__ = ["folder", "images"]

PUBLIC = {"public": {"name": "folder", "params": {"root": "images/striped"}}}
ROUNDS = {"in_flight": 2, "quorum": 2, "floor": 2}


def model(inner_blocks=True):
    return stripes.model(inner_blocks, "vit-for-gates")


def opened(method="fedavg", versions=5, **changes):
    settings = {"model": model() | {"standardise": True}, "evaluate": {"alone": False, "every": 0}}
    return run(**settings | {"method": method, "rounds": ROUNDS | {"versions": versions}} | changes)


def moments(result):
    """Of each variant."""
    models = by_group(read_adapter(result.adapter_file)).values()
    return [{name: t for name, t in own.items() if name.startswith((MOMENTS, ONCE))} for own in models]


@pytest.fixture(scope="module")
def head():
    return opened()


@pytest.mark.parametrize("has_blocks", [True, False])
def test_a_model_starts_as_zero_shot_and_learns_with_or_without_inner_blocks(head, has_blocks):
    result = head if has_blocks else opened(model=model(inner_blocks=False) | {"standardise": True})
    assert result.history[0]["accuracy"] == pytest.approx(result.zero_shot)
    assert result.accuracy > 0.9 and share_right(result, "flat") > 0.9
    assert read_adapter(result.adapter_file).facts.inner_blocks == has_blocks


def test_the_method_gets_features_whose_variances_add_up_to_one(monkeypatch):
    seen, train_many = [], FedAvg.train_many
    monkeypatch.setattr(FedAvg, "train_many", lambda self, clients: seen.extend(clients) or train_many(self, clients))
    opened(versions=2)
    assert [(client.base, set(client.incoming)) for client in seen] == [(0, {"weight", "bias"})] * 2
    x = torch.cat([client.train.x for client in seen])
    embedding, standardised = x[:, :16], x[:, 16:] / LENGTH
    torch.testing.assert_close(embedding.norm(dim=1), embedding[0].norm().expand(len(x)))
    assert standardised.mean(dim=0).abs().max() < 1e-3
    assert standardised.var(dim=0, correction=0).sum() == pytest.approx(1, abs=0.1)


FAMILY = ("feddf", "fedins", "fedlalr", "fedmd", "licfl", "perada", "pfedmac", "tripleplay", "user_centric", "zoopfl")
MORE_STEPS = {"tripleplay": {"epochs": 15}, "zoopfl": {"pretrain_versions": 0, "epochs": 5, "map_epochs": 10}}
"""An epoch is one step here."""


@pytest.mark.parametrize("method", ["centralised", *FAMILY])
def test_each_model_of_a_method_stores_the_moments_and_learns(head, method):
    changes = PUBLIC if method in ("feddf", "fedmd", "perada") else {}
    changes = {"rounds": {"versions": 5}} if method == "centralised" else changes
    result = opened({"name": method, "params": MORE_STEPS.get(method, {})}, **changes)
    for found in moments(result):
        torch.testing.assert_close(found, moments(head)[0], atol=1e-5, rtol=0)
    has_one_model = method in ("centralised", "fedins", "fedlalr", "feddf", "tripleplay")
    assert share_right(quorate.load(result.folder, owner=None if has_one_model else "flat-0"), "flat") > 0.6


def test_the_export_and_onnx_predict_the_same(head):
    exported = quorate.load(head.export("standardised"))  # it checks that load.py answers as the model does
    np.testing.assert_allclose(exported.predict_proba(files("noisy")), head.predict_proba(files("noisy")), atol=1e-5)
    assert onnx_model.write(head._classifier, Path("head.onnx")) <= onnx_model.TOLERANCE
    assert "visitors" not in Path("standardised/README.md").read_text(encoding="utf-8")


def test_the_server_predicts_the_same(head, monkeypatch):
    answers, file = [], files("noisy")[0]

    def ask(app):
        with TestClient(app, base_url="http://localhost") as client:
            answers.append(client.post("/predict", content=file.read_bytes(), headers={"content-type": "image/png"}))

    monkeypatch.setattr(serve, "make_server", lambda app: SimpleNamespace(run=lambda sockets: ask(app)))
    assert command("serve", str(head.folder), "--port", "0").exit_code == 0
    assert answers[0].json()["top"][0]["probability"] == pytest.approx(head.predict_proba([file]).max(), abs=1e-5)


@pytest.mark.parametrize("written", [{}, {"lr": 3e-3}, {"lr": 3e-3, "auto_steps": True}, {"epochs": 1}])
def test_the_gate_keeps_what_is_written_and_check_shows_what_is_in_force(written):
    """These are the defaults of other adapters."""
    made = plan(at_sites(method={"name": "fedavg", "params": {"adapter": "gate", **written}}))
    of = SimpleNamespace(experiment=made.experiment, is_standardised=True, has_aimed_gates=False)
    recipe = made.method.unwrapped.recipe_for(of)
    usual = 1 if written == {"lr": 3e-3} else BOTTLENECK_RECIPE["epochs"]  # a written lr turns auto_steps off
    assert (recipe.lr, recipe.epochs) == (written.get("lr", BOTTLENECK_RECIPE["lr"]), written.get("epochs", usual))
    shown = with_defaults(made)["method"]["params"]
    assert (shown["lr"], shown["epochs"], shown["optimiser"]) == (recipe.lr, recipe.epochs, recipe.optimiser)
    assert recipe.optimiser == ("adamw" if "lr" in written else "sgd")


@pytest.mark.parametrize(
    ("name", "written", "added"),
    [
        ("feddf", {"steps": 50}, {"teach_lr"}),
        ("feddf", {"distilled": 0}, set()),
        ("perada", {"adapter": {"name": "linear"}}, set()),
        ("fedmd", {"digest_epochs": 0}, set()),
        ("fedmd", {"digest_epochs": 5}, {"digest_lr"}),
    ],
)
def test_distillation_takes_short_steps_unless_they_are_written_or_unused(name, written, added):
    public = None if "distilled" in written else {"name": "folder", "params": {"root": "public"}}
    params = plan(at_sites(method={"name": name, "params": written}, public=public)).experiment.method.params
    assert params.keys() - written.keys() == added and params.items() >= written.items()


def test_start_from_keeps_the_moments_of_other_owners(head):
    data = {"params": {"root": "images"}, "partition": "by_domain", "hold_out": ["flat"]}
    again = opened(versions=2, model={"backbone": model()["backbone"]}, data=data, start_from=str(head.folder))
    torch.testing.assert_close(moments(again), moments(head), atol=0, rtol=0)
    assert again.history[0]["accuracy"] > 0.9


def test_start_from_keeps_the_adapter_that_the_defaults_would_replace(head):
    values = {"data": {"params": {"root": "images"}}, "method": "perada", **PUBLIC}
    values |= {"model": {"backbone": model()["backbone"]}}
    new, continued = (read(values | more, "r", {}).method.params for more in ({}, {"start_from": str(head.folder)}))
    assert new["adapter"] == "gate" and "adapter" not in continued


@pytest.mark.parametrize("change", [{"method": "logistic"}, {"model": model(inner_blocks=False)}, {"codec": "int8"}])
def test_start_from_refuses_other_features(head, change):
    with pytest.raises(ConfigError, match=r"start_from: .*standardised features"):
        opened(start_from=str(head.folder), **change)


class Mine(four_sites.Halfway):
    traits = Traits(standardised=True)


MINE = f"{__name__}:Mine"


def at_sites(**changes):
    settings = {"model": {"backbone": BACKBONE, "standardise": True}, "method": MINE}
    return joint(**settings | {"rounds": {"versions": 4, "min_updates": 2}} | changes)


def federation(root, images, **more):
    made = four(root, images, **more)
    made.plugins = (MINE,)
    return made


@pytest.fixture
def senders(monkeypatch):
    """The owner and the base version of each update that holds moments."""
    found, train = [], Opening.train

    def watched(self, client):
        update = train(self, client)
        found.extend([(client.name, client.base)] if ONCE + OF_EMBEDDING in update.tensors else [])
        return update

    monkeypatch.setattr(Opening, "train", watched)
    return found


def test_a_method_from_outside_needs_one_trait_and_masks_sum_the_moments_once(images, tmp_path, senders):
    seconds = dict.fromkeys(FOUR, 1.0) | {"west": 6.0}
    plain, masked = (
        federation(tmp_path / str(masks), images, seconds=seconds).run(at_sites(secure_aggregation=masks))
        for masks in (False, True)
    )
    assert sorted(senders) == sorted((site, 0) for site in FOUR * 2)
    sums = [(e.version, e.facts["counted"]) for e in masked.events if e.event == "closed" and e.facts.get("constants")]
    assert sums == [(1, 4)]
    assert plain.report.status == masked.report.status == "finished"


def test_a_late_site_trains_with_the_moments_of_the_others(images, tmp_path, senders):
    late = {"troubles": [Trouble("west", "describe", seconds=100)], "seconds": dict.fromkeys(FOUR[:3], 20.0)}
    outcome = federation(tmp_path, images, **late).run(at_sites(rounds={"versions": 6, "min_updates": 2}))
    assert {name for name, _ in senders} == set(FOUR) - {"west"}
    assert outcome.report.ledger["west"].accepted


def test_start_from_does_not_waive_the_policy():
    site = site_data(data=Data(), policy=Policy(protection="none", inner_blocks=False))
    experiment = at_sites().model_copy(update={"start_from": "first@0"})
    (refusal,) = refusals.of_task(site, SimpleNamespace(kind="train"), experiment)
    assert "opening round" in refusal.message


def test_a_site_whose_policy_forbids_it_sends_no_moments(images, tmp_path, senders):
    policy = {"west": {"policy": {"inner_blocks": False}}}
    outcome = federation(tmp_path, images, settings=policy).run(at_sites())
    assert {name for name, _ in senders} == set(FOUR) - {"west"}
    (refusal,) = (event.facts for event in outcome.events if event.event == "refused")
    assert "model.standardise: false" in str(refusal)


def test_a_masked_run_survives_crashes(images, tmp_path, sweep):
    experiment = at_sites(secure_aggregation=True, rounds={"versions": 2, "min_updates": 1})
    assert_sites_survive_crashes(lambda root: federation(root, images), experiment, tmp_path, sweep)
