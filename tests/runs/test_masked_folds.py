"""A masked run has folds only if each class has three sites in every fold of every sum."""

import shutil
from pathlib import Path

import pytest
import torch

import quorate
from quorate.orchestrator.storage.commits import Commits
from quorate.schemas.splits import FOLDS
from quorate.workers.governance.ledger import Ledger
from tests.support import findings
from tests.support.hospitals import BACKBONE, REFUSES, SITES, Federation, Trouble, federated
from tests.support.objectives import command
from tests.support.site_federation import ledger_of
from tests.support.toys import paint, table

FOUR = (*SITES, "west")
FOLDED = {"use_all_labels": True, "secure_aggregation": True, "evaluate": {"every": 0, "alone": False}}
NARROW = {"method": {"name": "fedclip", "params": {"preset": "narrow"}}}


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def images(sites=SITES, **green):
    """Each site has five images of each colour, or so many green ones."""
    root = paint(Path("images").absolute(), domains=sites, per_class=FOLDS)
    for site, count in green.items():
        for file in sorted((root / site / "green").iterdir())[count:]:
            file.unlink()
        if not count:
            (root / site / "green").rmdir()
    return root


def at_sites(root, rounds=None, name="r", **changes):
    """Run one round. changes: keys of the experiment, or the troubles, settings or partition of the `Federation`."""
    options = {key: changes.pop(key) for key in ("troubles", "settings", "partition") if key in changes}
    sites = sorted(folder.name for folder in root.iterdir())
    rounds = {"versions": 1, "in_flight": len(sites)} | (rounds or {})
    return Federation(Path.cwd(), root, **options).run(
        federated(rounds, **FOLDED | {"sites": sites} | changes), name=name
    )


def simulated(root, **changes):
    data = {"params": {"root": str(root)}, "partition": "by_domain"}
    keys = {"name": "r", "data": data, "model": BACKBONE, "method": "logistic", "rounds": {"versions": 1}}
    return keys | FOLDED | changes


def why_no_folds(warnings):
    (reason,) = (warning for warning in warnings if "keep the plain split" in warning)
    return reason


def first_description(site):
    """The one that a site sends before the run has decided on its folds."""
    return next(record.content for record in Ledger(Path(site)).records(print) if record.what == "description")


def fold_numbers(outcome):
    return {name: fold for site in outcome.commit.descriptions for name, fold in site.gaps.one_fold.items()}


def test_a_run_whose_sums_would_show_single_images_has_no_sums_per_fold():
    root = images(east=1, north=1, south=1)
    masked, plain = at_sites(root), at_sites(root, name="plain", secure_aggregation=False)
    blobs = Federation(Path.cwd(), root).runtime().blobs
    models = [Commits(run.report.run, blobs).get_server(run.commit)["products"].shape[1] for run in (masked, plain)]
    assert models[1] == (1 + FOLDS) * models[0] and not masked.report.cross_validated
    reason = why_no_folds(masked.report.warnings)
    assert "green" in reason and "blue" not in reason
    told = first_description("east")
    assert told["filled_folds"] == {"east": ["amber", "blue"]} and not told["gaps"]["one_fold"]
    assert "green" in fold_numbers(plain) and all(site.filled_folds is None for site in plain.commit.descriptions)


@pytest.mark.parametrize(("green", "has_folds"), [({"west": 1}, True), ({"west": 1, "east": 4}, False)])
def test_three_sites_with_a_class_in_every_fold_hide_a_fourth_that_does_not_name_its_fold(green, has_folds):
    outcome = at_sites(images(FOUR, **green))
    assert bool(outcome.report.cross_validated) == has_folds and not fold_numbers(outcome)


@pytest.mark.slow
def test_masks_change_nothing_in_a_run_that_keeps_its_folds():
    root = images()
    masked, plain = at_sites(root), at_sites(root, name="plain", secure_aggregation=False)
    assert masked.report.cross_validated == plain.report.cross_validated == SITES
    torch.testing.assert_close(masked.tensors["all"]["weight"], plain.tensors["all"]["weight"], atol=1e-3, rtol=0)


def test_a_class_without_images_and_another_spelling_cost_no_folds():
    root = images()
    (root / "east/green").rename(root / "east/Green")
    model = {"backbone": BACKBONE, "classes": ["amber", "blue", "green", "violet"]}
    assert at_sites(root, model=model).report.cross_validated == SITES


def test_a_class_that_two_sites_have_in_every_fold_is_too_rare():
    assert "green" in why_no_folds(at_sites(images(east=0)).report.warnings)


def test_the_owners_of_one_site_count_once():
    root = paint(Path("images").absolute(), domains=SITES, per_class=2 * FOLDS)
    shutil.rmtree(root / "east/green")
    partition = {"name": "iid", "params": {"clients": 2}}
    outcome = at_sites(root, {"in_flight": 6}, partition=partition)
    assert "green" in why_no_folds(outcome.report.warnings)


def test_many_images_of_few_patients_do_not_fill_the_folds():
    root = images()
    listed = table(paint(Path("east-images"), domains=("east",)), group=lambda i: "p" if i >= 20 else f"p{i}")
    data = {"name": "csv", "params": {"file": str(listed.absolute()), "columns": {"group": "group"}}}
    reason = why_no_folds(at_sites(root, settings={"east": {"data": data}}).report.warnings)
    assert "green" in reason and "blue" not in reason


def test_a_site_whose_policy_withholds_its_classes_has_none():
    outcome = at_sites(images(), settings={"east": {"policy": {"per_class": False}}})
    assert "east must allow policy.per_class" in why_no_folds(outcome.report.warnings)


@pytest.mark.slow
def test_the_reason_for_no_folds_names_no_shares_because_a_site_may_have_its_own_split():
    assert "60/20/20" not in why_no_folds(at_sites(images(east=1)).report.warnings)


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["describe", "train"])
@pytest.mark.parametrize("is_needed", [True, False])
def test_the_rule_holds_for_the_sites_that_are_really_summed(kind, is_needed):
    root = images(FOUR, west=1 if is_needed else FOLDS)
    outcome = at_sites(root, troubles=[Trouble("east", kind, seconds=1e9, failure=REFUSES)])
    report, notes = outcome.report, [event.facts["text"] for event in outcome.events if event.event == "noted"]
    has_summed_folds = bool(report.version and report.cross_validated)
    assert has_summed_folds != is_needed
    assert (report.status == "failed") == (is_needed and kind == "train") == any("4 owners" in text for text in notes)


@pytest.mark.slow
def test_a_first_sum_that_needs_more_owners_than_the_floor_says_how_many_if_one_is_lost():
    lost = [Trouble("east", "train", seconds=1e9)]
    report = at_sites(images(FOUR, west=1), {"floor": 3, "quorum": 3}, troubles=lost, pause_s=0).report
    assert (report.status, report.code) == ("failed", "too_few_updates")
    assert "got 3 updates" in report.reason and "at least 4 are needed" in report.reason
    assert "use_all_labels: false" in report.reason and "rounds.floor" not in report.reason


@pytest.mark.slow
@pytest.mark.parametrize(("floor", "has_folds"), [(3, False), (4, True)])
def test_a_run_that_goes_on_without_some_sites_needs_three_in_its_smallest_sum(floor, has_folds):
    report = at_sites(images(FOUR, west=1), {"floor": floor, "quorum": floor}, **NARROW).report
    assert bool(report.cross_validated) == has_folds
    assert has_folds or "rounds.floor: 4" in why_no_folds(report.warnings)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("green", "policy", "cause"),
    [(FOLDS, {}, ""), (1, {}, "green"), (FOLDS, {"cross_validation": False}, "cannot fill all folds")],
)
def test_a_late_site_cannot_take_the_place_of_one_that_hides_a_class(green, policy, cause):
    late = [Trouble("west", "describe", seconds=50)]
    federation = Federation(Path.cwd(), images(FOUR, west=green), late, seconds={"east": 10.0})
    federation.settings["west"] = {"policy": policy}
    report = federation.run(
        federated({"versions": 5, "in_flight": 4}, sites=FOUR, start_s=20, **FOLDED | NARROW)
    ).report
    refusals = [warning for warning in report.warnings if "west did not take part" in warning and cause in warning]
    assert (report.status, report.cross_validated) == ("finished", SITES if cause else FOUR)
    assert bool(refusals) == bool(cause)


@pytest.mark.parametrize("green", [2, FOLDS])
def test_check_says_beforehand_what_a_simulation_does(green):
    asked = simulated(images(east=green))
    report = quorate.run(asked, verbose=False).details
    said = [warning for warning in quorate.check(asked).warnings if "keep the plain split" in warning]
    assert said == [warning for warning in report.warnings if "keep the plain split" in warning]
    assert bool(said) != bool(report.cross_validated) == (green == FOLDS)


def test_check_tells_a_site_which_classes_do_not_fill_its_folds():
    Path("site.yaml").write_text(f"data: {{params: {{root: {images(east=4) / 'east'}}}}}")
    said = " ".join(command("check", "site.yaml", "--verbose").split())
    assert "three other sites have green in every fold" in said


def test_check_says_that_two_sites_are_too_few():
    rounds = {"in_flight": 2, "quorum": 2, "floor": 2}
    asked = {"name": "r", "sites": ["east", "north"], "model": BACKBONE, "method": "logistic", "rounds": rounds}
    assert "three sites" in why_no_folds(quorate.check(asked | FOLDED).warnings)


@pytest.mark.slow
def test_a_later_run_does_not_inherit_folds_that_masks_would_not_hide():
    root = images(east=2)
    quorate.run(simulated(root, secure_aggregation=False), name="first", verbose=False)
    later = simulated(root, start_from="first")
    foreseen, warnings = quorate.check(later).warnings, quorate.run(later, verbose=False).details.warnings
    assert why_no_folds(foreseen) == why_no_folds(warnings) and "green" in why_no_folds(warnings)
    assert any("needs new images" in warning for warning in warnings)


def with_stars(site, stars):
    """Let only the first images of a site have a star."""
    file = Path(site, "labels.csv")
    head, *rows = file.read_text().splitlines()
    file.write_text("\n".join([head, *(f"{row[:-1]}{int(i < stars)}" for i, row in enumerate(rows))]))


@pytest.mark.slow
@pytest.mark.parametrize("stars", [1, 59])
def test_each_fold_needs_images_with_a_label_and_without_it(stars):
    hospitals = findings.Hospitals(Path.cwd(), dict.fromkeys(SITES, findings.FINDINGS))
    with_stars("east", stars)
    reason = why_no_folds(hospitals.run(**FOLDED, rounds={"versions": 1}).report.warnings)
    assert "star" in reason and "boat" not in reason


@pytest.mark.slow
@pytest.mark.parametrize("stars", [1, 59])
def test_the_histograms_of_a_site_do_not_show_the_fold_of_a_rare_label(stars):
    hospitals = findings.Hospitals(Path.cwd(), dict.fromkeys(FOUR, findings.FINDINGS))
    with_stars("east", stars)
    report = hospitals.run(**FOLDED, rounds={"versions": 1}).report
    results = (result for record in ledger_of(Path("east")) for result in record.content.get("results", ()))
    whole, *folds = [result["thresholds"] for result in results if "thresholds" in result][-1]
    assert len(folds) == FOLDS and all(set(side) == {"0", "1"} for fold in folds for side in fold.values())
    assert sum(whole["test"]["2"]["own"].values()) == stars
    assert report.ranking.labels[2].images == stars + sum(hospitals.truth[site][:, 2].sum() for site in FOUR[1:])
