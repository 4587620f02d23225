"""What commit 6aef4b13 stored opens whole. `tests/support/stored_format_11.py` describes the sample."""

import hashlib
import json
import re
from pathlib import Path

import pytest
import torch
import yaml
from safetensors.torch import load_file

import quorate
from quorate.data.image_contents import KEY_LENGTH, content_of
from quorate.orchestrator.run import continues, stored_experiment
from quorate.schemas.migrations.private_solvers import EARLIER_SOLVER
from quorate.schemas.migrations.sums import MASKED_FOLDS
from tests.support.labelling import rows_of
from tests.support.objectives import command
from tests.support.product import Evaluations, Experiment, read, read_journal
from tests.support.stored_format_11 import (
    FILES,
    IMAGE,
    SAMPLE,
    SITES,
    assert_answers,
    assert_says,
    fail_if_paused,
    open_simulations,
    open_sites,
    spent,
)
from tests.support.stored_samples import open_sample, resume_until

JOINT_ONLY = {"alone": False, "personal": False}
PRIVATE = ("plain-private", "0.39-private")
OUTDATED = dict.fromkeys(PRIVATE, EARLIER_SOLVER) | {"0.39-masked": MASKED_FOLDS}
"""The simulations that cannot go on, and what they would need."""


def without_private(names):
    return [name for name in names if name not in PRIVATE]


@pytest.fixture
def expected(name, tmp_path, monkeypatch):
    return open_simulations([name], tmp_path, monkeypatch)


def split_of(run):
    parts = json.loads(Path("runs", run, "split.json").read_text())["keys"]
    return {part: set(re.findall("." * KEY_LENGTH, keys)) for part, keys in parts.items()}


def test_all_runs_are_listed(tmp_path, monkeypatch):
    open_simulations(FILES, tmp_path, monkeypatch)
    listed = {run["run"]: (run["status"], run["version"]) for run in json.loads(command("runs", "--json"))}
    ends = {"finished": ("finished", 4), "interrupted": ("unfinished", 2)}
    assert listed == {f"{name}-{kind}": end for name in FILES for kind, end in ends.items()}


@pytest.mark.parametrize("name", FILES)
def test_a_run_has_its_report_its_audit_and_its_model(expected, name):
    for run in (f"{name}-finished", f"{name}-interrupted"):
        assert_says(json.loads(command("report", run, "--json")), expected["runs"][run]["report"])
        assert "none missing" in command("audit", run)
        assert_answers(run, expected["runs"][run]["top"])


@pytest.mark.parametrize("name", [name for name in FILES if name not in OUTDATED])
def test_an_interrupted_run_goes_on_by_name_and_by_file_and_ends_as_it_did_then(expected, name):
    """There it ended with the model of the finished run. Other processors round otherwise."""
    run, then = f"{name}-interrupted", expected["resumed"][name]
    resume_until(run, 3)
    report = json.loads(command("run", f"{name}.yaml", "--name", run, "--json"))
    assert (report["status"], report["version"], report["ledger"]) == ("finished", 4, then["ledger"])
    assert report["encodes"] == 0
    assert split_of(run) == split_of(f"{name}-finished")
    assert "none missing" in command("audit", run)
    has_near_copies = name in ("0.3", "0.3-logistic")  # on both sides of their splits, so they state no score
    assert (report["headline"].get("unstated") == "near_copies") == has_near_copies
    reported = Evaluations(read_journal(Path("runs", run))).report(4).model_dump(mode="json")
    assert_says(reported if has_near_copies else report["accuracy"], then["accuracy"])
    assert not has_near_copies or not any([report["accuracy"]["mean"], *report["accuracy"]["final"].values()])
    resumed, finished = (load_file(f"runs/{one}/adapter.safetensors") for one in (run, f"{name}-finished"))
    candidates = [tensors.pop("solver.candidates", None) for tensors in (resumed, finished)]
    torch.testing.assert_close(resumed, finished, rtol=1e-3, atol=1e-4)
    torch.testing.assert_close(*candidates, rtol=1e-3, atol=5e-4)  # those with a small penalty magnify the rounding


@pytest.mark.parametrize("how", ["--resume", "{}.yaml --name"])
@pytest.mark.parametrize("name", OUTDATED)
def test_an_interrupted_run_that_needs_a_deleted_behaviour_ends_with_its_last_version(expected, name, how):
    run = f"{name}-interrupted"
    report = json.loads(command("run", *how.format(name).split(), run, "--json"))
    assert (report["status"], report["version"], report["encodes"]) == ("finished", 2, 0)
    assert OUTDATED[name] in report["reason"]
    assert split_of(run) == split_of(f"{name}-finished")
    assert "none missing" in command("audit", run)
    assert_answers(run, expected["runs"][run]["top"])


def test_a_run_with_the_last_defaults_keeps_the_backbone_that_its_file_leaves_out():
    values = {"name": "r", "sites": ["a", "b"], "method": "logistic", "defaults": "0.39"}
    stored = read(values | {"model": "tiny"}, None, {}).model_dump(mode="json") | {"defaults": "0.39"}
    assert continues(Experiment.from_stored(stored), read(values, None, {}))


@pytest.mark.parametrize("name", ["plain-logistic"])
def test_a_run_whose_file_names_no_backbone_keeps_its_own(expected, name):
    """The default was `tiny`. Today that file gets another backbone, and cross-validation."""
    values = yaml.safe_load(Path(f"{name}.yaml").read_text())
    del values["model"]
    result = quorate.run(values, name=f"{name}-interrupted", verbose=False)
    assert (result.details.status, result.details.encodes) == ("finished", 0)
    assert_answers(f"{name}-interrupted", expected["runs"][f"{name}-finished"]["top"])


@pytest.mark.parametrize("name", ["plain"])
def test_a_file_that_writes_another_value_does_not_continue_a_run(expected, name):
    values = yaml.safe_load(Path("plain.yaml").read_text()) | {"evaluate": {"every": 2}}
    with pytest.raises(quorate.ConfigError, match=r"evaluate\.every"):
        quorate.run(values, name="plain-interrupted")


@pytest.mark.parametrize(
    ("name", "section", "deleted"),
    [
        ("plain", "method", {"params": {"lr": 1e-7}}),
        ("plain", "model", {"prompts": ["a sketch of a {}"]}),
        ("plain", "evaluate", {"patience": 9}),
        ("0.39-fedclip", "rounds", {"retries": 9}),
    ],
)
def test_a_file_from_which_a_key_was_deleted_does_not_continue_a_run(expected, name, section, deleted):
    file = Path(f".quorate/blobs/runs/{name}-interrupted/experiment.json")
    stored = json.loads(file.read_text())
    file.write_text(json.dumps(stored | {section: stored[section] | deleted}))
    with pytest.raises(quorate.ConfigError, match=f"another experiment.*{next(iter(deleted))}"):
        quorate.run(f"{name}.yaml", name=f"{name}-interrupted")


@pytest.mark.parametrize("name", ["plain", "0.3", "0.4", "0.39"])
def test_a_run_that_starts_from_a_stored_one_keeps_its_split(expected, name):
    """Under "0.3" an image and its copy can be in two parts. Both then go where the model has seen the most."""
    values = yaml.safe_load(Path(f"{name}.yaml").read_text())
    values.pop("defaults", None)
    quorate.run(
        values | {"start_from": f"{name}-finished", "rounds": {"versions": 1}}, name="next", evaluate=JOINT_ONLY
    )
    images = set(map(content_of, Path(values["data"]["params"]["root"]).rglob("*.png")))
    now, then = ({part: keys & images for part, keys in split_of(run).items()} for run in ("next", f"{name}-finished"))
    assert set().union(*now.values()) == images
    assert now["train"] == then["train"]
    assert now["val"] == then["val"] - then["train"]
    assert now["test"] == then["test"] - then["train"] - then["val"]


def test_the_sample_has_a_split_that_ignores_copies(tmp_path, monkeypatch):
    open_simulations(["0.3", "0.4"], tmp_path, monkeypatch)
    assert split_of("0.3-finished") != split_of("0.4-finished")


def test_an_export_answers_as_it_did(tmp_path, monkeypatch):
    expected = open_sample(SAMPLE, tmp_path, monkeypatch)
    assert_answers("exported", expected["exported"])


def test_labelling_goes_on_with_its_table_and_its_batch(tmp_path, monkeypatch):
    expected = open_sample(SAMPLE, tmp_path, monkeypatch)
    table = Path("archive/labels.csv")
    before = rows_of(table)
    assert [Path(image).name for image in quorate.next_images("archive", count=8)] == expected["next_images"]
    for row, old in zip(rows_of(table), before, strict=True):
        assert row.items() >= old.items()
        assert row["sha256"] == hashlib.sha256((table.parent / old["path"]).read_bytes()).hexdigest()


@pytest.mark.parametrize("name", SITES)
def test_a_run_at_sites_has_its_report_its_model_and_its_ledger(name, tmp_path, monkeypatch):
    run = open_sites(name, tmp_path, monkeypatch)
    assert_says(json.loads(command("report", "r", "--json")), run.expected["report"])
    assert_answers("r", run.expected["top"], str(tmp_path / IMAGE))
    assert_says(json.loads(command("ledger", "--data", "north.yaml", "--json")), run.expected["ledger"])


@pytest.mark.parametrize("by", ["file", "name"])
@pytest.mark.parametrize("name", without_private(SITES))
def test_a_run_at_sites_ends_as_it_did_then_without_a_new_approval_or_a_second_charge(name, by, tmp_path, monkeypatch):
    run = open_sites(name, tmp_path, monkeypatch)
    experiment = run.experiment if by == "file" else stored_experiment(run.sites.runtime(), "r")
    outcome = run.sites.run(experiment, watch=fail_if_paused)
    report, then = outcome.report, run.expected["resumed"]
    assert "extended" not in [event.event for event in outcome.events]
    assert (report.status, report.version) == ("finished", 4)
    assert report.model_dump(mode="json")["ledger"] == then["ledger"]
    ledger = json.loads(command("ledger", "--data", "north.yaml", "--json"))
    assert_says(list(map(spent, ledger)), list(map(spent, run.expected["resumed_ledger"])))
    assert_answers("r", run.expected["resumed_top"], str(tmp_path / IMAGE))


@pytest.mark.parametrize("by", ["file", "name"])
@pytest.mark.parametrize("name", PRIVATE)
def test_a_private_run_at_sites_ends_with_its_last_version_under_the_same_approval(name, by, tmp_path, monkeypatch):
    run = open_sites(name, tmp_path, monkeypatch)
    experiment = run.experiment if by == "file" else stored_experiment(run.sites.runtime(), "r")
    report = run.sites.run(experiment, watch=fail_if_paused).report
    assert (report.status, report.version) == ("finished", 2) and EARLIER_SOLVER in report.reason
    assert "train" not in {task.kind for task in run.sites.sent}
    ledger = json.loads(command("ledger", "--data", "north.yaml", "--json"))
    assert_says(list(map(spent, ledger)), list(map(spent, run.expected["ledger"])))
    assert_answers("r", run.expected["top"], str(tmp_path / IMAGE))


def test_a_run_whose_setting_lacks_its_pause_keeps_that_setting(tmp_path, monkeypatch):
    """Format 11 left `pause_s` out of it. A private update is only repeated for the same setting."""
    run = open_sites("plain", tmp_path, monkeypatch)
    stored = Path("blobs/runs/r/experiment.json")
    stored.write_text(json.dumps(json.loads(stored.read_text()) | {"pause_s": 3600.0}))
    outcome = run.sites.run(stored_experiment(run.sites.runtime(), "r"), watch=fail_if_paused)
    assert outcome.report.status == "finished"
    assert "extended" not in [event.event for event in outcome.events]
