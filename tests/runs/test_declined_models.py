"""A model that clearly loses to its start is kept, and all that uses it demands its version."""

import json
import shutil

import pytest
import yaml
from click.testing import CliRunner

import quorate
from quorate import ConfigError
from quorate.orchestrator.experiment import starting_model
from quorate.use.scoring.at_sites import experiment_for
from tests.support.hospitals import BACKBONE, SITES, Federation
from tests.support.product import Wanted, read
from tests.support.product import quorate as program
from tests.support.toys import paint

IMAGES = "drawn/photo"
BAD = {
    "name": "bad", "model": {"backbone": "tiny"}, "method": {"name": "fedavg", "params": {"lr": 1000}},
    "rounds": {"versions": 2}, "evaluate": {"alone": False},
}  # fmt: skip


def command(*words):
    result = CliRunner().invoke(program, list(words), catch_exceptions=False)
    assert result.exit_code == 0, result.output
    return " ".join(result.output.split())


@pytest.fixture(scope="module")
def ended(tmp_path_factory):
    """The folder of a project with the run `bad`, and what that run has printed."""
    root = tmp_path_factory.mktemp("declined")
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(root)
        command("data", "shapes", "drawn", "--per-class", "6")
        command("init", "drawn", "--backbone", "tiny")
        written = yaml.safe_load((root / "drawn.yaml").read_text())
        (root / "bad.yaml").write_text(yaml.safe_dump({"data": written["data"]} | BAD))
        return root, command("run", "bad.yaml", "--name", "bad")


@pytest.fixture
def project(ended, tmp_path, monkeypatch):
    shutil.copytree(ended[0], tmp_path / "project")
    monkeypatch.chdir(tmp_path / "project")
    return tmp_path / "project"


def test_the_last_lines_and_the_report_give_the_command_with_the_version(ended, project):
    for said in (ended[1].partition("Result:")[2], command("report", "bad"), command("report", "bad", "--verbose")):
        assert "quorate evaluate bad@2" in said and "made the model worse" in said and "quorate export" not in said
    stored = json.loads((project / "runs/bad/report.json").read_text())
    assert stored["decline"]["after"] == stored["headline"]["score"]["value"] < stored["decline"]["before"]
    command("report", "bad", "--html", "--pictures")


def test_the_lists_of_runs_name_it_and_the_report_takes_that_name(project):
    for said in (command("runs"), command("compare", "bad")):
        assert "clearly worse" in said and "bad@2" in said
    assert command("report", "bad@2") == command("report", "bad")
    assert command("report", "bad@1") == command("report", "bad", "--version", "1")
    for words in (("bad@3",), ("bad@1", "--html")):
        with pytest.raises(ConfigError, match="version"):
            command("report", *words)


@pytest.mark.parametrize(
    "words",
    [
        ("predict", "bad", IMAGES),
        ("predict", "runs/bad", IMAGES),
        ("predict", "bad", IMAGES, "--variant", "all"),
        ("export", "bad", "--to", "new"),
        ("serve", "bad", "--port", "0"),
        ("evaluate", "bad", IMAGES),
        ("evaluate", "bad@0", IMAGES, "--against", "bad"),
        ("adapt", "bad", IMAGES, "--to", "new"),
        ("label", f"{IMAGES}/boat", "--model", "bad", "--next", "3"),
        ("run", "bad.yaml", "--set", "start_from=bad", "--name", "new"),
    ],
    ids=" ".join,
)
def test_no_command_takes_it_by_the_name_of_its_run(project, words, monkeypatch):
    monkeypatch.setattr("uvicorn.Server.run", lambda *_, **__: pytest.fail("it serves"))
    with pytest.raises(ConfigError, match=r"bad@2.*bad@0"):
        command(*words)
    assert not (project / "new").exists()


def test_sites_are_not_asked_to_score_it_by_the_name_of_its_run(project):
    with pytest.raises(ConfigError, match="bad@2"):
        experiment_for(Wanted("bad"), ["north"])


def test_with_its_version_it_works_and_so_does_its_export(project):
    assert "clearly worse" in command("predict", "bad@2", IMAGES)
    command("export", "bad", "--version", "2", "--to", "new")
    assert "made the model worse" in (project / "new/README.md").read_text()
    assert "clearly worse" in command("predict", "new", IMAGES)
    assert "worse" not in command("predict", "bad@0", IMAGES)
    file = starting_model.find("bad@2", project)
    assert starting_model.find(str(file), project) == file  # as a stored experiment has it


def test_python_shows_its_scores_but_predicts_only_with_its_version(project):
    for result in (quorate.load("bad"), quorate.Result(project / "runs/bad")):
        assert result.details.decline.after == result.headline.value
        for use in (lambda: result.predict(IMAGES), lambda: result.export("new"), lambda: result.model):  # noqa: B023
            with pytest.raises(ConfigError, match="bad@2"):
                use()
    assert quorate.load("bad@2").predict(IMAGES) == quorate.load("bad", version=2).predict(IMAGES)


def test_the_store_needs_the_version_too_if_the_folder_is_gone(project):
    shutil.rmtree(project / "runs/bad")
    for use in (lambda: quorate.load("bad").predict(IMAGES), lambda: starting_model.find("bad", project)):
        with pytest.raises(ConfigError, match="bad@2"):
            use()
    assert quorate.load("bad@2").predict(IMAGES)


def test_a_site_whose_labels_are_outvoted_is_named_and_its_copy_needs_the_version(tmp_path, monkeypatch):
    images = paint(tmp_path / "images", domains=SITES, per_class=150)
    shutil.rmtree(images / "south")
    shutil.copytree(images / "east", images / "south")
    for site in ("east", "south"):
        for old, new in (("blue", "other"), ("green", "blue"), ("other", "green")):
            (images / site / old).rename(images / site / new)
    private = {"sites": SITES, "model": BACKBONE, "method": "logistic", "privacy": {"epsilon": 8, "unit": "image"}}
    report = Federation(tmp_path, images).run(read(private, "r", {})).report
    assert not report.decline
    assert any("blue" in said and "north" in said and "amber" not in said for said in report.warnings)

    site = {"data": {"params": {"root": str(images / "north")}}, "private": "north"}
    (tmp_path / "site.yaml").write_text(json.dumps(site))
    monkeypatch.chdir(tmp_path)
    own = images / "north/blue/000.png"
    for words in (("predict", "r", str(own), "--variant", "all"), ("export", "r", "--to", "new")):
        with pytest.raises(ConfigError, match=f"r@{report.version}"):
            command(*words, "--plugin", BACKBONE)
    assert (
        quorate.load(f"r@{report.version}", variant="all", plugins=[BACKBONE]).predict(own.parent).count("green") > 75
    )
    assert quorate.load("r", plugins=[BACKBONE]).predict(own.parent).count("blue") > 75  # the personal model
