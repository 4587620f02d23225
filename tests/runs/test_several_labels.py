"""`logistic` with several labels: unknown ones, thresholds, the AUC, masks, policies, and `start_from`."""

import json
from pathlib import Path

import numpy as np
import pytest
import yaml

import quorate
from quorate import ConfigError
from quorate.use.scoring import at_sites
from tests.support.crashes import assert_survives_crashes
from tests.support.findings import FINDINGS, LOGISTIC, Hospitals, draw, write_table
from tests.support.product import read, read_experiment, run_folder
from tests.support.site_federation import ledger_of
from tests.support.small_runs import QUORUM, SLOW

TWO = FINDINGS[:2]
ONE_RECORDS_STARS = {"north": FINDINGS, "south": TWO, "west": TWO}
ALL_RECORD = dict.fromkeys(("north", "south"), FINDINGS)
QUICK = {"evaluate": {"alone": False, "every": 0}}
MASKS = QUICK | {"secure_aggregation": True}
WEAK_AND_RARE = {"count": 200, "shares": (0.4, 0.1, 0.1), "contrast": 10}


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def simulation(columns=ONE_RECORDS_STARS, root="data", seed=0, **drawing):
    """An experiment in which each owner has a table with its columns."""
    for number, (owner, own) in enumerate(columns.items()):
        write_table(f"{root}/{owner}", own, seed=seed + number, **drawing)
    named = [name for name in FINDINGS if any(name in own for own in columns.values())]
    params = {"file": f"{root}/{{owner}}/labels.csv", "label_columns": named}
    return LOGISTIC | {"name": root, "data": {"name": "csv", "params": params}, "rounds": {"versions": 6}}


def stars_found(model):
    stars, _ = draw("stars", 40, seed=9, shares=(0.4, 0.4, 1.0))
    return sum("star" in labels for labels in model.predict_labels(stars))


def results_in(folder):
    return [result for record in ledger_of(folder) for result in record.content.get("results", ())]


@pytest.mark.parametrize("method", ["logistic", "fedavg"])
def test_owners_who_do_not_record_a_finding_do_not_erase_it(method):
    gradients = {"method": {"name": "fedavg", "params": {"epochs": 5}}, "rounds": {"versions": 20, "floor": 2}}
    result = quorate.run(simulation() | QUICK | (gradients if method == "fedavg" else {}), verbose=False)
    assert stars_found(result) >= 36
    star = result.details.classes[2]
    assert star.unknown == 2 * (60 if method == "logistic" else 12) and star.auc > 0.95


def test_the_counts_and_the_auc_at_sites_cover_only_the_known_labels(tmp_path):
    hospitals = Hospitals(tmp_path, ONE_RECORDS_STARS)
    report = hospitals.run(**QUICK).report
    everyone = np.concatenate(list(hospitals.truth.values())).sum(axis=0)
    assert [c.images for c in report.classes] == [*everyone[:2], hospitals.truth["north"][:, 2].sum()]
    assert [label.unknown for label in report.ranking.labels] == [0, 0, 120] and not report.warnings
    assert report.ranking.auc.value == report.scores.auc > 0.99 and set(report.ranking.owners) == set(ONE_RECORDS_STARS)
    assert all(label.sensitivity.value > 0.85 and label.specificity.value > 0.85 for label in report.ranking.labels)


def test_thresholds_find_rare_labels_and_their_scores_hold_on_new_images():
    asked = simulation(dict.fromkeys("abc", FINDINGS), **WEAK_AND_RARE)
    result = quorate.run(asked, evaluate={"every": 0}, verbose=False)
    files, truth = draw("new", **WEAK_AND_RARE | {"count": 1500, "seed": 9})
    given = np.array([[name in labels for name in FINDINGS] for labels in result.predict_labels(files)])
    assert result.details.classes[2].recall < 0.3  # at one half
    for k, label in enumerate(result.details.ranking.labels):
        sensitivity, specificity = given[truth[:, k], k].mean(), 1 - given[~truth[:, k], k].mean()
        assert min(sensitivity, specificity) > 0.5
        assert sensitivity + specificity == pytest.approx(label.sensitivity.value + label.specificity.value, abs=0.12)
    assert result.details.ranking.own_images.mean.after == pytest.approx(result.details.scores.auc, abs=0.03)


def test_thresholds_make_nothing_of_labels_that_the_pictures_do_not_show():
    """Chosen on the tested images, sensitivity and specificity would add up to about 1.25 here."""
    sums, misses = [], 0
    for seed in range(6):
        asked = simulation(ALL_RECORD, f"noise-{seed}", 2 * seed, count=40, shares=(0.2, 0.2, 0.2), contrast=0)
        ranking = quorate.run(asked | QUICK, rounds={"versions": 2}, verbose=False).details.ranking
        sums += [label.sensitivity.value + label.specificity.value for label in ranking.labels]
        misses += ranking.auc.low > 0.5
    assert np.mean(sums) < 1.06 and not misses


def test_the_verdict_sees_that_other_owners_lack_a_finding():
    report = quorate.run(simulation(count=200), evaluate={"personal": True, "every": 0}, verbose=False).details
    others = report.ranking.other_owners
    assert others.owners["north"].sign == 1 and others.owners["north"].after > 0.99
    assert report.ranking.own_images.mean.before > 0.99 and report.ranking.personal.mean.after > 0.99
    assert report.benefit.own_images.mean.after == pytest.approx(report.accuracy.mean)  # still the accuracy


@pytest.mark.parametrize(
    ("spec", "has_folds", "has_thresholds"),
    [({}, True, True), ({"thresholds": True}, False, True), ({"thresholds": False}, True, False)],
)
def test_evaluate_thresholds_keeps_its_meaning_also_in_the_file_of_the_run(spec, has_folds, has_thresholds):
    asked = simulation(ALL_RECORD, count=30) | {"rounds": {"versions": 1}, "evaluate": {"alone": False, **spec}}
    quorate.run(asked, name="first", verbose=False)
    report = quorate.run("runs/first/experiment.yaml", name="again", verbose=False).details
    facts = run_folder.read_run_adapter(Path("runs/again")).facts
    assert (bool(report.cross_validated), bool(facts.thresholds)) == (has_folds, has_thresholds)
    assert [label.threshold for label in report.ranking.labels] == list(facts.thresholds or [0.5] * 3)


def test_masks_leave_out_a_label_that_too_few_sites_record(tmp_path):
    outcome = Hospitals(tmp_path, ONE_RECORDS_STARS).run(**MASKS)
    assert [c.name for c in outcome.report.classes] == list(TWO) and outcome.report.scores.auc > 0.99
    assert len(outcome.tensors["all"]["weight"]) == len(TWO) + 1
    assert any("does not learn star" in warning for warning in outcome.report.warnings)


def test_a_masked_run_without_any_label_fails_before_an_image_is_encoded(tmp_path):
    hospitals = Hospitals(tmp_path, {"north": ("boat",), "south": ("fish",), "west": ("star",)})
    report = hospitals.run(**MASKS).report
    assert report.status == "failed" and "rounds.floor" in report.reason and not report.encodes


@pytest.mark.parametrize(("of_the_fastest", "waits"), [(FINDINGS, False), (TWO, True)])
def test_no_masked_sum_has_fewer_recorders_of_a_label_than_the_floor(of_the_fastest, waits):
    """Three of four owners make a round, unless only two of them record stars."""
    columns = {"a": FINDINGS, "b": FINDINGS, "c": FINDINGS, "d": of_the_fastest}
    rounds = {"versions": 6, "in_flight": 4, "quorum": 3, "floor": 3, "grace_s": 0, "min_updates": 1}
    averaging = {"method": "fedavg", "rounds": rounds, "simulate": SLOW}  # logistic waits for everybody anyway
    quorate.run(simulation(columns, count=30) | MASKS | averaging, name="r", verbose=False)
    events = map(json.loads, Path("runs/r/journal.jsonl").read_text().splitlines())
    sums = [set() for _ in range(7)]
    for event in (event for event in events if event["event"] == "accepted"):
        sums[event["version"]].add(event["client"])
    assert all(clients >= set("abc") for clients in sums[:6]) == waits


@pytest.mark.parametrize("policy", [{"per_class": False}, {"min_count": 5}])
def test_a_strict_site_takes_part_but_sends_no_histogram(tmp_path, policy):
    report = Hospitals(tmp_path, ALL_RECORD, {"north": policy}).run(**QUICK).report
    assert report.ledger["north"].accepted == report.version > 1
    assert all(label.sensitivity for label in report.ranking.labels)
    assert "others" in json.dumps(results_in(tmp_path / "south"))
    sent = json.dumps(results_in(tmp_path / "north"))
    assert "others" not in sent and '"auc"' not in sent  # of its 12 test images, fewer than 5 are on one side
    assert set(report.ranking.owners) == {"south"} and any("thresholds" in warning for warning in report.warnings)


def test_if_all_sites_withhold_histograms_the_labels_are_scored_at_one_half(tmp_path):
    hospitals = Hospitals(tmp_path, ALL_RECORD, {name: {"min_count": 2} for name in ALL_RECORD}, count=100)
    labels = hospitals.run(**QUICK).report.ranking.labels
    assert [(label.threshold, label.sensitivity.value) for label in labels] == [(0.5, 1.0)] * 3


def test_a_small_number_of_images_without_a_label_does_not_leave_in_an_update(tmp_path):
    hospitals = Hospitals(tmp_path, ALL_RECORD, {"north": {"min_count": 5}}, shares=(0.95, 0.4, 0.4))
    assert "no count below 5" in " ".join(hospitals.run(**QUICK).report.warnings)
    assert not [record for record in ledger_of(tmp_path / "north") if record.what == "update"]


@pytest.mark.parametrize(("columns", "stars"), [(TWO, 0.4), (FINDINGS, 0.0)], ids=["not recorded", "no case"])
def test_start_from_keeps_a_finding_that_the_new_owners_cannot_teach(columns, stars):
    first = quorate.run(simulation() | QUICK, name="first", verbose=False)
    later = simulation({"east": columns, "far": columns}, "later", seed=5, shares=(0.4, 0.4, stars))
    second = quorate.run(later | QUICK, name="second", start_from="first", verbose=False)
    files, _ = draw("new", 30, seed=8)
    before, after = (np.asarray(model.predict_proba(files)) for model in (first, second))
    assert after[:, 2] == pytest.approx(before[:, 2], abs=1e-4) and abs(after - before).max() > 1e-3
    assert second.details.ranking.labels[2].threshold == first.details.ranking.labels[2].threshold
    assert second.details.ranking.earlier.mean.before > 0.99


def test_start_from_adds_a_finding():
    quorate.run(simulation({"south": TWO, "west": TWO}, "early", seed=1) | QUICK, name="first", verbose=False)
    second = quorate.run(simulation() | QUICK, start_from="first", verbose=False)
    assert stars_found(second) >= 36 and second.details.scores.auc > 0.99


def test_sites_score_a_model_at_its_thresholds(tmp_path):
    model = quorate.run(simulation(ALL_RECORD, seed=5, **WEAK_AND_RARE) | QUICK, name="first", verbose=False)
    hospitals = Hospitals(tmp_path / "sites", {"east": FINDINGS}, **WEAK_AND_RARE)
    keys = {"rounds": at_sites.ROUNDS, "evaluate": {"all_images": True, "alone": False}, "start_from": "runs/first"}
    hospitals.root = tmp_path
    outcome = hospitals.run(**keys)
    here = quorate.evaluate(model, "sites/east/site.yaml").scores.classes
    for there, own in zip(at_sites.scores_of(outcome.report, outcome.events).classes, here, strict=True):
        assert there.threshold == own.threshold != 0.5
        assert there.sensitivity.value == pytest.approx(own.sensitivity.value)
        assert there.specificity.value == pytest.approx(own.specificity.value)


def test_a_run_with_slow_owners_ends_the_same_after_a_crash(tmp_path, sweep):
    asked = simulation(count=20) | QUICK | {"rounds": QUORUM | {"versions": 4, "in_flight": 3}, "simulate": SLOW}
    Path("slow.yaml").write_text(yaml.safe_dump(asked))
    assert_survives_crashes(read_experiment(Path("slow.yaml")), tmp_path, sweep, 6)


@pytest.mark.parametrize(
    ("changes", "cure"),
    [
        ({"privacy": {"epsilon": 3}, "evaluate": {"thresholds": "auto"}}, "does not cover evaluate.thresholds"),
        ({"privacy": {"epsilon": 3, "unit": "client"}}, "use a method such as fedavg"),
        ({"evaluate": {"error_rate": 0.05}}, "leave it out"),
        ({"method": "ridge"}, "logistic"),
        ({"objective": "single_label", "evaluate": {"thresholds": "auto"}}, "write true"),
    ],
)
def test_what_does_not_take_several_labels_is_refused_with_a_cure(changes, cure):
    with pytest.raises(ConfigError, match=cure):
        quorate.run(simulation(count=5) | changes, verbose=False)


def test_init_gives_logistic_with_folds_and_thresholds():
    write_table("data", count=40)
    written = quorate.init("data", verbose=False)
    made = read(written, "r", {})
    assert (written["method"], written["objective"]) == ({"name": "logistic"}, "multi_label")
    assert (made.use_all_labels, made.evaluate.thresholds) == (True, "auto")
