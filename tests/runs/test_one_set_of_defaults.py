"""Every experiment gets the same defaults, is resolved once, and reaches the store and the workers complete."""

import json
from pathlib import Path

import pytest
import yaml
from pydantic import BaseModel

import quorate
from quorate.api.functions import resolved
from quorate.data.class_names import PUBLISHED
from quorate.orchestrator.experiment.shipped import shipped_files
from tests.support.hospitals import BACKBONE, SITES, Federation, painted
from tests.support.layouts import photos
from tests.support.product import Experiment, FileBlobs, keys, read
from tests.support.toys import paint

DATA = {"params": {"root": "images"}, "partition": "by_domain"}
SHORT = {"name": "short", "data": DATA, "method": "logistic"}
PAPERS = ("pacs", "pacs_folder", "vlcs", "office_home", "domainnet")


@pytest.fixture(autouse=True)
def own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize("method", ["fedclip", "logistic"])
def test_the_key_defaults_changes_no_setting(method):
    paint(Path("images"), per_class=5)

    def experiment(**more):
        Path("short.yaml").write_text(yaml.safe_dump(SHORT | {"model": BACKBONE, "method": method} | more))
        return read("short.yaml", None, {}).model_dump()

    assert experiment() == experiment(defaults="0.39") == experiment(defaults="0.4")


@pytest.mark.parametrize(("value", "count"), [("0.39", 0), (0.39, 0), ("0.3", 1), (0.4, 1), ("0.38", 1), ("next", 1)])
def test_any_value_of_defaults_but_the_last_gets_one_line(value, count):
    notes = resolved("starter", None, {"defaults": value}).notes
    assert len(notes) == count and all("no longer applies" in note and "\n" not in note for note in notes)


def test_a_file_without_a_backbone_gets_the_one_that_init_chooses():
    photos("images/{owner}/{label}/{i}.png", owner=SITES, label=("benign", "malignant"))
    found, by_init = resolved(SHORT, None, {}), read(quorate.init("images", verbose=False), None, {})
    assert found.experiment.model == by_init.model
    assert [note for note in found.notes if PUBLISHED in note]


def test_icons_get_the_bundled_backbone_and_sites_the_published_one():
    assert read(SHORT | {"data": "icons"}, None, {}).model.backbone.name == "small"
    at_sites = read({"sites": SITES, "method": "logistic"}, None, {})
    assert at_sites.model.backbone.params["repo"].startswith(f"{PUBLISHED}@")


def test_a_file_without_a_backbone_takes_that_of_the_model_that_it_starts_from():
    paint(Path("images"), per_class=5)
    quorate.run(SHORT, model=BACKBONE, rounds={"versions": 1}, evaluate={"alone": False}, verbose=False)
    assert read(SHORT, None, {"start_from": "runs/short"}).model.backbone.name == BACKBONE


@pytest.mark.parametrize("name", shipped_files())
def test_a_shipped_experiment_names_its_backbone_and_no_defaults(name):
    written = yaml.safe_load(shipped_files()[name].read_text())
    assert "model" in written and "defaults" not in written


@pytest.mark.parametrize("name", PAPERS)
def test_an_experiment_of_the_paper_keeps_its_settings(name):
    e = read(name, None, {})
    backbone, rounds = e.model.backbone.params, e.rounds
    assert (backbone["precision"], backbone["reduced_decoding"]) == ("fp32", False)
    assert e.method.params == {"preset": "paper"}
    assert not (e.use_all_labels or e.model.inner_blocks or e.model.standardise or e.model.zero_shot_for_visitors)
    assert not (rounds.keep_latest or rounds.min_updates or rounds.max_staleness or rounds.tolerance)


@pytest.mark.parametrize("privacy", [None, {"epsilon": 3, "unit": "image"}])
def test_the_file_of_a_simulation_gets_the_defaults_of_private_sites_if_those_are_added(privacy):
    paint(Path("images"), per_class=5)
    quorate.run(SHORT, model=BACKBONE, privacy=privacy, rounds={"versions": 1}, verbose=False)
    copied = {"evaluate": yaml.safe_load(Path("runs/short/experiment.yaml").read_text())["evaluate"]}
    private = {"sites": SITES, "model": BACKBONE, "method": "logistic", "privacy": {"epsilon": 3, "unit": "image"}}
    scores = read(private | copied, None, {}).evaluate
    assert scores.noisy_scores and not scores.per_class


def left_out(model: BaseModel, values: dict) -> set[str]:
    """The keys of a model and of its sections that these values lack."""
    lacking = type(model).model_fields.keys() - values.keys()
    for key, section in model:
        if isinstance(section, BaseModel) and key in values:
            lacking |= {f"{key}.{inner}" for inner in left_out(section, values[key])}
    return lacking


@pytest.mark.parametrize("masks", [None, True])
def test_the_store_and_the_workers_get_every_key_of_the_resolved_experiment(masks, tmp_path):
    document = {"sites": SITES, "model": BACKBONE, "method": "fedclip", "secure_aggregation": masks}
    asked = read(document, "r", {"rounds": {"versions": 2}})
    sites = Federation(tmp_path, painted(tmp_path / "images"))
    sites.stop_at(asked, 1)  # a finished run deletes what it has sent
    blobs = FileBlobs(tmp_path / "blobs")
    stored = json.loads(blobs.read(keys.experiment("r"), limit=100_000))
    assert Experiment.from_stored(stored).model_dump() == asked.model_dump()
    assert left_out(asked, stored) <= {"legacy"}
    settings = [json.loads(blobs.read(task.setting.blob.key, limit=100_000)) for task in sites.sent]
    assert settings and all(setting["experiment"] == stored for setting in settings)
