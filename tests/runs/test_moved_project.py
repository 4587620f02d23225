"""A project can be moved or copied, and a run's folder can be renamed."""

import json
import os
import re
import shutil
from contextlib import suppress
from pathlib import Path

import pytest
import yaml
from click.testing import CliRunner
from PIL import Image

import quorate
from quorate import ConfigError, DataError
from quorate.orchestrator.engine.effects.startup import Startup
from quorate.orchestrator.experiment import starting_model
from quorate.orchestrator.storage.places import guesses
from quorate.orchestrator.storage.run_folder import find_adapter, read_split
from tests.support.api_experiments import asked
from tests.support.objectives import command
from tests.support.prepared import prepared
from tests.support.product import quorate as cli
from tests.support.toys import paint, table

__all__ = ["prepared"]

FILE = "mine.yaml"
EXPERIMENT = asked(method="fedavg", model="tiny", evaluate={"alone": False, "every": 0})
EXPERIMENT["rounds"]["versions"] = 3


def interrupt(progress):
    if progress.version >= 1:
        raise KeyboardInterrupt


def begin(name="long", **changes):
    Path(FILE).write_text(yaml.safe_dump(EXPERIMENT | changes))
    with suppress(KeyboardInterrupt):
        quorate.run(FILE, name=name, callback=interrupt, verbose=False)


def sha256(*arguments):
    return json.loads(command("run", *arguments, "--json"))["adapter_sha256"]


def refusal(*arguments):
    done = CliRunner().invoke(cli, arguments)
    assert isinstance(done.exception, ConfigError | DataError), done.output
    return str(done.exception)


def repaint(folder, pattern="*/*/*.png"):
    """Other images under the same names."""
    for file in folder.glob(pattern):
        with Image.open(file) as image:
            other = image.rotate(90)
        other.save(file)


def new_project():
    Path("else").mkdir()
    paint(Path("project/images"), per_class=5)
    Path("project", FILE).write_text(yaml.safe_dump(EXPERIMENT))


def first_run():
    os.chdir("project")
    return sha256(FILE, "--name", "first")


def interrupted_run():
    os.chdir("project")
    begin()


class Project:
    """A folder beside the cache. `prepared` restores the current folder."""

    def __init__(self, prepared):
        self.prepared, self.root, self.folder = prepared, prepared.folder, prepared.folder / "project"

    def after(self, *steps):
        result = self.prepared.after(new_project, *steps)
        os.chdir(self.folder)
        return result

    def move(self, how=shutil.move, *, has_cache=True):
        os.chdir(self.root)
        how(self.folder, self.root / "else/where")
        os.chdir(self.root / "else/where")
        if not has_cache:
            shutil.rmtree(self.root / "cache")


@pytest.fixture
def project(prepared):
    return Project(prepared)


@pytest.fixture
def undisturbed(project):
    """The hash of the model of a run that nothing interrupts."""
    return project.after(first_run)


@pytest.mark.parametrize(
    ("arguments", "old_place", "has_cache"),
    [
        ("--resume long", "gone", True),
        (f"{FILE} --name long", "gone", False),
        (f"{FILE} --resume long", "other", True),
        ("--resume long", "other", False),
        ("--resume long", "same", True),
    ],
)
def test_an_interrupted_run_ends_as_if_it_had_stayed(project, undisturbed, arguments, old_place, has_cache):
    project.after(interrupted_run)
    project.move(shutil.move if old_place == "gone" else shutil.copytree, has_cache=has_cache)
    if old_place == "other":
        repaint(project.folder / "images")
    Image.new("RGB", (8, 8)).save("images/flat/blue/added.png")
    assert sha256(*arguments.split()) == undisturbed
    assert "none missing" in command("audit", "long")
    assert str(Path("images").absolute()) in Path("runs/long/experiment.yaml").read_text()


def test_a_run_that_had_no_version_yet_starts_at_the_new_place(project, undisturbed, monkeypatch):
    def stop(*_):
        raise KeyboardInterrupt

    project.after()
    with monkeypatch.context() as patch:
        patch.setattr(Startup, "_init", stop)
        begin()
    project.move(has_cache=False)
    assert sha256("--resume", "long") == undisturbed


def test_a_finished_run_gets_its_pictures_and_more_versions(project):
    project.after()
    table(Path("images"))
    data = {"name": "csv", "params": {"file": "images/images.csv"}, "partition": "by_domain"}
    Path(FILE).write_text(yaml.safe_dump(EXPERIMENT | {"data": data}))
    more = (FILE, "--set", "rounds.versions=4")
    sha256(FILE, "--name", "short")
    longer = sha256(*more, "--name", "long")
    command("report", "short", "--html", "--pictures")
    pictures = re.findall(r"image/jpeg[^\"]+", Path("short.html").read_text())
    project.move(shutil.copytree, has_cache=False)
    repaint(project.folder / "images")
    command("report", "short", "--html", "new.html", "--pictures")
    assert re.findall(r"image/jpeg[^\"]+", Path("new.html").read_text()) == pictures != []
    assert sha256(*more, "--name", "short") == longer
    repaint(Path("images"))
    with pytest.raises(DataError, match="none of the images"):
        quorate.load("short").report(pictures=True)


@pytest.mark.parametrize(
    ("change", "cause"),
    [
        (repaint, "none of the images"),
        (lambda images: repaint(images, "flat/blue/001.png"), "lack 1 of their 45 images"),
        (lambda images: (images / "flat/blue/001.png").rename(images / "flat/green/9.png"), "labels of 1 image"),
    ],
)
def test_other_images_are_refused_and_the_run_can_still_go_on(project, change, cause):
    project.after(interrupted_run)
    project.move()
    shutil.copytree("images", "../kept")
    change(Path("images"))
    for arguments in (["--resume", "long"], [FILE, "--name", "long"]):
        said = refusal("run", *arguments)
        assert cause in said and "data.params.root" in said
    assert sha256(FILE, "--name", "long", "--set", "data.params.root=../kept")


def test_other_captions_are_refused_after_a_move(project):
    project.after()
    rows = (f"{file},a {file.parent.name} spot {file.stem},{file.parts[1]}\n" for file in Path().glob("*/*/*/*.png"))
    text = "path,caption,domain\n" + "".join(rows)
    Path("table.csv").write_text(text)
    begin(objective="captions", data={"name": "csv", "params": {"file": "table.csv"}, "partition": "by_domain"})
    project.move()
    Path("table.csv").write_text(text.replace("spot", "square", 2))
    assert "captions of 2 images" in refusal("run", "--resume", "long")
    Path("table.csv").write_text(text)
    assert sha256("--resume", "long")


def test_a_run_goes_on_in_its_place_after_a_few_images_were_edited(project):
    project.after(interrupted_run)
    repaint(Path("images"), "flat/blue/00[01].png")
    assert sha256("--resume", "long")
    command("report", "long", "--html", "--pictures")
    assert "image/jpeg" in Path("long.html").read_text()


def test_other_images_at_the_same_path_are_refused_on_another_machine(project):
    project.after(interrupted_run)
    shutil.rmtree(project.root / "cache")
    repaint(Path("images"))
    assert "none of the images" in refusal("run", "--resume", "long")


def test_a_run_finds_the_model_that_it_started_from_and_no_other(project):
    project.after(first_run)
    sha256(FILE, "--name", "other", "--set", "seed=1")
    begin(start_from="first")
    undisturbed = sha256(FILE, "--name", "whole")
    project.move()
    assert "another model" in refusal("run", FILE, "--name", "long", "--set", "start_from=other")
    assert "needs it" in refusal("delete", "first", "--yes")
    assert sha256("--resume", "long") == undisturbed


def test_weights_in_the_project_move_with_it(project):
    project.after(first_run)
    command("export", "first", "--to", "export")
    own = ("--set", "model={backbone: {name: open_clip, params: {weights: export/backbone}}}", "--name", "own")
    sha256(FILE, *own)
    answers = quorate.load("own").predict_proba("images/flat/blue/000.png")
    project.move()
    assert (quorate.load("own").predict_proba("images/flat/blue/000.png") == answers).all()
    sha256(FILE, *own, "--set", "rounds.versions=4")
    assert quorate.load("own").predict("images/flat/blue/000.png")


def test_seeds_from_before_and_after_a_move_are_one_group(project):
    project.after()
    command("run", FILE, "--seeds", "0")
    project.move()
    assert len(json.loads(command("run", FILE, "--seeds", "0..1", "--json"))["groups"]) == 1


def test_a_renamed_run_is_called_by_its_present_name(project):
    project.after(first_run)
    command("export", "first", "--to", "export")
    Path("runs/first").rename("runs/kept")
    for said in (command("report", "kept"), command("report", "kept", "--verbose"), command("runs")):
        assert "kept" in said and not re.search(r"quorate \w+ first", said)
    assert "quorate export kept" in command("report", "kept", "--verbose")
    assert quorate.load("kept").name == "kept"
    assert json.loads(command("evaluate", "kept", "images", "--json"))["model"] == "kept@3"
    with pytest.raises(ConfigError, match="runs/kept"):
        _ = quorate.load("export").accuracy
    assert "run kept has no owner" in refusal("predict", "kept", "images", "--owner", "nobody")
    exported = find_adapter(Path("export"))
    assert starting_model.split_of(starting_model.read(exported), exported) == read_split(Path("runs/kept"))
    for arguments in (["--resume", "kept"], [FILE, "--name", "kept"]):
        assert "start_from=kept" in refusal("run", *arguments)


@pytest.mark.parametrize("stored", ["/gone/project/data/images", r"C:\Users\me\project\data\images"])
def test_the_longest_part_of_a_path_that_is_in_the_project_comes_first(tmp_path, stored):
    for folder in ("data/images", "images"):
        (tmp_path / folder).mkdir(parents=True)
    found = [places["root"] for places in guesses({"root": stored}, tmp_path)]
    assert found == [str(tmp_path / "data/images"), str(tmp_path / "images"), stored, str(tmp_path)]
