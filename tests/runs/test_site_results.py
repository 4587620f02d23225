"""At the end of a run a site holds the model, its personal one and its own scores, and needs no server to use them."""

import json
import os
import shutil
from pathlib import Path

import pytest
from PIL import Image

import quorate
from quorate import ConfigError
from quorate.reports.site_results import own_scores
from quorate.workers.governance import kept_results
from tests.support.product import Experiment, KeptResults, run_folder
from tests.support.site_federation import DOMAINS, TOY, Federation, command, ledger_of
from tests.support.toys import paint

IMAGE = "images/flat/green/001.png"
ADAPTERS = {"gates": {"adapter": "gate", "clients": ["south"]}, "heads": {"adapter": "linear", "clients": ["north"]}}
RESULTS = KeptResults(Path("private"))


@pytest.fixture
def federation(tmp_path, monkeypatch):
    """The current folder is that of north, whose settings lead to no store."""
    made = Federation(tmp_path, keep_days=1, policy={"per_class": False})
    monkeypatch.chdir(tmp_path / "north")
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))
    monkeypatch.setenv("QUORATE_BLOBS", f"file:{tmp_path / 'no store'}")
    return made


def predicted(*words: str) -> dict:
    said = command("predict", *words, IMAGE, "--json", "--plugin", TOY)
    assert said.exit_code == 0, said.exception
    return json.loads(said.stdout)


def saved(outcome, parent: Path) -> str:
    """The coordinator's folder of a run."""
    return str(run_folder.save(outcome, Experiment.from_stored(outcome.events[0].facts["experiment"]), parent))


@pytest.mark.parametrize(
    "changes",
    [
        {},
        {"secure_aggregation": True},
        {"evaluate": {"final": False}},
        {"evaluate": {"every": 1, "patience": 1}, "rounds": {"versions": 9, "min_updates": 1}},
        {"method": {"name": "zero_shot"}, "rounds": {"versions": 0}},
        {"rounds": {"versions": 1, "in_flight": 1, "quorum": 1, "floor": 1}},
    ],
    ids=["plain", "masks", "no last evaluation", "early stop", "no training", "a site trains no round"],
)
def test_the_last_version_reaches_every_site(federation, changes):
    report = federation.run(**changes).report
    assert report.status == "finished" and report.version < 9
    for site in ("north", "south"):
        told = predicted("r", "--data", f"../{site}/site.yaml")
        assert (told["version"], told["sha256"]) == (report.version, report.adapter_sha256)
    assert not Path("runs").exists()


@pytest.mark.parametrize(
    "changes",
    [
        {"method": {"name": "logistic"}, "evaluate": {"personal": True}},
        {"method": {"name": "local_only"}},
        {"method": {"name": "fedmd", "params": {"adapters": ADAPTERS}}},
        {"method": {"name": "feddf", "params": {"adapters": ADAPTERS}}},
    ],
    ids=lambda changes: changes["method"]["name"],
)
def test_a_site_has_its_own_model_also_after_keep_days(federation, tmp_path, changes):
    if "adapters" in str(changes):
        changes = changes | {"public": {"name": "folder", "params": {"root": str(tmp_path / "south" / "images")}}}
    expected = predicted(saved(federation.run(**changes), tmp_path / "coordinator"), "--owner", "north")
    for file in Path("private").rglob("*"):
        os.utime(file, (0, 0))
    federation.run("later", method={"name": "local_only"}, rounds={"versions": 1})
    assert not Path("private/r").exists()
    assert predicted("r", "--owner", "north") == expected
    assert "has no owner south" in str(command("predict", "r", IMAGE, "--owner", "south", "--plugin", TOY).exception)


def test_a_site_lists_the_score_of_a_method_s_personal_model_as_personal(federation):
    report = federation.run(method={"name": "local_only"}, rounds={"versions": 1}).report
    joint, personal = command("runs").stdout.splitlines()[-1].split()[-2:]
    assert (joint, personal) == ("–", f"{100 * report.accuracy.final['north']:.1f}")


def test_a_site_knows_its_own_scores_also_those_that_it_withheld_and_nobody_else_s(federation):
    report = federation.run(method={"name": "logistic"}, evaluate={"personal": True}).report
    assert "cells" not in str([record.content for record in ledger_of(Path())])
    assert any("leave out 1 owner" in warning for warning in report.warnings)
    (row,), gain = own_scores(RESULTS), report.benefit.clients["north"]
    assert (row["owner"], row["version"], row["alone"], row["personal"]) == ("north", 2, gain.alone, gain.personal)
    assert command("runs").stdout.splitlines()[-1].split()[:3] == ["r", "north", "2/2"]
    assert command("report", "r").stdout.splitlines()[-1].split()[:3] == ["r", "north", "2/2"]
    assert "version 2" in str(command("report", "r@0").exception)
    assert command("report", "r@2").stdout == command("report", "r").stdout
    own = quorate.load("r", plugins=[TOY])
    assert own.details.accuracy.final == {"north": report.accuracy.final["north"]}
    assert own.confusion.sum() == 30  # cross-validation tests all images of north
    assert own.predict(IMAGE) == ["green"]
    assert "flat" not in (own.folder / "journal.jsonl").read_text()  # a folder's name would reach the model card


def test_the_copy_of_a_site_with_nine_validation_images_flags_unfamiliar_images(tmp_path, monkeypatch):
    for site, domain in DOMAINS.items():
        paint(tmp_path / site / "images", domains=(domain,), per_class=15)
    Federation(tmp_path).run(method={"name": "logistic"}, use_all_labels=False)
    monkeypatch.chdir(tmp_path / "north")
    Image.new("RGB", (16, 16)).save("black.png")
    (black,) = json.loads(command("predict", "r", "black.png", "--plugin", TOY, "--json").stdout)["images"]
    assert black["unfamiliar"] is True and predicted("r")["images"][0]["unfamiliar"] is False


def test_a_tiny_site_is_told_that_the_coordinators_model_has_the_flag_that_its_copy_lacks(tmp_path, monkeypatch):
    for site, domain in DOMAINS.items():
        paint(tmp_path / site / "images", domains=(domain,), per_class=5 if site == "north" else 30)
    outcome = Federation(tmp_path).run(method={"name": "logistic"}, use_all_labels=False)
    monkeypatch.chdir(tmp_path / "north")
    assert predicted(saved(outcome, tmp_path / "runs"))["images"][0]["unfamiliar"] is not None
    said = command("predict", "r", IMAGE, "--plugin", TOY, "--verbose").stderr
    (note,) = (line for line in said.splitlines() if "no flag" in line)
    assert "coordinator" in note and "export" in note and "new logistic run" not in note


def test_a_site_exports_with_its_own_figures_only(federation):
    federation.run(model={"backbone": {"name": "tiny"}}, method={"name": "logistic"}, evaluate={"personal": True})
    said = command("export", "r", "--to", "own", "--owner", "north")
    assert said.exit_code == 0, said.exception
    card = Path("own/README.md").read_text()
    assert "of 2 sites" in card and "figures are those of the site 'north'" in card and "south" not in card
    assert "are exact" not in card + said.stdout
    assert predicted("own")["sha256"] == predicted("r", "--owner", "north")["sha256"]


def test_only_an_owners_export_of_a_private_run_has_exact_figures_and_says_so(federation):
    privacy = {"unit": "image", "epsilon": 3}
    federation.run(model={"backbone": {"name": "tiny"}}, method={"name": "clipped_logistic"}, privacy=privacy)
    said, card = command("export", "r", "--to", "joint"), Path("joint/README.md").read_text()
    assert "kept their exact scores" in card and "epsilon 3 at delta 1e-05. This covers the tensors." in card
    assert "are exact" not in card + said.stdout
    for *source, to in (("r", "--owner", "north", "own"), ("own", "copy")):
        said, card = command("export", *source, "--to", to), Path(to, "README.md").read_text()
        for text in (card, " ".join(said.stdout.split())):
            assert "counts and scores are exact, and so are the model's temperature and thresholds" in text


def test_a_site_keeps_the_newest_versions_and_lists_them(federation, monkeypatch):
    monkeypatch.setattr(kept_results, "KEPT_VERSIONS", 2)
    federation.run(rounds={"versions": 4}, evaluate={"every": 1})
    assert predicted("r", "--version", "3")["version"] == 3
    for words, reason in (
        (["r", "--version", "1"], "version 1 of run r is not stored (there are: 0, 3, 4)"),
        (["r", "--best"], "only the coordinator knows the best version"),
        (["other"], "this site has no result of run 'other' (there are: r)"),
    ):
        assert reason in str(command("predict", *words, IMAGE).exception)
    next(Path("private/.results/r").glob("4-*")).write_bytes(b"half")
    with pytest.raises(ConfigError, match="is damaged"):
        quorate.load("r")


def test_a_new_run_of_the_same_name_puts_the_earlier_result_aside(federation, tmp_path):
    first = federation.run().report
    shutil.rmtree(tmp_path / "blobs")
    second = federation.run(seed=1, rounds={"versions": 1}).report
    assert [predicted(run)["sha256"] for run in RESULTS.runs()] == [second.adapter_sha256, first.adapter_sha256]
