"""A site compares a run with its own machine before it encodes."""

import re
import shutil
from types import SimpleNamespace

import pytest
from structlog.testing import capture_logs

from quorate.infra import memory
from quorate.plugin import Choice
from quorate.workers.execution import site_capacity
from tests.support.mini_clip import save_with_inner_blocks
from tests.support.product import Features
from tests.support.site_federation import Federation, ledger_of
from tests.support.toys import paint

ROUNDS = {"versions": 1, "keep_sums": True, "staleness": {"name": "constant"}}
LOGISTIC = {"method": {"name": "logistic"}, "evaluate": {"alone": False, "personal": False}, "rounds": ROUNDS}
FEATURES = 30 * 16 * 2
"""Bytes at a site: 30 images with 16 numbers in float16."""
REASON = "cannot take part: this site has too little memory for the features of its images"
MEMORY, DISK = "the run may not fit into memory", "features may not fit on disk"


@pytest.fixture
def machine(monkeypatch):
    def have(limit, swap=0, program=site_capacity.PROGRAM):
        monkeypatch.setattr(site_capacity, "PROGRAM", program)
        monkeypatch.setattr(memory, "memory_limit", lambda: limit)
        monkeypatch.setattr(memory, "swap_bytes", lambda: swap)

    have(8e9)
    return have


def logged(logs, event):
    return [line for line in logs if line["event"] == event]


def test_a_site_refuses_before_it_encodes_and_keeps_the_figures(tmp_path, machine, monkeypatch):
    machine(FEATURES - 1)
    encoded = []
    monkeypatch.setattr(Features, "images", lambda *given, **_: encoded.append(given))
    with capture_logs() as logs:
        outcome = Federation(tmp_path).run(**LOGISTIC)
    assert outcome.report.status == "failed" and outcome.commit is None and not encoded
    assert f"north {REASON} (give the site's worker more memory, or fewer images)" in outcome.report.reason
    [sent] = ledger_of(tmp_path / "north")
    assert sent.what == "refusal" and not re.search(r"[\d/]", sent.content["message"])
    assert [(line["needs"], line["allowed"]) for line in logged(logs, MEMORY)] == [("750 MB", "0.96 kB")] * 2


def test_the_run_goes_on_without_the_large_site(tmp_path, machine):
    machine(FEATURES)
    paint(tmp_path / "north/images", domains=("flat",), per_class=11)
    report = Federation(tmp_path).run(**LOGISTIC | {"rounds": ROUNDS | {"floor": 1, "quorum": 1}}).report
    assert report.status == "finished" and set(report.ledger) == {"south"}
    assert any("north" in text and "too little memory" in text for text in report.warnings)


@pytest.mark.parametrize(
    ("sizes", "warnings"),
    [([8e9], 0), ([4e8], 2), ([100, FEATURES], 2), ([FEATURES / 1.4, 0, 0], 2)],
    ids=["enough", "only the program is too large", "swap", "less than 1.5 times"],
)
def test_a_case_that_is_not_clear_is_at_most_a_warning(sizes, warnings, tmp_path, machine):
    machine(*sizes)
    with capture_logs() as logs:
        assert Federation(tmp_path).run(**LOGISTIC).report.status == "finished"
    assert len(logged(logs, MEMORY)) == warnings


def test_owners_that_several_workers_could_share_are_not_added_up(tmp_path, machine):
    machine(FEATURES)
    paint(tmp_path / "north/images", domains=("flat", "striped"))
    federation = Federation(tmp_path, data={"params": {"root": "images"}, "partition": "by_domain"})
    report = federation.run(**LOGISTIC | {"rounds": ROUNDS | {"in_flight": 3, "quorum": 3}}).report
    assert report.status == "finished" and len(report.ledger) == 3


def test_inner_blocks_count_and_are_named_as_the_cure(tmp_path, machine):
    save_with_inner_blocks(tmp_path / "vit")
    vit = Choice(name="open_clip", params={"weights": str(tmp_path / "vit")})
    federation = Federation(tmp_path)
    machine(30 * 2 * federation.workers["north"]._resources.features(vit).backbone.dim)
    reason = federation.run(model={"backbone": vit, "inner_blocks": True}, **LOGISTIC).report.reason
    assert f"{REASON} (set model.inner_blocks: false, or " in reason
    assert (
        federation.run("cured", model={"backbone": vit, "inner_blocks": False}, **LOGISTIC).report.status == "finished"
    )


def test_a_run_that_has_begun_goes_on(tmp_path, machine):
    federation = Federation(tmp_path)
    federation.run(**LOGISTIC)
    machine(1)
    assert federation.run(**LOGISTIC | {"rounds": ROUNDS | {"versions": 2}}).report.version == 2


def test_a_method_without_an_estimate_is_not_checked(tmp_path, machine):
    machine(1)
    method = {"name": "fedavg", "params": {"adapter": "tower"}}
    with capture_logs() as logs:
        report = Federation(tmp_path).run(**LOGISTIC | {"method": method}).report
    assert report.status == "finished" and not logged(logs, MEMORY)


@pytest.mark.usefixtures("machine")
def test_a_full_disk_is_a_warning_until_the_features_are_cached(tmp_path, monkeypatch):
    monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(free=FEATURES, total=10**9))
    federation = Federation(tmp_path)
    with capture_logs() as first:
        assert federation.run(**LOGISTIC).report.status == "finished"
    with capture_logs() as second:
        federation.run("again", **LOGISTIC)
    assert [line["needs"] for line in logged(first, DISK)] == ["1.2 kB"] * 2 and not logged(second, DISK)
