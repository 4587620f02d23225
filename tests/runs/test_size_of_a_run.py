"""The estimate of a run against what it takes, the runs that are refused for their size, and `use_all_labels: auto`."""

import shutil
from pathlib import Path
from types import SimpleNamespace

import pytest
import torch
import yaml

import quorate
from quorate import ConfigError, WorkerFault
from quorate.infra import memory
from quorate.infra.sites import calls
from quorate.orchestrator.engine.effects import first_version
from quorate.orchestrator.engine.effects.first_estimate import checked_estimate
from quorate.orchestrator.experiment import fold_rules, preflight
from quorate.orchestrator.experiment.estimate import SIGLIP_TOWER, Shapes, Tower, estimate, rounded
from quorate.schemas.splits import EarlierRun
from quorate.workers.execution.resources import Resources
from quorate.workers.execution.site_result import split_of
from tests.support.hospitals import JOINT_ONLY
from tests.support.product import Logistic, Split, plan, read_experiment, settings
from tests.support.site_federation import TOY, Federation, command
from tests.support.toys import experiment, paint

ROUNDS = {"versions": 2, "in_flight": 2, "quorum": 2, "floor": 2, "max_staleness": 0, "staleness": {"name": "constant"}}
THREE = {"in_flight": 3, "quorum": 3, "floor": 3}
LOGISTIC = {"method": {"name": "logistic"}, "use_all_labels": False, "evaluate": JOINT_ONLY, "rounds": ROUNDS}
AUTO = LOGISTIC | {"use_all_labels": "auto"}


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def written(backbone=TOY, **changes):
    paint(Path("images"), domains=("flat", "noisy"))
    data = {"params": {"root": "images"}, "partition": "by_domain"}
    values = {"name": "e", "data": data, "model": {"backbone": backbone}} | LOGISTIC | changes
    Path("e.yaml").write_text(yaml.safe_dump(values))
    return Path("e.yaml")


def notes(outcome):
    return [event.facts["text"] for event in outcome.events if event.event == "noted"]


@pytest.mark.parametrize(
    "changes",
    [
        {},
        {"use_all_labels": True},
        {"secure_aggregation": True},
        {"use_all_labels": True, "secure_aggregation": True},
        {"method": "fedclip"},
        {"method": "fedclip", "codec": "int8"},
    ],
)
def test_a_run_takes_what_was_estimated(changes):
    file = written("small", **changes)
    if changes.keys() >= {"use_all_labels", "secure_aggregation"}:  # masked folds need a third owner
        (paint(Path("more")) / "striped").rename("images/striped")
        file.write_text(yaml.safe_dump(yaml.safe_load(file.read_text()) | {"rounds": ROUNDS | THREE}))
    planned = plan(read_experiment(file))
    owners, tower = preflight.read_owners(planned.experiment, settings.read()), Tower.of(planned)
    splits = [split_of(owner) for owner in owners.clients.values()]
    shapes = Shapes.for_classes(planned, len(owners.classes), tower)
    expected = estimate(planned, shapes, tower, [splits])
    report = quorate.run(file, verbose=False).details
    assert report.bytes_up == pytest.approx(expected.up, rel=0.15)
    assert report.bytes_down == pytest.approx(expected.down, rel=0.15)
    assert report.bytes_key_holder == pytest.approx(expected.key_holder, rel=0.15)
    assert bool(report.bytes_key_holder) == ("secure_aggregation" in changes)
    stored = sum(path.stat().st_size for path in Path(".quorate").rglob("*") if path.is_file())
    assert 0.2 < stored / (expected.store + expected.private) < 1.5  # the updates of the peak are gone at the end


def test_the_shapes_of_many_classes_follow_from_those_of_few():
    planned = plan(experiment(model={"inner_blocks": True}, **LOGISTIC))
    shapes = Shapes.for_classes(planned, 182, SIGLIP_TOWER)
    heads, scores = 15 + 7 * 4, 15 + 4
    assert (shapes.targets, shapes.later) == (4 * 182 * heads, 4 * (182 * heads * 769 + scores))
    assert shapes.first - shapes.later == 4 * (7 * 769 * 770 // 2 + 182)


def test_the_line_says_which_traffic_is_per_round_and_which_is_typical():
    planned = plan(experiment(**LOGISTIC | {"rounds": ROUNDS | {"versions": 20, "tolerance": 0.05}}))
    shapes = Shapes(model=10**6, first=5 * 10**6, later=2 * 10**6, targets=0)
    line = estimate(planned, shapes, Tower(8), [[Split(train=5)] * 2]).line(planned)
    assert line.endswith("traffic is 6 MB per round, and 30 MB up and 12 MB down in a typical run of 6 rounds")
    assert [*map(rounded, (0, 1234, 999e6, 13.4e9))] == ["0 kB", "1.2 kB", "1 GB", "13 GB"]


@pytest.mark.parametrize(("limit", "word"), [(8e9, ""), (7e8, "warning: "), (4e8, "quorate: ")])
def test_check_gives_the_estimate_and_refuses_only_a_clear_lack_of_memory(limit, word, monkeypatch):
    monkeypatch.setattr(memory, "memory_limit", lambda: limit)
    monkeypatch.setattr(memory, "swap_bytes", lambda: 0)
    findings = quorate.check(written(use_all_labels=True))
    assert any(fact.startswith("needs about 750 MB of memory and ") for fact in findings.facts)
    found = [[text for text in map(str, of) if "of memory" in text] for of in (findings.warnings, findings.problems)]
    assert [*map(len, found)] == [word == "warning: ", word == "quorate: "]
    assert all("set use_all_labels: false" in text for texts in found for text in texts)


def test_a_run_without_room_for_its_store_is_refused_before_it_begins(monkeypatch):
    monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(free=1000, total=10**9))
    with pytest.raises(ConfigError, match=r"of disk in .*, where 1 kB are free.*QUORATE_BLOBS"):
        quorate.run(written(), verbose=False)
    assert not list(Path().glob(".quorate/blobs/runs/*/*"))


def test_a_merge_without_memory_says_so_and_the_run_can_go_on(monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(Logistic, "merge", lambda *_: torch.empty(2**60, dtype=torch.uint8))
        with pytest.raises(WorkerFault, match=r"is out of memory .*more memory.*the run can go on"):
            quorate.run(written(), name="r", verbose=False)
    assert command("run", "--resume", "r").exit_code == 0


def test_a_run_with_sites_says_what_it_needs(tmp_path):
    [line] = notes(Federation(tmp_path).run(**LOGISTIC))
    assert line.startswith("the largest site needs about 750 MB of memory and ") and line.endswith("in 2 rounds")


def test_updates_that_an_invited_key_holder_cannot_take_end_the_run_before_version_0(tmp_path, monkeypatch):
    monkeypatch.setattr(calls, "MAX_BYTES", 100)
    monkeypatch.setattr(first_version, "checked_estimate", lambda *given: checked_estimate(*given[:3], "site:holder"))
    outcome = Federation(tmp_path).run(secure_aggregation=True, **LOGISTIC)
    assert outcome.report.status == "failed" and outcome.commit is None
    assert "an invited key holder takes at most" in outcome.report.reason


@pytest.mark.parametrize(("most", "tested"), [(60, 30), (59, 6)])
def test_auto_is_settled_by_the_images_of_the_sites(most, tested, tmp_path, monkeypatch):
    seen, read = [], Resources.read_setting

    def noting(resources, ref):
        seen.append((setting := read(resources, ref)).experiment.use_all_labels)
        return setting

    monkeypatch.setattr(Resources, "read_setting", noting)
    monkeypatch.setattr(fold_rules, "MOST_CROSS_VALIDATED", most)
    federation = Federation(tmp_path)
    rounds = ROUNDS | {"keep_sums": True}
    first = federation.run(**AUTO | {"rounds": rounds})
    said = "all owners keep the plain split, without folds: 60 images gain little from folds"
    assert (said in notes(first)) == (most < 60)
    monkeypatch.setattr(fold_rules, "MOST_CROSS_VALIDATED", 119 - most)  # a run that goes on keeps its choice
    outcome = federation.run(**AUTO | {"rounds": rounds | {"versions": 3}})
    assert outcome.report.version == 3 and not any("split" in warning for warning in outcome.report.warnings)
    assert {e.facts["examples"] for e in outcome.events if e.event == "evaluated"} == {tested}
    assert set(seen) == ({"auto"} if most == 60 else {"auto", False})


def test_a_wrong_value_for_all_labels_names_the_right_ones():
    with pytest.raises(ConfigError, match=r"use_all_labels: write true, false or auto$"):
        read_experiment(written(use_all_labels="maybe"))


def test_auto_keeps_all_labels_with_privacy_and_after_a_run_with_folds():
    auto, large = experiment(**AUTO), [Split(train=50_000)]
    assert fold_rules.against_auto(auto, large, 2, None) == "50,000 images gain little from folds"
    assert not fold_rules.against_auto(auto.with_all_labels(True), large, 2, None)
    assert not fold_rules.against_auto(auto, large, 2, EarlierRun(run="old", seed=0, has_folds=True))
    assert not fold_rules.against_auto(experiment(privacy={"epsilon": 3, "unit": "image"}, **AUTO), large, 2, None)
