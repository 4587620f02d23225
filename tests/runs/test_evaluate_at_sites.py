"""A coordinator asks sites for an evaluation without training. The sites are workers in this process."""

import json
import shutil
from math import inf
from pathlib import Path

import pytest
from pydantic import ValidationError

import quorate
from quorate import PluginError, RunFailed
from quorate.cli import _evaluate_at_sites
from quorate.infra.formats.safetensors_header import read_metadata
from quorate.orchestrator.launching import launcher
from quorate.orchestrator.service.spool import Service
from quorate.schemas.errors import ModelNotChosen
from quorate.use.scoring.at_sites import experiment_for, scores_of
from tests.support import hospitals
from tests.support.mini_clip import mini
from tests.support.patients import write_csv
from tests.support.product import Approvals, Experiment, FileBlobs, Runtime, Spool, Wanted, run_folder
from tests.support.site_federation import TOY, Federation, command, ledger_of
from tests.support.toys import experiment, paint

__all__ = ["mini"]

ROUNDS = {"versions": 1, "in_flight": 1, "quorum": 1, "floor": 1}


@pytest.fixture(scope="module")
def trained(tmp_path_factory):
    """The folder of a run in which the sites took no part."""
    folder = tmp_path_factory.mktemp("coordinator")
    root = paint(folder / "images", domains=("flat",))
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(folder)
        asked = {"data": {"params": {"root": root}}, "model": TOY, "method": "logistic", "rounds": ROUNDS}
        return quorate.run(asked, name="model", verbose=False).folder


@pytest.fixture
def connect(tmp_path, monkeypatch):
    """Makes the sites, and lets commands reach them."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(launcher, "_check_locally", lambda *_: None)

    def with_sites(**keys_of_north):
        sites = Federation(tmp_path, **keys_of_north)
        stores = {"blobs": FileBlobs(tmp_path / "blobs"), "state": sites.state, "stream": sites.stream}
        runtime = Runtime(**stores, bus=sites, key_holder=f"file:{tmp_path}/key-holder")
        monkeypatch.setattr(launcher, "_connect", lambda *_, **__: runtime)
        return sites

    return with_sites


def ask(model, *words, code=0):
    done = command("evaluate", str(model), "--at", "north", "--at", "south", "--plugin", TOY, *words)
    assert done.exit_code == code, done.output or done.exception
    return json.loads(done.stdout) if "--json" in words else " ".join(done.stdout.split())


def test_sites_score_the_shared_model_of_a_standardised_run_as_they_would_themselves(connect):
    connect()
    asked = {"data": {"params": {"root": paint(Path("images").absolute(), domains=("striped",))}}, "method": "pfedmac"}
    asked |= {"model": {"backbone": TOY, "standardise": True}, "rounds": ROUNDS | {"versions": 3}}
    model = quorate.run(asked, name="model", verbose=False).folder
    found = ask(model, "--json", "--variant", "all")
    for site in ("north", "south"):
        own = quorate.evaluate(quorate.load(model, variant="all", plugins=[TOY]), f"{site}/site.yaml").scores
        assert found["owners"][site]["accuracy"] == pytest.approx(own.accuracy.model_dump())
    assert not any("personal" in warning for warning in found["warnings"])
    assert quorate.load(found["run"], plugins=[TOY]).details.scored_with == "joint"


def test_sites_score_all_their_images_as_they_would_themselves_and_send_no_update(trained, connect, tmp_path):
    connect()
    for number in range(4):
        Path(f"north/images/flat/blue/00{number}.png").rename(f"north/images/flat/green/blue-{number}.png")
    found, model = ask(trained, "--json"), quorate.load(trained, plugins=[TOY])
    for site in ("north", "south"):
        own = quorate.evaluate(model, f"{site}/site.yaml").scores
        assert found["owners"][site] == {"images": 30, "accuracy": pytest.approx(own.accuracy.model_dump())}
        ledger = ledger_of(tmp_path / site)
        assert {line.kind for line in ledger} <= {"describe", "init", "evaluate"}
        assert "update" not in {line.what for line in ledger} and ledger[-1].run == found["run"] == "model-evaluation"
        assert ledger[-1].content["results"][0]["metrics"]["accuracy"] == pytest.approx(own.accuracy.value)
    assert (found["total"]["images"], found["total"]["accuracy"]["value"]) == (60, pytest.approx(56 / 60))
    for site in ("north", "south"):
        shutil.copytree(f"{site}/images", "pooled", dirs_exist_ok=True)
    together = quorate.evaluate(model, "pooled", layout="{owner}/{class}/*")  # both sites have the same pictures
    for sent, pooled in zip(found["classes"], together.scores.classes, strict=True):
        for name in ("sensitivity", "specificity", "precision", "auc"):
            assert sent[name]["value"] == pytest.approx(getattr(pooled, name).value, abs=0.02 * (name == "auc") + 1e-9)
    assert "all owners 60" in ask(trained)


def test_a_site_leaves_out_the_images_that_the_model_has_learned_from(connect, tmp_path):
    with_test_images = {"method": {"name": "logistic"}, "use_all_labels": False}
    outcome = connect().run("joint", **with_test_images)
    folder = run_folder.save(outcome, experiment(sites=("north", "south"), **with_test_images))
    new = paint(tmp_path / "new", domains=("a", "b"), per_class=3) / "b"
    shutil.copytree(new, "north/images/later")
    for _ in range(2):  # an evaluation does not change what the next one scores
        found = ask(folder, "--json")
        assert {owner: own["images"] for owner, own in found["owners"].items()} == {"north": 6 + 9, "south": 6}
    assert found["left_out"] == 2 * 24 and not any("leaves out" in warning for warning in found["warnings"])
    at_site = quorate.evaluate(quorate.load(folder, plugins=[TOY]), "north/site.yaml")
    assert len(at_site.seen.images) == 24 and at_site.unseen.images == 15
    for path in set(Path("north/images").absolute().rglob("*.png")) - set(map(Path, at_site.seen.images)):
        path.unlink()
    shutil.rmtree("north/images/later")
    said = str(command("evaluate", str(folder), "--at", "north", "--plugin", TOY).exception)
    assert "add labelled images of new patients" in said and "resumed" not in said


@pytest.mark.parametrize(
    ("policy", "reason"),
    [
        ({"methods": ["fedavg"]}, "does not allow method 'logistic'"),
        ({"min_count": 31}, "no count below 31"),
        ({"epsilon": 8}, "requires differential privacy"),
        ({"masks": True}, "sends only masked updates"),
    ],
)
def test_a_policy_refuses_and_the_other_site_is_scored(trained, connect, tmp_path, policy, reason):
    connect(policy=policy)
    printed = ask(trained, code=1)
    assert reason in printed and "south 30" in printed and "No scores came from north." in printed
    assert "in the experiment" not in printed, "the user has written none"
    assert {line.what for line in ledger_of(tmp_path / "north")} == {"refusal"}


def test_a_site_that_demands_masks_takes_part_if_the_run_has_them(trained, connect):
    connect(policy={"masks": True})
    found = ask(trained, "--json", "--set", "secure_aggregation=true", "--set", "rounds.floor=2")
    assert found["total"]["images"] == 60
    assert ": north took part in it" in command("runs", "--owner", "north").stdout  # it only sent scores


def test_scores_per_class_stay_at_a_site_that_withholds_them(trained, connect):
    connect(policy={"per_class": False})
    found = ask(trained, "--json")
    assert found["total"]["images"] == 60 and sum(c["images"] for c in found["classes"]) == 30


def test_an_evaluation_waits_for_approval(trained, connect, tmp_path):
    connect(policy={"approve": True})
    assert ask(trained, "--json", code=1)["without_scores"] == ["north"]
    approvals = Approvals(tmp_path / "north" / "private")
    ((sha256, request),) = approvals.requests().items()
    assert request.experiment.evaluate.all_images
    approvals.approve(sha256)
    assert ask(trained, "--json")["owners"]["north"]["images"] == 30


def test_a_site_with_a_class_that_the_model_lacks_is_named(trained, connect):
    connect()
    Path("north/images/flat/amber").rename("north/images/flat/pink")
    assert "no class 'pink'" in ask(trained, code=1)
    Path("south/images/noisy/amber").rename("south/images/noisy/pink")
    assert isinstance(command("evaluate", str(trained), "--at", "south", "--plugin", TOY).exception, RunFailed)


def test_the_service_of_the_coordinator_runs_the_evaluation_if_there_is_one(trained, connect, monkeypatch):
    def be_the_service(follower):
        launcher.launch(Experiment.model_validate(follower.job.submission().experiment), name=follower.job.name)

    connect()
    monkeypatch.setattr(_evaluate_at_sites, "_follow", be_the_service)
    with Spool().as_service(Service(bus="redis", max_runs=1)):
        assert ask(trained, "--json")["total"]["images"] == 60
    assert Spool().job("model-evaluation").exists()


def test_sites_score_the_model_for_visitors_with_its_share_of_zero_shot(mini, connect, monkeypatch):
    connect()
    monkeypatch.setattr("quorate.schemas.zero_shot_share.LEAST_SKILL", -1)  # the weights are random
    monkeypatch.setattr("quorate.schemas.scores.visitors.MixCounts.bears", lambda *_: True)
    backbone = {"name": "open_clip", "params": {"model": "mini", "weights": mini, "quick_gelu": False}}
    data, model = {"params": {"root": "north/images"}}, {"backbone": backbone, "zero_shot_for_visitors": 0.999}
    quorate.run({"data": data, "model": model, "method": "ridge", "rounds": ROUNDS}, name="mixed", verbose=False)
    found = []
    for group in (None, "visitors"):
        found.append(quorate.evaluate(quorate.load("mixed", group=group), "south/site.yaml").accuracy)
        sent = ask("mixed", "--json", *(("--variant", group) if group else ()))
        assert sent["owners"]["south"]["accuracy"]["value"] == pytest.approx(found[-1])
    assert found[0] != found[1]


def test_sites_score_the_model_with_inner_blocks_or_that_for_visitors(mini, connect):
    connect()
    backbone = {"name": "open_clip", "params": {"model": "mini", "weights": mini, "quick_gelu": False}}
    data, model = {"params": {"root": "north/images"}}, {"backbone": backbone, "inner_blocks": True}
    quorate.run({"data": data, "model": model, "method": "logistic", "rounds": ROUNDS}, name="inner", verbose=False)
    found = {}
    for group in (None, "visitors"):
        own = quorate.evaluate(quorate.load("inner", group=group), "south/site.yaml")
        sent = ask("inner", "--json", *(("--variant", group) if group else ()))
        assert sent["owners"]["south"]["accuracy"]["value"] == pytest.approx(own.accuracy)
        found[own.model] = "inner_blocks" in read_metadata(Path("runs", sent["run"], "adapter.safetensors"))
    assert found == {"inner@1": True, "inner@1 (visitors)": False}


@pytest.mark.parametrize(("method", "shared"), [("pfedmac", "all"), ("licfl", "visitors")])
def test_evaluate_at_adapt_and_label_take_a_model_that_was_not_scored_only_if_it_is_named(method, shared, connect):
    connect()
    data = {"params": {"root": "north/images"}, "partition": {"name": "iid", "params": {"clients": 4}}}
    chosen = {"name": method, "params": {"cohorts": 2} if method == "licfl" else {"outer_steps": 2}}
    asked = {"data": data, "model": "tiny", "method": chosen, "rounds": {"versions": 4}, "evaluate": {"alone": False}}
    quorate.run(asked, name="own", verbose=False)
    for line in ("evaluate own --at south", "adapt own south/images --to new", "label south --model own --next b.csv"):
        error = command(*line.split()).exception
        assert isinstance(error, ModelNotChosen) and f"--variant {shared}" in error.hint, line
    assert not Path("new").exists() and not Path("b.csv").exists()
    assert ask("own", "--json", "--variant", shared)["owners"].keys() == {"north", "south"}


def test_an_adapter_does_not_import_a_plugin_by_itself(trained):
    assert isinstance(command("evaluate", str(trained), "--at", "north").exception, PluginError)


def test_an_approved_evaluation_cannot_become_a_training():
    """The hash that an owner approves leaves out the rounds."""
    with pytest.raises(ValidationError, match=r"rounds\.versions: 0"):
        experiment(start_from="model", evaluate={"all_images": True, "alone": False}, rounds=ROUNDS)


def test_the_result_says_what_a_review_at_a_site_has_changed(trained, connect, tmp_path):
    images = paint(tmp_path / "north" / "images", domains=("flat",)) / "flat"
    write_csv("north/fixed.csv", "path,label", [(images / "blue/000.png", "green"), (images / "amber/000.png", "")])
    connect(data={"params": {"root": "images"}, "corrections": "fixed.csv"})
    assert "a review has changed the labels of 1 of 59 tested images, and left out 1 of the images" in ask(trained)


def asked_with(troubles, trained, tmp_path, *overrides):
    """The outcome of an evaluation at north and south, in virtual time."""
    made = experiment_for(Wanted(str(trained), plugins=[TOY]), ["north", "south"], overrides)
    return hospitals.Federation(tmp_path, hospitals.painted(tmp_path / "images"), troubles).run(made)


@pytest.mark.parametrize("kind", ["describe", "init", "evaluate"])
def test_an_offline_site_costs_about_a_minute(trained, tmp_path, kind):
    outcome = asked_with([hospitals.Trouble("north", kind, 0, inf)], trained, tmp_path)
    assert scores_of(outcome.report, outcome.events).without_scores == ("north",)
    assert outcome.events[-1].at <= 92


@pytest.mark.parametrize("kind", ["describe", "init", "evaluate"])
def test_it_ends_as_soon_if_all_sites_are_offline(trained, tmp_path, kind):
    outcome = asked_with([hospitals.Trouble(site, kind, 0, inf) for site in ("north", "south")], trained, tmp_path)
    assert outcome.events[-1].at <= 92 and not scores_of(outcome.report, outcome.events).owners
    assert kind != "describe" or "no answer from north, south" in outcome.report.reason


@pytest.mark.parametrize(("failure", "overrides"), [(None, ["start_s=3600"]), (hospitals.PENDING, [])])
def test_it_waits_longer_on_request_and_for_an_approval(trained, tmp_path, failure, overrides):
    outcome = asked_with([hospitals.Trouble("north", "describe", 0, 500, failure)], trained, tmp_path, *overrides)
    assert not scores_of(outcome.report, outcome.events).without_scores
