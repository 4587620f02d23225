"""What the first descriptions of the sites must be: a site that does not fit is refused, and the others begin."""

from pathlib import Path

import pytest

from quorate.orchestrator.engine.effects import first_version
from quorate.plugin import Choice
from quorate.schemas.experiment import Model
from tests.support.embedded import run
from tests.support.late_site import LIES, Broker, Lie, described, go, unable
from tests.support.product import Split
from tests.support.small_runs import events, small
from tests.support.toys import paint

FIRST: dict[str, tuple[Lie, str]] = {
    **{name: LIES[name] for name in ("name", "held out", "site", "nothing", "unreadable", "failure")},
    "foreign": (lambda t, s: described(t, s, clients={"other.x": Split(train=1)}), "is not named after the site"),
    "alike": (lambda t, s: described(t, s, classes=("amber", " Amber")), "'Amber' and 'amber' differ in case only"),
}


@pytest.fixture(scope="module")
def images(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return paint(tmp_path_factory.mktemp("images"))


@pytest.mark.parametrize("lie", FIRST)
def test_a_site_that_does_not_fit_is_refused_and_the_others_begin(images: Path, tmp_path: Path, lie: str) -> None:
    tell, says = FIRST[lie]
    outcome = go(tmp_path, images, broker=Broker(opens=0), lie=tell)
    (refused,) = events(outcome.events, "refused")
    assert (refused.version, refused.facts["site"]) == (0, "late") and says in refused.facts["reason"]
    assert (outcome.report.status, outcome.report.version) == ("finished", 6)
    assert set(outcome.report.ledger) == {"early.flat-0"}


def test_a_site_that_fails_again_and_again_is_left_for_later_and_the_others_begin(images: Path, tmp_path: Path) -> None:
    outcome = go(tmp_path, images, broker=Broker(opens=0), lie=unable)
    assert (outcome.report.status, outcome.report.version) == ("finished", 6)
    assert set(outcome.report.ledger) == {"early.flat-0"}
    alone = go(tmp_path / "alone", images, broker=Broker(opens=0), lie=unable, floor=2)
    assert alone.report.status == "failed"
    assert "describe failed at late (3 attempts)" in alone.report.reason and "out of memory" in alone.report.reason


@pytest.mark.parametrize("lie", ["name", "failure"])
def test_a_run_of_too_few_clients_fails_with_the_reason_of_a_refusal(images: Path, tmp_path: Path, lie: str) -> None:
    tell, says = FIRST[lie]
    outcome = go(tmp_path, images, broker=Broker(opens=0), lie=tell, floor=2)  # early.flat-0 alone remains
    assert outcome.report.status == "failed" and outcome.commit is None
    assert "late cannot take part: " in outcome.report.reason and says in outcome.report.reason


def test_of_two_backbones_neither_is_the_odd_one(images: Path, tmp_path: Path) -> None:
    outcome = go(tmp_path, images, broker=Broker(opens=0), lie=LIES["backbone"][0])
    assert outcome.report.status == "failed" and "hold 2 different backbones" in outcome.report.reason


def test_a_class_that_two_sites_write_in_another_case_is_one(images: Path, tmp_path: Path) -> None:
    outcome = go(tmp_path, images, broker=Broker(opens=0), lie=lambda t, s: described(t, s, classes=("AMBER",)))
    (began,) = events(outcome.events, "described")
    assert (outcome.report.status, began.facts["classes"]) == ("finished", ["AMBER", "blue", "green"])


def test_a_version_0_that_is_too_large_is_not_read(
    images: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(first_version, "LARGEST_STATE", 100)
    report = run(small(images), tmp_path).report
    assert report.status == "failed" and "version 0 is unreadable: " in report.reason and "too many" in report.reason


def test_classes_that_the_backbone_reads_alike_end_the_run_before_anybody_trains(tmp_path: Path) -> None:
    root = paint(tmp_path / "images")
    for folder in root.glob("*/*"):
        folder.rename(folder.with_name({"amber": "cat", "blue": "dog", "green": "cow"}[folder.name]))
    tiny = small(root).model_copy(update={"model": Model(backbone=Choice(name="tiny"))})
    report = run(tiny, tmp_path).report
    assert (report.status, report.version) == ("failed", 0)
    assert "the classes 'cat', 'cow' and 'dog' look the same to the CLIP tiny" in report.reason
    learns = tiny.model_copy(update={"method": Choice(name="fedavg")})
    outcome = run(learns, tmp_path, name="learns")
    (warned,) = events(outcome.events, "warned")
    assert outcome.report.status == "finished" and "does not know 'cat', 'cow' and 'dog'" in warned.facts["reason"]


def _cut(file: Path) -> Path:
    file.write_bytes(file.read_bytes()[:-30])
    return file


@pytest.mark.parametrize("method", [{"name": "fedclip"}, {"name": "fedavg", "params": {"adapter": "tower"}}])
def test_one_broken_image_ends_the_run_before_version_1_with_the_cure(
    tmp_path: Path, method: dict[str, object]
) -> None:
    root = paint(tmp_path / "images")
    broken = _cut(root / "noisy" / "blue" / "004.png")
    report = run(small(root, method=method), tmp_path).report
    assert (report.status, report.version) == ("failed", 0)
    assert f"cannot read {broken}: " in report.reason and "data.params.on_unreadable: skip" in report.reason


def test_a_broken_image_at_one_site_does_not_end_the_run_of_the_others(tmp_path: Path) -> None:
    root = paint(tmp_path / "images")
    _cut(root / "noisy" / "blue" / "004.png")  # of the site that is called late
    outcome = go(tmp_path, root)
    assert outcome.report.status == "finished"
    told = {e.facts["reason"] for e in events(outcome.events, "unevaluated", "lost") if e.client == "late.noisy-0"}
    assert told == {"DataError at site late: see the worker's log there"}
