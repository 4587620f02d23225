"""Runs with `use_all_labels`: in a simulation, at sites, and beside the commands that use their models."""

import json
from pathlib import Path

import numpy as np
import pytest
from PIL import Image

import quorate
from quorate import ConfigError
from quorate.data.splitting.run_split import SiteRecords
from quorate.infra.formats.yaml_files import Document
from quorate.orchestrator.experiment.loader import parse_experiment
from quorate.orchestrator.storage.model_lookup import in_store
from quorate.workers.governance.approvals import as_agreed, experiment_hash
from quorate.workers.scoring import alone
from tests.support import late_site
from tests.support.crashes import assert_survives_crashes
from tests.support.objectives import command
from tests.support.policies import site_data
from tests.support.product import Approvals, Wanted, plan
from tests.support.site_federation import TOY, Federation, ledger_of
from tests.support.small_runs import JOINT_ONLY, QUORUM, SLOW, small
from tests.support.toys import experiment, paint

ALL_LABELS = {"method": {"name": "logistic"}, "use_all_labels": True}
ROUNDS = {"versions": 2, "in_flight": 2, "quorum": 2, "floor": 2, "max_staleness": 0, "staleness": {"name": "constant"}}
PIXELS = "benchmarks.point_data:Pixels"
AT_SITES = ALL_LABELS | {"rounds": ROUNDS}


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def noise(root, count=40):
    """Two owners whose labels say nothing about their pictures, so only a model that has seen one gets it right."""
    draw = np.random.default_rng(0)
    for i in range(2 * count):
        file = Path(root, "ab"[i % 2], ("circle", "square")[i // 2 % 2], f"{i}.png")
        file.parent.mkdir(parents=True, exist_ok=True)
        Image.fromarray(draw.integers(0, 256, (8, 8), dtype="u1")).save(file)
    return root


def run(name, root, **changes):
    asked = {"name": name, "data": {"params": {"root": root}, "partition": "by_domain"}, "model": {"backbone": PIXELS}}
    return quorate.run(asked | ALL_LABELS | {"rounds": ROUNDS | {"versions": 6}}, verbose=False, **changes)


def images_tested(outcome):
    return {e.client: e.facts["examples"] for e in outcome.events if e.event == "evaluated"}


def test_no_score_comes_from_a_model_that_has_learned_the_image():
    method = {"name": "logistic", "params": {"penalties": [1e-4], "whitened_penalties": [], "priors": [0]}}
    result = run("memory", noise("images", 24), method=method, evaluate={"personal": True}, rounds={"versions": 15})
    known = quorate.evaluate(result, "images")
    assert known.scores.accuracy.value > 0.9 and len(known.seen.images) == 48 and known.unseen is None
    mean = result.details.benefit.mean
    assert max(mean.joint, mean.alone, mean.personal, result.details.reliability.accuracy) < 0.7
    assert sum(c.images for c in result.details.classes) == 48 and result.details.cross_validated == ("a-0", "b-0")
    assert result.details.best is None and "the scores are cross-validated" in result.verdicts[0]
    assert (result.best.version, result.best.accuracy) == (result.version, result.accuracy)
    assert quorate.load("memory@best").version == in_store(Wanted("memory", best=True)).version == result.version
    pictures = result._pictures(True)
    assert sum(picture.is_right for picture in pictures) <= 8 and "without the fold" in pictures[0].model


def test_a_later_run_tests_all_images_again_and_no_score_inherits_them():
    """A prior of 1 with this penalty keeps what a model starts from. Version 0 has the scores of the earlier run."""
    memory = {"penalties": [1e-4], "whitened_penalties": [], "priors": [0]}
    changes = {"rounds": {"versions": 15}, "evaluate": JOINT_ONLY}
    earlier = run("first", noise("images", 24), method={"name": "logistic", "params": memory}, **changes)
    keeping = {"name": "logistic", "params": memory | {"penalties": [1000], "priors": [1]}}
    for name, start in (("second", "first"), ("third", "second")):
        later = run(name, "images", start_from=start, method=keeping, seed=3, **changes)
        assert quorate.evaluate(later, "images").scores.accuracy.value > 0.9
        assert sum(c.images for c in later.details.classes) == 48 and later.accuracy < 0.7
        assert later.details.change.mean.before == pytest.approx(earlier.accuracy)
        earlier = later
    Path("runs/first/split.json").unlink()
    assert run("guessed", "images", start_from="first", method=keeping, **changes).accuracy < 0.7


def test_commands_know_what_the_delivered_model_has_learned():
    tiny = {"model": {"backbone": "tiny"}, "evaluate": JOINT_ONLY}
    run("first", noise("images", 20), **tiny)
    Path("first.yaml").write_text(
        json.dumps({"name": "x", "data": {"params": {"root": "images"}}, **tiny, **ALL_LABELS})
    )
    said = command("check", "first.yaml")
    assert "40 train, all in folds" in said and "no image is left" not in said
    run("split", "images", use_all_labels=False, **tiny)
    assert "not comparable" in " ".join(command("compare", "first", "split").split())
    noise("images", 30)
    second = run("second", "images", start_from="first", **tiny)
    assert sum(c.images for c in second.details.classes) == 60 and second.details.change.mean.margin
    command("export", "second", "--to", "exported")
    assert "Which model do the scores describe?" in Path("exported/README.md").read_text()
    assert len(quorate.evaluate("exported", "images").seen.images) == 60


def test_an_error_rate_is_certified_on_images_outside_the_folds():
    paint(Path("images"), domains=("flat", "noisy"), per_class=25)
    changes = {"model": {"backbone": TOY}, "evaluate": JOINT_ONLY | {"error_rate": 0.2}}
    found = run("sure", "images", **changes).details
    assert found.reliability.certifying == 30 and sum(c.images for c in found.classes) == 120
    plain = run("plain", "images", use_all_labels=False, **changes).details
    later = run("later", "images", start_from="plain", **changes).details  # the other half has chosen its start
    assert later.reliability.certifying == plain.reliability.certifying < 30


@pytest.mark.parametrize(
    "changes",
    [
        {"method": "fedavg"},
        {"evaluate": {"patience": 2}},
        {"evaluate": {"thresholds": True}},
        {"privacy": {"epsilon": 3, "unit": "image"}, "evaluate": {"error_rate": 0.1}},
    ],
)
def test_the_key_is_off_and_refused_where_a_run_needs_its_split(changes):
    asked = {"name": "x", "sites": ["a"], "model": {"backbone": TOY}, "method": "logistic"}
    assert parse_experiment(Document(asked, "x"), Path()).use_all_labels
    parsed = parse_experiment(Document(asked | changes, "x"), Path())
    assert parsed.use_all_labels is False
    with pytest.raises(ConfigError, match="use_all_labels is true, but"):
        parse_experiment(Document(asked | changes | {"use_all_labels": True}, "x"), Path())
    with pytest.raises(ConfigError, match="leave out use_all_labels"):
        plan(parsed.with_all_labels(True))


def test_the_personal_model_that_an_owner_keeps_is_tuned_on_all_its_images(monkeypatch):
    tuned_on, adapt = [], alone.adapt
    monkeypatch.setattr(alone, "adapt", lambda *given, **more: tuned_on.append(len(given[3])) or adapt(*given, **more))
    run("own", noise("images", 10), evaluate={"personal": True, "per_class": False}, rounds={"versions": 1})
    assert tuned_on == [2, 2, 2, 2, 2, 10] * 2


def test_an_owner_with_one_or_two_patients_is_compared_too():
    paint(Path("images"), domains=("flat", "noisy", "striped"))
    patients = {"flat": 1, "noisy": 2, "striped": 10}
    rows = [f"{f},{f.parent.name},{f.parts[1]},{f.parts[1]}{int(f.stem) % patients[f.parts[1]]}"
            for f in Path("images").rglob("*.png")]  # fmt: skip
    Path("images.csv").write_text("\n".join(["path,label,domain,group", *rows]))
    data = {"name": "csv", "params": {"file": "images.csv", "columns": {"group": "group"}}, "partition": "by_domain"}
    asked = {"name": "few", "data": data, "model": {"backbone": TOY}, "evaluate": {"personal": True}} | ALL_LABELS
    benefit = quorate.run(asked, rounds={"versions": 3}, verbose=False).details.benefit
    assert len(benefit.clients) == 3 and benefit.clients["flat-0"].margin > benefit.clients["striped-0"].margin


def test_a_run_with_late_owners_ends_the_same_after_a_crash(tmp_path, sweep):
    rounds = QUORUM | {"versions": 4, "staleness": {"name": "constant"}}
    asked = small(paint(tmp_path / "images"), rounds=rounds, simulate=SLOW, evaluate={"alone": False}, **ALL_LABELS)
    assert_survives_crashes(asked, tmp_path, sweep, 6)


def test_sites_test_each_image_once(tmp_path):
    plain = Federation(tmp_path).run("plain", evaluate=JOINT_ONLY, **AT_SITES)
    assert images_tested(plain) == {"north": 30, "south": 30}
    assert SiteRecords(tmp_path / "north/private").read("plain").folds  # which `evaluate` and `start_from` read


def test_a_site_that_joins_late_gets_folds_too(tmp_path, monkeypatch):
    monkeypatch.setattr(late_site, "ROUNDS", late_site.ROUNDS | {"staleness": {"name": "constant"}})
    outcome = late_site.go(tmp_path, paint(tmp_path / "images"), **ALL_LABELS)
    assert outcome.report.cross_validated == ("early.flat-0", "late.noisy-0", "late.striped-0")


@pytest.mark.parametrize("policy", [{"cross_validation": False}, {"min_count": 2}])
def test_a_site_whose_policy_forbids_folds_keeps_its_split(tmp_path, policy):
    outcome = Federation(tmp_path, policy=policy).run(evaluate=JOINT_ONLY, **AT_SITES)
    assert images_tested(outcome) == {"north": 6, "south": 30} and outcome.report.cross_validated == ("south",)
    assert outcome.report.best is None and outcome.best.number == 2  # six validation images choose no version
    weights = {json.loads(r.content["weight"]) for r in ledger_of(tmp_path / "north") if r.what == "update"}
    assert weights == {18}


def test_a_policy_without_cross_validation_also_keeps_the_validation_images_out_of_a_private_run():
    private = experiment(privacy={"epsilon": 3, "unit": "image"}, **ALL_LABELS)
    for policy, uses_all in (({"cross_validation": False}, False), ({"min_count": 5}, False), ({}, True)):
        assert as_agreed(private, site_data(data={}, policy=policy)).use_all_labels == uses_all


def test_an_approval_without_the_key_keeps_the_split_and_one_that_is_revoked_stops_the_folds(tmp_path):
    federation, approvals = Federation(tmp_path, policy={"approve": True}), Approvals(tmp_path / "north/private")
    keys = AT_SITES | {"evaluate": JOINT_ONLY, "pause_s": 0, "rounds": ROUNDS | {"keep_sums": True}}
    asked = experiment(sites=("north", "south"), **keys)
    approvals.folder.mkdir(parents=True)
    approvals.approve(experiment_hash(asked.with_all_labels(False)))
    assert images_tested(federation.run("before", **keys)) == {"north": 6, "south": 30}
    approvals.approve(experiment_hash(asked))
    assert images_tested(federation.run("after", **keys)) == {"north": 30, "south": 30}
    approvals.revoke(experiment_hash(asked))
    report = federation.run("after", **keys | {"rounds": keys["rounds"] | {"versions": 3}}).report
    assert report.version == 2 and "no longer allows cross-validation" in " ".join((report.reason, *report.warnings))


def test_privacy_per_image_trains_on_the_validation_images_and_tests_on_the_same_ones():
    paint(Path("images"), domains=("flat", "noisy"), per_class=20)
    changes = {"privacy": {"epsilon": 3, "unit": "image"}, "model": {"backbone": TOY}}
    runs = [run(f"private-{uses_all}", "images", use_all_labels=uses_all, **changes) for uses_all in (True, False)]
    assert runs[0].details.benefit.mean.alone == runs[1].details.benefit.mean.alone
    wide, narrow = (next(e.facts for e in result._events if e.event == "described") for result in runs)
    assert wide["test_images"] == narrow["test_images"]
    for owner, split in narrow["clients"].items():
        assert wide["clients"][owner] == {"train": split["train"] + split["val"], "val": 0, "test": split["test"]}
        assert split["val"] > 0
