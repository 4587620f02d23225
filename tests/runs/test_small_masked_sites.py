"""Three sites at the level `masks` with one batch of 40 labels each, which is too little for a test."""

import re
from pathlib import Path

import pytest
import yaml

from tests.support.chosen_images import Row, labelled
from tests.support.hospitals import BACKBONE, SITES, Federation, joint_only
from tests.support.masked_sites import enrolled
from tests.support.product import Data, run_document
from tests.support.site_federation import command

CLASSES = ("basophil", "eosinophil", "lymphocyte", "monocyte", "neutrophil")
COUNTS = {"east": (1, 3, 10, 15, 11), "north": (0, 17, 3, 2, 18), "south": (0, 3, 14, 4, 19)}


def one_batch(site):
    labels = [name for name, count in zip(CLASSES, COUNTS[site], strict=True) for _ in range(count)]
    return [Row(f"{i}.png", label, "active" if i % 5 else "random") for i, label in enumerate(labels)]


@pytest.mark.parametrize("named", [None, CLASSES], ids=["found", "named"])
def test_the_result_says_what_is_missing_and_advises_no_merge(named, tmp_path):
    settings = enrolled(tmp_path, SITES)
    for site in SITES:
        settings[site]["data"] = Data(
            name="csv", params={"file": str(labelled(tmp_path / "a" / site, one_batch(site)))}
        )
    experiment = joint_only(secure_aggregation=True, model={"backbone": BACKBONE, "classes": named})
    outcome = Federation(tmp_path, tmp_path / "a", settings=settings).run(experiment)
    document = run_document.of_run(outcome.report, outcome.events)
    assert outcome.report.status == "finished" and "too small" in document.first_screen[0]
    assert not any("site.yaml" in worry for worry in document.worries)
    said = next(point.text for point in document.points if point.label == "Images:")
    images, *origins = map(int, re.findall(r"\d+", said.replace("3 owners", "")))
    assert images == sum(origins) < 120 and "left out at east, north, south" in said
    assert ("basophil" in said) == bool(named)  # the model has this class, but has learned nothing of it


def test_images_for_the_test_count_also_if_their_site_cannot_learn_their_class(tmp_path):
    settings = enrolled(tmp_path, SITES)
    for site in SITES:
        rows = one_batch(site) + [Row(f"t{i}.png", "monocyte", "test") for i in range(6)]
        rows = [row._replace(selection="active") if row.selection == "random" else row for row in rows]
        settings[site]["data"] = Data(name="csv", params={"file": str(labelled(tmp_path / "a" / site, rows))})
    outcome = Federation(tmp_path, tmp_path / "a", settings=settings).run(joint_only(secure_aggregation=True))
    assert outcome.report.headline.images == 18


def test_the_check_of_a_site_names_the_classes_that_stay_out_and_does_not_count_them(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    table = labelled(tmp_path / "north", one_batch("north"))
    said = {}
    for level in ("masks", "none"):
        site = {"data": {"name": "csv", "params": {"file": str(table)}}, "policy": {"protection": level}}
        Path("site.yaml").write_text(yaml.safe_dump(site))
        said[level] = command("check", "site.yaml").output.splitlines()
    (warning,) = (line for line in said["masks"] if "lymphocyte" in line)
    assert "stay out" in warning and "monocyte" in warning and "neutrophil" not in warning
    assert not any("stay out" in line for line in said["none"])
