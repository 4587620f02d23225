"""A row names its image by its path or by its content. Any other match needs the user's word."""

import hashlib
import shlex
import shutil
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner

from quorate import DataError
from quorate.cli.init import init
from quorate.data.reading.unsure import Unsure
from quorate.discovery.options import Question
from tests.support.layouts import expand, few_pictures, found_unasked, photos, table
from tests.support.reading import read_data, read_table

__all__ = ["few_pictures"]

PETS = ("cat", "dog")


@pytest.fixture(autouse=True)
def _here(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def labels(images):
    names = (path.absolute().relative_to(Path("data").absolute()).as_posix() for path in images.paths)
    return {name: images.classes[i] for name, i in zip(names, images.labels, strict=True)}


def pets(template, numbers=range(12)):
    return {template.format(i): PETS[i % 2] for i in numbers}


def write(rows, file="data/labels.csv"):
    table(file, "path,label", *map(",".join, rows.items()))


@pytest.mark.parametrize(
    "cell", ["scans/{}.png", "./scans/{}.png", "scans\\{}.png", "scans/{}", "../data/scans/{}.png"]
)
def test_a_path_from_the_table_needs_no_option(cell):
    photos("data/scans/{i}.png", i=range(12))
    write(pets(cell))
    assert labels(found_unasked("data").images) == pets("scans/{}.png")


@pytest.mark.parametrize("words", ["data", "data/tables/labels.csv --root data"])
def test_a_path_from_the_named_folder_needs_no_option(words):
    photos("data/scans/{i}.png", i=range(12))
    write(pets("scans/{}.png"), "data/tables/labels.csv")
    assert labels(found_unasked(*words.split()).images) == pets("scans/{}.png")


def test_a_path_that_leads_to_two_images_is_refused():
    photos("data/{k}{i}.png", k=["", "north/"], i=range(12))
    write(pets("{}.png"), "data/north/labels.csv")
    with pytest.raises(DataError, match=r"may mean 0.png or north/0.png"):
        read_table("data/north/labels.csv", root="data")


@pytest.mark.parametrize("cell", ["{}.dcm", "/mnt/old/scans/{}.png", "D:\\old\\{}.png", "scans/{}.PNG", "scans/{}.dcm"])
def test_any_other_match_stops_until_the_user_asks_for_it(cell):
    photos("data/scans/{i}.png", i=range(12))
    write(pets(cell))
    with pytest.raises(Question, match=r"row 2: .*scans/0\.png.*--match name") as asked:
        found_unasked("data")
    assert "--match path" not in str(asked.value)  # it would leave nothing
    assert labels(found_unasked("data", "--match", "name").images) == pets("scans/{}.png")
    with pytest.raises(Unsure, match="match: name"):
        read_table("data/labels.csv", root="data")
    assert labels(read_table("data/labels.csv", root="data", match="name")) == pets("scans/{}.png")


def test_a_further_table_of_labels_needs_the_same_word():
    photos("data/scans/{i}.png", i=range(12))
    write(pets("{}.png"))
    params = {"root": "data", "roles": {"class": "labels.csv:label"}, "tables": {"labels.csv": {"key": "path"}}}
    with pytest.raises(Unsure):
        read_data("folder", **params)
    assert labels(read_data("folder", match="name", **params)) == pets("scans/{}.png")


def test_init_prints_whole_commands_that_work(monkeypatch):
    photos("data/scans/{i}.png", i=range(12))
    write(pets("old/{}.png"))
    monkeypatch.setattr(sys, "argv", ["quorate", "init", "data", "--to", "my file.yaml"])
    said = CliRunner().invoke(init, sys.argv[2:]).stderr
    command = next(shlex.split(line) for line in said.splitlines() if line.endswith("--match name"))
    assert CliRunner().invoke(init, command[2:]).exit_code == 0 and Path("my file.yaml").exists()


@pytest.mark.parametrize("words", [[], ["--match", "name"]])
@pytest.mark.parametrize("inner", ["", "images/"])
def test_the_labels_of_a_missing_folder_go_to_no_namesake(words, inner):
    photos(f"data/{{day}}/{inner}{{i}}.png", day=["tuesday"], i=range(24))
    write(pets(f"tuesday/{inner}{{}}.png") | pets(f"monday/{inner}{{}}.png", range(12, 24)))
    result = found_unasked("data", *words)
    assert labels(result.images) == pets(f"tuesday/{inner}{{}}.png") and "monday" in result.said


def test_another_machines_root_does_not_hide_a_missing_folder():
    photos("data/tuesday/{i}.png", i=range(12))
    photos("data/wednesday/{i}.png", i=range(12, 24))
    write(pets("D:/x/tuesday/{}.png") | pets("D:/x/monday/{}.png", range(12, 24)))
    assert labels(found_unasked("data/labels.csv", "--match", "name").images) == pets("tuesday/{}.png")


def test_a_deleted_file_is_not_replaced_by_its_namesake_in_a_subfolder():
    photos("data/{i}.png", i=range(1, 12))
    photos("data/tuesday/0.png")
    write(pets("{}.png"))
    with pytest.raises(Question, match=r"tuesday/0\.png"):
        found_unasked("data")
    assert labels(found_unasked("data", "--match", "path").images) == pets("{}.png", range(1, 12))


def test_an_experiment_with_a_root_stops_when_its_folder_is_replaced():
    photos("data/card2/{i}.png", i=range(12))
    write(pets("card1/{}.png"))
    with pytest.raises(Unsure, match=r"card1/0\.png.*card2/0\.png"):
        read_table("data/labels.csv", on_unreadable="skip", root="data")


def test_an_owner_whose_images_are_gone_takes_none_of_the_others():
    for owner in ("east", "north", "south"):
        photos(f"data/{owner}/images/{{i}}.png", i=range(12))
        write(pets("images/{}.png"), f"data/{owner}/labels.csv")
    shutil.rmtree("data/south/images")
    with pytest.raises(Question, match="--match path"):
        found_unasked("data")
    assert labels(found_unasked("data", "--match", "path").images) == pets("east/images/{}.png") | pets(
        "north/images/{}.png"
    )


def test_the_patients_of_one_owner_do_not_label_those_of_another():
    photos("data/{o}/P{i}/a.png", o=["north", "south"], i=range(12))
    table("data/patients.csv", "site,id,grade", *(f"north,P{i},{PETS[i % 2]}" for i in range(12)))
    assert labels(found_unasked("data", "--role", "class=patients.csv:grade").images) == pets("north/P{}/a.png")


def hashed(rows):
    contents = {name: Path("data", name).read_bytes() for name in rows}
    lines = (f"{name},{rows[name]},{hashlib.sha256(own).hexdigest()},{len(own)}" for name, own in contents.items())
    table("data/labels.csv", "path,label,sha256,bytes", *lines)


@pytest.mark.parametrize("source", ["data", "data/labels.csv"])
def test_a_stored_hash_follows_its_image_and_refuses_another_at_its_path(source):
    photos("data/card1/{i}.png", i=range(12))
    hashed(pets("card1/{}.png"))
    Path("data/kept").mkdir()
    for i in range(10):
        Path(f"data/card1/{i}.png").rename(f"data/kept/x{i}.png")
    shutil.rmtree("data/card1")
    for new, name in zip(photos("other/{i}.png", i=range(12)), expand("data/card1/{i}.png", i=range(12)), strict=True):
        Path(name).parent.mkdir(exist_ok=True)
        new.rename(name)
    result = found_unasked(source, "--match", "name", "--column", "label=label")
    assert labels(result.images) == labels(read_table("data/labels.csv")) == pets("kept/x{}.png", range(10))
    assert "card1/10.png" in result.finding("rows without their content").text


def test_a_stored_hash_finds_its_image_in_the_named_folder():
    photos("data/card1/{i}.png", i=range(12))
    hashed(pets("card1/{}.png"))
    Path("tables").mkdir()
    Path("data/labels.csv").rename("tables/labels.csv")
    Path("data/card1").rename("data/kept")
    assert labels(found_unasked("tables/labels.csv", "--root", "data").images) == pets("kept/{}.png")


def test_a_table_whose_hashed_images_are_all_gone_labels_nothing():
    photos("data/card1/{i}.png", i=range(12))
    hashed(pets("card1/{}.png"))
    shutil.rmtree("data/card1")
    photos("data/card2/{i}.png", i=range(12))
    with pytest.raises(DataError, match="sha256"):
        found_unasked("data", "--match", "name")
    with pytest.raises(DataError, match="sha256"):
        read_table("data/labels.csv", root="data", match="name")
