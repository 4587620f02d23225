"""A label or class that few owners have is learned, or a warning names it before the training."""

from pathlib import Path

import pytest
import torch

import quorate
from quorate import ConfigError
from quorate.api import site_checks
from quorate.api.findings import Findings
from quorate.infra.formats.yaml_files import Document
from quorate.orchestrator.engine.effects.events import late_site_warnings
from quorate.orchestrator.experiment import loader, vote_rules
from quorate.orchestrator.experiment.vote_rules import Voter
from tests.support.findings import FINDINGS, Hospitals, draw, write_table
from tests.support.product import Description, Split, settings
from tests.support.site_federation import TOY

TWO = FINDINGS[:2]
ONE_RECORDS_STARS = {"north": FINDINGS, "south": TWO, "west": TWO}
THREE = {"versions": 1, "in_flight": 3, "quorum": 3, "floor": 3}
MEDIAN = {
    "objective": "multi_label",
    "model": {"backbone": TOY},
    "method": "fedavg",
    "aggregator": "median",
    "rounds": THREE,
    "evaluate": {"alone": False, "every": 0},
}
WARNING = "aggregator median may not learn star (1 of 3 owners):"


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def plan_of(values):
    return loader.plan(loader.parse_experiment(Document({"name": "r", **values}, "the test"), Path.cwd()))


def at_sites(aggregator="median", count=5, rounds=None, **changes):
    rounds = {"in_flight": count, "quorum": count, "floor": count} | (rounds or {})
    sites = [f"s{number}" for number in range(count)]
    return plan_of(MEDIAN | {"sites": sites, "aggregator": aggregator, "rounds": rounds} | changes)


def warned(plan, recorders, images=10):
    others = [Voter(10, FINDINGS, TWO)] * (len(plan.experiment.sites) - recorders)
    return "".join(vote_rules.warnings(plan, [Voter(images, FINDINGS)] * recorders + others))


def submitted(plan):
    return vote_rules.submission_warnings(plan, settings.read())


def unknown_stars():
    for seed, (owner, columns) in enumerate(ONE_RECORDS_STARS.items()):
        write_table(f"data/{owner}", columns, seed=seed)
    params = {"file": "data/{owner}/labels.csv", "label_columns": list(FINDINGS)}
    return MEDIAN | {"name": "r", "data": {"name": "csv", "params": params}}


def class_of_one_owner():
    pairs = [(owner, name) for owner, names in ONE_RECORDS_STARS.items() for name in names]
    rows = [f"{file},{owner},{name}" for seed, (owner, name) in enumerate(pairs) for file in draw("data", 5, seed)[0]]
    Path("classes.csv").write_text("\n".join(["path,client,label", *rows]))
    data = {"name": "csv", "params": {"file": "classes.csv"}}
    return MEDIAN | {"name": "r", "objective": "single_label", "data": data}


@pytest.mark.parametrize("recorders", [1, 2, 3, 4, 5])
@pytest.mark.parametrize(
    "name", ["mean", "median", "trimmed_mean", "krum", "geometric_median", "centered_clipping", "norm_bound", "ca2fl"]
)
def test_the_warning_comes_exactly_if_the_aggregator_drops_the_change(name, recorders):
    """The recorders agree on the first number, and each has noise in one more. That is enough to mislead Krum."""
    plan, rows = at_sites(name), torch.zeros(5, 6)
    rows[:recorders] = torch.cat([torch.ones(5, 1), 0.6 * torch.eye(5)], dim=1)[:recorders]
    fold = plan.aggregator.fold()
    for number, row in enumerate(rows):
        fold.add(f"s{number}", {"star": row}, 1.0, 1.0)
    is_dropped = bool(fold.result()["star"][0] < 0.01)
    assert (f"star ({recorders} of 5 owners)" in warned(plan, recorders)) == is_dropped


def test_a_small_quorum_leaves_fewer_votes_unless_the_latest_models_stay():
    rounds = {"quorum": 3, "floor": 3}
    assert warned(at_sites("trimmed_mean", rounds=rounds | {"keep_latest": False}), 2)
    assert not warned(at_sites("trimmed_mean", rounds=rounds), 2)
    assert warned(at_sites("median", rounds={"quorum": 4, "floor": 3}), 2), "all five may answer in time"


def test_images_count_only_where_they_are_weights():
    uniform = {"name": "fedavg", "params": {"weight": "uniform"}}
    assert warned(at_sites("geometric_median"), 3, images=2) and not warned(at_sites("geometric_median"), 1, images=90)
    assert warned(at_sites("geometric_median", method=uniform), 1, images=90) and warned(at_sites(), 1, images=90)


@pytest.mark.parametrize("method", ["fedprox", "fedclip", "fedlalr"])
def test_methods_that_share_updates_are_warned_of(method):
    assert warned(at_sites(method=method), 1)


@pytest.mark.parametrize("method", ["local_only", "zero_shot"])
def test_other_methods_refuse_the_aggregator(method):
    with pytest.raises(ConfigError, match=f"aggregator median has no effect, because method {method}"):
        at_sites(method=method)


def test_a_mean_warns_of_a_label_with_very_little_weight():
    assert "star (1 of 10 owners) slowly" in warned(at_sites("mean", 10), 1)
    assert not warned(at_sites("mean", 10, method="logistic"), 1)


def test_sparse_updates_are_warned_of_if_each_number_is_voted_on():
    assert "codec cvlc" in "".join(submitted(at_sites(codec="cvlc")))
    for plan in (at_sites(codec="int8"), at_sites("geometric_median", codec="cvlc")):
        assert not list(submitted(plan))


def test_announced_classes_warn_before_a_run_and_a_silent_site_may_have_any():
    def warnings(classes):
        findings = Findings(quiet=True)
        site_checks._compare_classes(at_sites(count=3).experiment, classes, findings)
        return "".join(findings.warnings)

    assert WARNING in warnings({"s0": FINDINGS, "s1": TWO, "s2": ("Boat", "Fish")})
    assert not warnings({"s0": FINDINGS, "s1": TWO})


def test_only_the_late_site_that_tips_the_vote_causes_a_warning():
    sites = [
        Description(site=f"s{n}", clients={f"s{n}": Split(train=9)}, classes=classes, fingerprint="f")
        for n, classes in enumerate([FINDINGS] * 2 + [TWO] * 4)
    ]
    assert [len(list(late_site_warnings(at_sites(count=6), sites[:n]))) for n in (4, 5, 6)] == [0, 1, 0]


@pytest.mark.parametrize("simulation", [unknown_stars, class_of_one_owner])
def test_check_submit_and_run_give_the_same_warning(simulation):
    asked = simulation()
    (warning,) = submitted(plan_of(asked))
    assert warning.startswith(WARNING) and warning in quorate.check(asked).warnings
    assert warning in quorate.run(asked, verbose=False).details.warnings


def test_a_run_at_sites_names_the_label(tmp_path):
    report = Hospitals(tmp_path, ONE_RECORDS_STARS, count=20).run(**MEDIAN, use_all_labels=False).report
    assert report.status == "finished" and WARNING in "".join(report.warnings)


def test_the_cure_learns_the_label_that_the_median_does_not():
    longer = {"method": {"name": "fedavg", "params": {"epochs": 5}}, "rounds": THREE | {"versions": 10}}
    asked = unknown_stars() | longer
    median = quorate.run(asked, name="median", verbose=False).details
    cured = quorate.run(asked | {"aggregator": "centered_clipping"}, name="cured", verbose=False).details
    assert "use aggregator: centered_clipping" in "".join(median.warnings) and "star" not in "".join(cured.warnings)
    assert cured.classes[2].auc > max(0.95, median.classes[2].auc + 0.1)
