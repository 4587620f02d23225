"""What commit c5c30ad1 stored opens whole. `tests/support/stored_format_12.py` describes the sample."""

import json
import re
from io import BytesIO
from pathlib import Path

import pytest
import yaml
from PIL import Image

import quorate
from quorate.data.image_contents import KEY_LENGTH, content_of
from quorate.data.image_list_cache import ImageListCache
from quorate.data.thumbnails import Thumbnails
from quorate.orchestrator.run import stored_experiment
from tests.support.hospitals import SITES
from tests.support.labelling import rows_of
from tests.support.objectives import command
from tests.support.product import read
from tests.support.stored_format_11 import assert_answers, assert_says, fail_if_paused, spent
from tests.support.stored_format_12 import FILES, IMAGE, SAMPLE, open_simulations, open_sites
from tests.support.stored_samples import open_sample


@pytest.fixture
def expected(tmp_path, monkeypatch):
    return open_simulations(tmp_path, monkeypatch)


@pytest.fixture
def stored(tmp_path, monkeypatch):
    return open_sites(tmp_path, monkeypatch)


def sides(record, images):
    """For each image of a folder, whether a record of a split tests on it, and whether it learns from it."""
    parts = json.loads(Path(record).read_text())["keys"]
    keys = {part: re.findall("." * KEY_LENGTH, joined) for part, joined in parts.items()}
    found = {file: {part for part in keys if content_of(file) in keys[part]} for file in Path(images).rglob("*.png")}
    assert found and all(found.values())
    return {file: ("test" in parts, bool(parts & {"train", "val"})) for file, parts in found.items()}


def by_picture(found):
    """The sides after each picture has become one unit. It leaves the test if any of its files was learned."""
    pictures = {file: Image.open(BytesIO(file.read_bytes())).convert("RGB").tobytes() for file in found}
    learned = {pictures[file] for file, (_, is_learned) in found.items() if is_learned}
    return {file: (False, True) if pictures[file] in learned else own for file, own in found.items()}


def sides_at(site, run):
    return sides(f"{site}/.splits/{run}.json", f"../images/{site}")


def spending(site):
    return list(map(spent, json.loads(command("ledger", "--data", f"{site}.yaml", "--json"))))


@pytest.mark.parametrize("name", FILES)
def test_a_run_has_its_report_its_audit_and_its_model(expected, name):
    for run in (f"{name}-finished", f"{name}-interrupted"):
        assert_says(json.loads(command("report", run, "--json")), expected["runs"][run]["report"])
        assert "none missing" in command("audit", run)
        assert_answers(run, expected["runs"][run]["top"], IMAGE)


@pytest.mark.parametrize("name", FILES)
def test_an_interrupted_run_ends_as_it_did_then(expected, name):
    run, then = f"{name}-interrupted", expected["resumed"][name]
    report = json.loads(command("run", "--resume", run, "--json"))
    assert (report["status"], report["version"], report["encodes"]) == ("finished", then["version"], 0)
    assert_says(report["ledger"], then["ledger"])
    assert_says(report["accuracy"]["final"], then["accuracy"]["final"])
    assert sides(f"runs/{run}/split.json", "images") == sides(f"runs/{name}-finished/split.json", "images")
    assert "none missing" in command("audit", run)
    if name == "default":  # the others draw new noise
        assert_answers(run, expected["runs"]["default-finished"]["top"], IMAGE)


@pytest.mark.usefixtures("expected")
@pytest.mark.parametrize("name", FILES)
def test_a_run_that_starts_from_a_stored_one_keeps_the_side_of_every_image(name):
    values = yaml.safe_load(Path(f"{name}.yaml").read_text())
    quorate.run(values | {"start_from": f"{name}-finished"}, name="next", verbose=False)
    before = sides(f"runs/{name}-finished/split.json", "images")
    assert sides("runs/next/split.json", "images") == (by_picture(before) if name == "pictures" else before)


@pytest.mark.usefixtures("expected")
def test_the_cache_has_its_listings_and_its_thumbnails():
    images = sorted(Path("images").rglob("*.png"))
    lists = ImageListCache(Path("cache/listings"))
    listed = [lists.load(file.name.removesuffix(".json.gz")) for file in lists.folder.iterdir()]
    assert [sorted(one.paths) for one in listed] == [images] * 2 * len(FILES)
    gone = dict.fromkeys(map(content_of, images), "gone.png")
    assert Thumbnails(Path("cache")).sketches(gone).keys() == gone.keys()


def test_an_export_answers_as_it_did(tmp_path, monkeypatch):
    expected = open_sample(SAMPLE, tmp_path, monkeypatch)
    assert_answers("exported", expected["exported"], IMAGE)


def test_labelling_goes_on_with_its_table_and_its_batch(expected):
    before = rows_of(Path("archive/labels.csv"))
    with pytest.warns(UserWarning, match="patients"):
        assert [image.name for image in quorate.next_images("archive")] == expected["next_images"]
    assert rows_of(Path("archive/labels.csv")) == before


def test_runs_at_sites_have_their_reports_their_models_and_their_ledgers(stored):
    for run, then in stored.expected["runs"].items():
        assert_says(json.loads(command("report", run, "--json")), then["report"])
        assert_answers(run, then["top"], f"../{IMAGE}")
    for site, then in stored.expected["ledgers"].items():
        assert_says(json.loads(command("ledger", "--data", f"{site}.yaml", "--json")), then)


@pytest.mark.parametrize("by", ["file", "name"])
def test_a_run_at_sites_ends_with_the_same_sides_and_without_a_second_charge(stored, by):
    before = {site: sides_at(site, "r") for site in SITES}
    experiment = stored.experiment if by == "file" else stored_experiment(stored.sites.runtime(), "r")
    report = stored.sites.run(experiment, watch=fail_if_paused).report
    assert (report.status, report.version) == ("finished", 4)
    assert {site: sides_at(site, "r") for site in SITES} == before
    for site, then in stored.expected["resumed_ledgers"].items():
        assert_says(spending(site), list(map(spent, then)))


def test_a_run_at_sites_that_starts_from_a_stored_one_keeps_its_sides_and_its_spending(stored):
    experiment = read(stored.values | {"start_from": "finished"}, "next", {})
    assert stored.sites.run(experiment, name="next", watch=fail_if_paused).report.status == "finished"
    for site, then in stored.expected["ledgers"].items():
        before = sides_at(site, "finished")
        assert sides_at(site, "next") == (by_picture(before) if site == "east" else before)
        assert_says(spending(site)[:-1], list(map(spent, then)))
