"""Runs and commands on a table of `quorate label`: images that a model chose reach no score."""

import json
from pathlib import Path

import pytest

import quorate
from quorate import DataError
from quorate.workers.scoring import alone
from tests.support.chosen_images import NAMES, Row, batches, labelled
from tests.support.objectives import command
from tests.support.reading import read_table
from tests.support.site_federation import TOY, Federation
from tests.support.small_runs import JOINT_ONLY

PIXELS = "benchmarks.point_data:Pixels"
MEMORY = {"name": "logistic", "params": {"penalties": [1e-4], "whitened_penalties": [], "priors": [0]}}
FOLDS = {"method": "logistic", "use_all_labels": True}


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def with_wrong_labels(count=60, start=0):
    """A fifth of the chosen images has the wrong label. A model gets all other images right, and none of these."""
    rows = [row._replace(shows=row.label) for row in batches(count, start=start)]
    wrong = {i: NAMES[1 - i % 2] for i in range(count) if i % 5 == 1}
    return [row._replace(label=wrong.get(i, row.label)) for i, row in enumerate(rows)]


def two_owners(north=None, south=None, columns="path,label,selection"):
    labelled("a/north", north or with_wrong_labels(), columns)
    labelled("a/south", south or with_wrong_labels(), columns)


def asked(name="r", backbone=TOY, **changes):
    data = {"name": "csv", "params": {"file": "a/{owner}/labels.csv"}}
    rounds = {"versions": 5, "in_flight": 2, "quorum": 2, "floor": 2}
    return {"name": name, "data": data, "model": {"backbone": backbone}, "rounds": rounds} | changes


def run(*given, **changes):
    return quorate.run(asked(*given, **changes), verbose=False)


def images_tested(result):
    return sum(own.images for own in result.details.classes)


@pytest.mark.parametrize(
    ("changes", "tested"),
    [
        (FOLDS | {"evaluate": {"personal": True}}, 24),
        ({"method": "logistic", "evaluate": {"thresholds": True, "patience": 2}}, 12),
        ({"method": "logistic", "use_all_labels": False, "evaluate": {"personal": True}}, 12),
        ({"method": "fedavg", "evaluate": {"test_share": 0.2}}, 24),
    ],
    ids=str,
)
def test_chosen_images_with_wrong_labels_appear_in_no_score(changes, tested):
    two_owners()
    result = run(**changes)
    mean = result.details.benefit.mean
    assert images_tested(result) == tested and (result.accuracy, mean.joint) == (1, 1)
    # With `test_share` all random images test, so nothing tunes the own model against the wrong labels.
    assert mean.alone == 1 or ("test_share" in changes["evaluate"] and mean.alone > 0.85)
    assert result.details.reliability is None or result.details.reliability.accuracy in (None, 1)


@pytest.mark.parametrize(
    ("changes", "validating"),
    [(FOLDS | {"evaluate": {"personal": False}}, {2, 3}), ({"method": "fedavg", "evaluate": {"test_share": 0.2}}, {0})],
    ids=["folds", "no validation images"],
)
def test_an_own_model_learns_from_chosen_images_and_never_validates_on_them(changes, validating, monkeypatch):
    """A baseline without them would flatter the joint model. Of an owner's 60 images, 12 are random and 12 held out."""
    fit = alone.fit_alone
    sizes = []

    def counted(train, val, zero_shot, *, beside_val, **options):
        sizes.append((len(val), len(train) + len(val) + len(beside_val)))
        return fit(train, val, zero_shot, beside_val=beside_val, **options)

    monkeypatch.setattr(alone, "fit_alone", counted)
    two_owners()
    run(**changes)
    assert set(sizes) == {(count, 48) for count in validating}


def test_the_score_of_a_few_random_images_comes_with_its_count_and_interval():
    labelled("a/north", [row._replace(shows="") for row in with_wrong_labels()])
    overall = run(**FOLDS, rounds={"versions": 1}, evaluate=JOINT_ONLY).details.overall
    assert f"{100 * overall.right / 12:.1f} % on 12 test images" in " ".join(command("report", "r").split())


def test_without_the_column_these_images_lower_the_score():
    two_owners(columns="path,label")
    result = run(**FOLDS, evaluate=JOINT_ONLY)
    assert images_tested(result) == 120 and result.accuracy < 0.85


@pytest.mark.parametrize("has_folds", [True, False])
def test_no_score_comes_from_a_model_that_has_learned_a_chosen_copy(has_folds):
    """The labels say nothing about the pictures, so only a model that has seen the copy gets an image right."""
    randoms = [row._replace(selection="random") for row in batches(20)]
    rows = [*randoms, *(Row(f"c{row.path}", row.label, "active", like=row.path) for row in randoms)]
    two_owners(rows, rows)
    changes = {"method": MEMORY, "use_all_labels": has_folds, "evaluate": {"personal": True}}
    changes["rounds"] = asked()["rounds"] | {"versions": 15}
    result = run("first", PIXELS, **changes)
    mean = result.details.benefit.mean
    assert max(mean.joint, mean.alone, mean.personal) <= 0.75
    known = quorate.evaluate(result, "a")
    assert known.scores.images == 40 and (known.scores.accuracy.value > 0.9 or not has_folds)
    everything = [row._replace(selection="random") for row in rows]
    two_owners(everything, everything)
    later = run("second", PIXELS, start_from="first", **changes | {"evaluate": JOINT_ONLY})
    assert images_tested(later) == 2 * images_tested(result) and later.accuracy <= 0.75


@pytest.mark.parametrize(
    ("random_in_north", "changes"),
    [
        (0, FOLDS | {"evaluate": {"personal": True}}),
        (1, FOLDS | {"evaluate": {"personal": True}}),
        (0, FOLDS | {"evaluate": {"error_rate": 0.2}}),
        (0, {"method": {"name": "fedclip", "params": {"preset": "narrow"}}, "use_all_labels": True}),
        (1, {"method": "fedavg", "evaluate": {"personal": True}}),
    ],
    ids=str,
)
def test_owners_with_no_or_few_random_images_train_and_the_report_says_why_they_lack_a_score(changes, random_in_north):
    chosen = [row._replace(selection="active") for row in with_wrong_labels(30)]
    two_owners(
        [row._replace(selection="random") for row in chosen[:random_in_north]] + chosen[random_in_north:], chosen
    )
    report = run(**changes, rounds=asked()["rounds"] | {"versions": 2}).details
    assert report.accuracy.final["south"] is None and "south" in report.untested.chosen
    assert (report.accuracy.final["north"] is None) == ("north" in report.untested.owners)
    assert "south" not in report.cross_validated and not report.left_out


def test_compare_sums_up_seeds_that_keep_other_numbers_of_chosen_images_out_of_training():
    rows = batches(60, patients=23)
    two_owners(rows, [row._replace(group=f"s{row.group}") for row in rows], "path,label,group,selection")
    results = [run(f"r{seed}", method="fedavg", seed=seed, evaluate=JOINT_ONLY) for seed in range(3)]
    comparison = quorate.compare(results)
    assert len(comparison.groups) == 1 and not any("other data" in note for note in comparison.notes)


def at_sites(root, south, **changes):
    for site, rows in (("north", with_wrong_labels()), ("south", south)):
        labelled(root / site / "images", rows)
    data = {"name": "csv", "params": {"file": "images/labels.csv"}}
    rounds = {"staleness": {"name": "constant"}}
    return Federation(root, {"data": data}).run(rounds=rounds, method={"name": "logistic"}, **changes)


def test_sites_score_only_their_random_images(tmp_path):
    south = [row._replace(selection="active") for row in with_wrong_labels()]
    outcome = at_sites(tmp_path, south, use_all_labels=True)
    tested = {e.client: e.facts["examples"] for e in outcome.events if e.event == "evaluated"}
    assert tested == {"north": 12, "south": 0} and outcome.report.untested.chosen == ("south",)


def test_the_commands_for_a_finished_model_score_only_random_images():
    two_owners()
    Path("r.yaml").write_text(json.dumps(asked(backbone="tiny", **FOLDS)))
    assert "24 of the 120" in command("check", "r.yaml")
    result = run("r", "tiny", **FOLDS, evaluate=JOINT_ONLY)
    command("export", "r", "--to", "exported")
    assert "A model chose 96" in Path("exported/README.md").read_text()
    table = labelled("new", with_wrong_labels(100))
    evaluation = quorate.evaluate(result, "new")
    assert evaluation.scores.images == 20 and sum("selection" in note for note in evaluation.notes) == 1
    step = quorate.adapt(result, "new", to="adapted").adaptation
    assert (step.images, step.check.images) == (100, 20) and step.check.given.after > 0.9  # of all, 0.8 at best
    command("review", "new", "--backbone", "tiny", "--to", "checked.csv")
    assert read_table("checked.csv").selection == read_table(table).selection
    labelled("hard", [row._replace(selection="active") for row in with_wrong_labels(10)])
    with pytest.raises(DataError, match="all 10"):
        quorate.evaluate(result, "hard")
