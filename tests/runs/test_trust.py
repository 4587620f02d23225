"""Whole runs on data that leak, that contradict themselves, or whose sites name a class differently."""

import csv
import math
from dataclasses import replace
from pathlib import Path
from unittest.mock import MagicMock, Mock

import numpy as np
import pytest
from PIL import Image

import quorate
from quorate.learning.linear.own_model import OutOfTime
from quorate.orchestrator.outcome._trust import trust_at
from quorate.orchestrator.storage._deletion import site_files
from quorate.orchestrator.storage.kept_versions import evaluations_up_to, journal
from quorate.workers.scoring import _copy_search
from tests.support.hospitals import JOINT_ONLY
from tests.support.label_check import as_at_sites
from tests.support.product import Evaluations, KeptResults, model_card, read_journal, run_folder
from tests.support.site_federation import TOY, Federation, command
from tests.support.toys import paint

ALARM = "test images have a near copy in training"


@pytest.fixture(autouse=True)
def here(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))


@pytest.fixture
def unsplit(monkeypatch):
    """The split misses all near copies, as it does those that only features show."""
    monkeypatch.setattr("quorate.data.splitting.run_split.with_near_copies", lambda images, *_: images)


def run(backbone="small", partition=None, **changes):
    data = {"name": "folder", "params": {"root": "images"}}
    data["partition"] = partition or {"name": "iid", "params": {"clients": 3}}
    asked = {
        "name": "r", "model": {"backbone": {"name": backbone}}, "method": "logistic", "data": data,
        "rounds": {"versions": 3, "in_flight": 3, "quorum": 3, "floor": 2}, "evaluate": JOINT_ONLY,
    }  # fmt: skip
    return quorate.run(asked | changes, verbose=False)


def draw(folder, kind, originals):
    """Variants of random pictures, under names that say nothing. Returns the original of each file."""
    random, origins = np.random.default_rng(0), {}

    def picture(pixels):
        return Image.fromarray(pixels.clip(0, 255).astype("u1")).resize((64, 64))

    for number in range(originals):
        scene = random.integers(0, 256, (8, 8, 3))
        variants = {
            "frames": [picture(0.8 * scene + 0.2 * random.integers(0, 256, scene.shape)) for _ in range(8)],
            "slices": [picture(scene[:6, :6, 0] + random.normal(0, 10, (6, 6))) for _ in range(8)],
            "mirrored": [picture(scene), *(picture(scene).transpose(way) for way in (0, 1, 3))],
            "independent": [picture(scene)],
        }
        for variant in variants[kind]:
            file = Path(folder, ("cat", "dog")[number % 2], f"{random.bytes(6).hex()}.jpg").absolute()
            file.parent.mkdir(parents=True, exist_ok=True)
            variant.save(file)
            origins[str(file)] = number
    return origins


@pytest.mark.parametrize(("kind", "originals"), [("frames", 12), ("slices", 12), ("mirrored", 24)])
def test_variants_without_names_are_on_one_side_of_the_split(kind, originals):
    draw("images", kind, originals)
    report = run().details
    assert report.trust.near_copies.found < 0.05 * report.trust.near_copies.searched and report.headline.score


@pytest.mark.parametrize(("kind", "originals"), [("frames", 12), ("slices", 12), ("mirrored", 24)])
def test_variants_that_remain_leave_no_accuracy_but_true_examples(kind, originals, unsplit):
    origins = draw("images", kind, originals)
    result = run()
    facts = run_folder.read_run_adapter(result.folder).facts
    card = model_card.write(model_card.CardData(facts, result.details, read_journal(result.folder), None, 0))
    report = command("report", "r", "--verbose").output
    assert ALARM in command("report", "r").output
    assert result.details.headline.score is None and result.details.accuracy.mean is None
    assert "--role group=" in " ".join(report.split())
    assert ALARM in result.verdicts[0] and ALARM in card and ALARM in report and "near_copies/r.csv" in report
    _, *pairs = csv.reader(Path("cache/.near_copies/r.csv").read_text().splitlines())
    assert len(pairs) == result.details.trust.near_copies.found
    assert np.mean([origins[test] == origins[copy] for test, copy in pairs]) > 0.9


def test_a_video_is_found_although_one_of_its_frames_has_another_label(unsplit):
    for file in {number: Path(file) for file, number in draw("images", "frames", 12).items()}.values():
        file.rename(Path("images", {"cat": "dog", "dog": "cat"}[file.parent.name], file.name))
    copies = run().details.trust.near_copies
    assert copies.is_inflated and copies.found > 0.7 * copies.searched


def test_independent_pictures_raise_none_and_a_run_that_may_stop_early_searches_once(monkeypatch):
    draw("images", "independent", 96)
    search, calls = _copy_search.feature_points, []
    monkeypatch.setattr(_copy_search, "feature_points", lambda *x: calls.append(sum(map(len, x))) or search(*x))
    copies = run(evaluate=JOINT_ONLY | {"every": 1, "patience": 5}).details.trust.near_copies
    assert copies.searched > 15 and not copies.is_inflated and calls == [96]


def test_a_site_sends_counts_and_keeps_the_names(tmp_path, unsplit):
    origins = draw(tmp_path / "north" / "images", "frames", 12)
    federation = Federation(tmp_path)
    copies = federation.run().report.trust.near_copies
    assert copies.is_inflated and "north" in copies.owners
    assert (tmp_path / "north/private/.near_copies/r.csv").is_file()
    assert any(
        part.files for part in site_files(tmp_path / "north/private", "r", keep_result=False) if "near" in part.what
    )
    sent = b"".join(federation.received["north"])
    assert not any(Path(file).stem.encode() in sent for file in origins)


def test_with_privacy_per_image_the_counts_stay_in_the_result_of_the_site(tmp_path):
    draw(tmp_path / "north" / "images", "frames", 12)
    federation = Federation(tmp_path)
    report = federation.run(method={"name": "clipped_logistic"}, privacy={"epsilon": 8, "unit": "image"}).report
    assert report.trust is None and b"near_copies" not in b"".join(federation.received["north"])
    kept = journal(evaluations_up_to(KeptResults(tmp_path / "north/private"), "r", report.version))
    assert trust_at(Evaluations(kept), report.version).near_copies.is_inflated


def test_a_search_that_runs_out_of_time_reports_nothing_and_the_run_finishes(monkeypatch):
    draw("images", "frames", 6)
    of = _copy_search.CopySearch.of
    monkeypatch.setattr(_copy_search.CopySearch, "of", lambda *given: replace(of(*given), due=-math.inf))
    report = run(TOY).details
    assert report.status == "finished" and report.trust is None


def test_a_search_that_is_late_stops_encoding_the_other_owners(monkeypatch):
    monkeypatch.setattr(_copy_search, "IMAGES_AT_ONCE", 4)
    monkeypatch.setattr(_copy_search, "_check_time", Mock(side_effect=[None, OutOfTime]))
    owners, resources = [Mock(images="ab") for _ in range(6)], Mock()
    resources.encode.return_value, resources.features_of.return_value = 0, (MagicMock(), 0)
    with pytest.raises(OutOfTime):
        list(_copy_search.CopySearch("r", Mock(dim=4), resources, owners)._embeddings(owners, until=0))
    assert [call.args[1] for call in resources.encode.call_args_list] == [owners[:2]]


def test_the_largest_owner_is_named_and_personal_models_do_not_hide_the_joint_one(monkeypatch):
    as_at_sites(monkeypatch)
    for seed, (owner, count) in enumerate((("big", 160), ("north", 40), ("south", 40))):
        random = np.random.default_rng(seed)
        for name, colour in zip(
            ("red", "blue")[:: -1 if owner == "big" else 1], ((200, 40, 40), (40, 40, 200)), strict=True
        ):
            Path("images", owner, name).mkdir(parents=True)
            for i, pixels in enumerate(random.normal(colour, 30, (count, 8, 8, 3))):
                Image.fromarray(pixels.clip(0, 255).astype("u1")).save(f"images/{owner}/{name}/{i}.png")
    with pytest.raises(quorate.RunFailed):
        run(TOY, {"name": "by_domain"}, evaluate={"personal": True})
    said = quorate.load("r").verdicts
    assert said[0] == "the labels of big contradict those of north, south: blue and red seem to be exchanged"
    assert "the joint model is far worse than the owners' own at north, south" in said


def test_a_run_warns_of_a_class_of_one_site_and_the_line_that_it_names_mends_that(tmp_path):
    paint(tmp_path / "north" / "images", domains=("flat",), per_class=10)
    (blue,) = (tmp_path / "north").rglob("blue")
    blue.rename(blue.with_name("blue things"))
    outcome = Federation(tmp_path).run()
    assert any('`classes: {"blue things": "blue"}`' in warning for warning in outcome.report.warnings)
    mended = Federation(tmp_path, data={"params": {"root": "images", "classes": {"blue things": "blue"}}}).run("again")
    assert len(mended.report.classes) == len(outcome.report.classes) - 1
    assert not any("has the class" in warning for warning in mended.report.warnings)
