"""Later masked runs warn only of what they newly reveal, and enough new images at enough sites need no warning."""

import shutil

import pytest
from click.testing import CliRunner
from PIL import Image

from quorate.api.exposure_forecast import Forecast
from quorate.cli.report import report
from quorate.orchestrator.experiment.loader import plan
from quorate.orchestrator.storage import run_folder
from quorate.reports.short_report import worries
from quorate.schemas.exposure import warnings
from quorate.workers.governance.ledger import Ledger
from tests.support.four_sites import FOUR, NARROW
from tests.support.growing_sites import add_images, grow, logistic, news, replace_images, sites
from tests.support.hospitals import REFUSES, Trouble

__all__ = ["sites"]

THREE = ("east", "north", "west")
slow = pytest.mark.slow


@pytest.fixture(autouse=True)
def agree_to_every_exposure(sites):
    """Otherwise a run would pause before the sum that these tests look at."""
    sites.agreed = (*FOUR, "fifth", "sixth", "seventh")


def first_run(sites, /, **changes):
    made = logistic(**changes)
    outcome = sites.run(made, name="first")
    run_folder.save(outcome, made, sites.root / "runs")
    assert not outcome.report.exposures


def shown(sites, outcome, made, *options):
    run_folder.save(outcome, made, sites.root / "runs")
    return " ".join(CliRunner().invoke(report, ["r", *options], catch_exceptions=False).output.split())


def ledger_exposures(sites):
    sites.come_back()
    return [(r.run, site) for site in FOUR for r in Ledger(sites.root / site).records(print) if r.exposure]


# --- warnings are news


def test_a_run_that_reveals_nothing_new_gives_the_earlier_exposure_one_line(sites):
    first_run(sites, sites=THREE)
    assert news(sites.run(logistic(), name="second")) == [("constants", "south")]
    forecast = Forecast.read(plan(made := logistic()))
    (line,) = forecast.notes()
    assert not list(forecast.warnings()) and "south" in line
    outcome = sites.run(made)
    assert not news(outcome) and not any("south" in worry for worry in worries(outcome.report))
    assert line in shown(sites, outcome, made).lower()
    assert ledger_exposures(sites) == [("second", "south")]


@slow
def test_a_site_that_was_exposed_once_is_warned_of_again_for_its_new_images(sites):
    first_run(sites, sites=THREE)
    sites.run(logistic(), name="second")
    add_images(sites, "south", 10)
    assert news(sites.run(logistic())) == [("images", "south")]


def test_a_refusal_and_its_reason_come_first(sites):
    first_run(sites)
    sites.troubles = [Trouble("south", "describe", failure=REFUSES)]
    outcome = sites.run(made := logistic())
    refusal, exposure, *_ = worries(outcome.report)
    assert "south" in refusal and REFUSES["message"] in refusal and "singles out south" in exposure
    assert refusal in shown(sites, outcome, made)
    assert not any("tell its owner" in warning for warning in outcome.report.warnings), "its ledger has the notice"
    assert ledger_exposures(sites) == [("r", "south")]


@slow
def test_the_rare_classes_of_all_sites_share_a_sentence_and_are_news_only_once(sites):
    for site, name in zip(THREE, ("red", "yellow", "cyan"), strict=True):
        add_images(sites, site, 5, [name])
    (sentence,) = warnings(sites.run(logistic(), name="first").report.exposures)
    assert all(word in sentence for word in (*THREE, "red", "yellow", "cyan")) and "south" not in sentence
    outcome = sites.run(logistic())
    assert not news(outcome) and {site for found in outcome.report.exposures for site in found.sites} == set(THREE)


def test_a_run_on_other_images_is_not_compared(sites):
    first_run(sites, sites=THREE)
    replace_images(sites, THREE, 8)
    outcome = sites.run(logistic())
    assert not outcome.report.exposures and not outcome.report.new_images


@slow
@pytest.mark.parametrize("doubt", ["one site shares an image", "one site does not say", "saved again", "renamed too"])
def test_runs_that_may_share_images_are_compared(sites, doubt):
    first_run(sites, sites=THREE)
    if doubt.startswith("one site"):
        replace_images(sites, THREE, 8)
    if doubt == "one site shares an image":
        add_images(sites, "east", 1, stem="old")
    elif doubt == "one site does not say":
        shutil.rmtree(sites.root / "east/.images")
    else:
        for file in [file for site in THREE for file in (sites.images / site).glob("*/*.png")]:
            with Image.open(file) as image:
                image.save(file.with_name(f"{'copy' * (doubt == 'renamed too')}{file.stem}.bmp"))
            file.unlink()
    assert any("south" in found for found in news(sites.run(logistic())))


# --- the routine way to grow


@pytest.mark.parametrize(
    "changes",
    [
        {"start_from": "first"},
        pytest.param({}, marks=slow),
        pytest.param({"use_all_labels": False, "start_from": "first"}, marks=slow),
        pytest.param({"use_all_labels": False}, marks=slow),
    ],
)
def test_enough_new_images_everywhere_get_a_note_and_no_warning(sites, changes):
    first_run(sites, use_all_labels=changes.get("use_all_labels", True))
    grow(sites, FOUR, 15)
    outcome = sites.run(made := logistic(**changes))
    note = outcome.report.new_images
    assert not outcome.report.exposures and not ledger_exposures(sites)
    assert "4 sites" in note and "run first" in note and "test whether" in note
    assert not any("start_from" in warning for warning in outcome.report.warnings)
    assert note[1:] in shown(sites, outcome, made)
    if made.use_all_labels:
        assert str(4 * 2 * 15) in note


@slow
def test_each_month_is_judged_by_its_own_images(sites):
    first_run(sites)
    add_images(sites, "south", 10, ["red"], stem="february")
    outcome = sites.run(made := logistic(start_from="first"), name="february")
    assert ("images", "south") in news(outcome)
    for month in ("march", "april"):
        run_folder.save(outcome, made, sites.root / "runs")
        grow(sites, FOUR, 25, stem=month)
        outcome = sites.run(made := logistic(start_from=outcome.report.run), name=month)
        assert not news(outcome) and outcome.report.new_images


@slow
@pytest.mark.parametrize(("before", "after"), [(THREE, FOUR), (FOUR, THREE)])
@pytest.mark.parametrize(("count", "expected"), [(10, []), (2, [("weight", "south")])])
def test_new_images_of_the_others_hide_a_newcomer_and_a_site_that_leaves(sites, before, after, count, expected):
    first_run(sites, sites=before)
    grow(sites, THREE, count)
    outcome = sites.run(logistic(sites=after))
    assert news(outcome)[:1] == expected
    assert ("south" in outcome.report.new_images) == (not expected)
    assert not news(sites.run(logistic(sites=after), name="again"))


def two_sites(sites):
    grow(sites, ["east", "north"], 20)


def one_large_share(sites):
    grow(sites, THREE, 5)
    add_images(sites, "south", 30)


def a_class_at_two_sites(sites):
    grow(sites, FOUR, 15, ["blue"])
    grow(sites, ["east", "south"], 1, ["green"])


def too_few_for_the_folds(sites):
    grow(sites, FOUR, 15, ["blue"])
    grow(sites, FOUR, 2, ["green"])


def relabelled_beside_new_images(sites):
    grow(sites, FOUR, 15, ["blue"])
    (sites.images / "south/green/old0.png").rename(sites.images / "south/blue/moved.png")


def copies_as_cover(sites):
    add_images(sites, "south", 15)
    for file in [file for site in THREE for file in (sites.images / site).glob("*/*.png")]:
        shutil.copy(file, file.with_stem(f"copy-{file.stem}"))


@slow
@pytest.mark.parametrize(
    ("change", "expected"),
    [
        (two_sites, ("images", "east", "north")),
        (one_large_share, ("weight", "south")),
        (a_class_at_two_sites, ("classes", "east", "south")),
        (too_few_for_the_folds, ("folds", *FOUR)),
        (relabelled_beside_new_images, ("classes", "south")),
        (copies_as_cover, ("classes", "south")),
    ],
)
def test_the_rules_for_any_sum_hold_for_the_difference(sites, change, expected):
    first_run(sites)
    change(sites)
    outcome = sites.run(logistic(start_from="first"))
    assert expected in news(outcome) and not outcome.report.new_images


@slow
def test_few_new_images_are_warned_of(sites):
    first_run(sites)
    grow(sites, FOUR, 5)
    outcome = sites.run(logistic())
    assert news(outcome) == [("few_images", *FOUR)] and not outcome.report.new_images


@slow
@pytest.mark.parametrize("silence", [{"per_class": False}, {"min_count": 2}, None])
def test_changes_that_a_site_does_not_state_are_warned_of(sites, silence):
    sites.settings = {"south": {"policy": silence or {}}}
    sites.run(logistic(use_all_labels=False), name="first")
    if silence is None:
        next((sites.root / "south/.images").iterdir()).write_text("damaged")
    grow(sites, FOUR, 15)
    outcome = sites.run(logistic(use_all_labels=False))
    assert ("unconfirmed_changes", *FOUR) in news(outcome) and not outcome.report.new_images


@slow
def test_another_seed_hides_no_newcomer_and_no_new_images(sites):
    first_run(sites, sites=THREE, use_all_labels=False)
    assert news(sites.run(logistic(use_all_labels=False, seed=1), name="second")) == [("constants", "south")]
    add_images(sites, "east", 5)
    assert news(sites.run(logistic(use_all_labels=False, seed=2))) == [("images", "east")]


@slow
def test_new_images_hide_no_newcomer_if_all_sites_count_alike(sites):
    uniform = {"method": NARROW | {"params": NARROW["params"] | {"weight": "uniform"}}, "use_all_labels": False}
    first_run(sites, sites=THREE, **uniform)
    grow(sites, THREE, 30)
    assert ("constants", "south") in news(sites.run(logistic(**uniform)))


@slow
def test_three_runs_together_can_show_what_no_two_do(sites):
    grow(sites, ["fifth", "sixth", "seventh"], 10)
    others = ("fifth", "sixth", "seventh")
    first_run(sites, sites=THREE)
    grow(sites, THREE, 10)
    assert not news(sites.run(logistic(), name="hidden"))
    assert not news(sites.run(logistic(sites=others), name="apart"))
    assert news(sites.run(logistic(sites=(*THREE, *others)))) == [("constants", "south")]


@slow
@pytest.mark.parametrize("exposing", [{"secure_aggregation": None}, {"sites": THREE}])
def test_a_site_that_was_exposed_when_it_was_small_is_protected_once_it_has_grown(sites, exposing):
    sites.run(logistic(**exposing), name="pilot")
    sites.run(logistic(), name="small")
    grow(sites, FOUR, 50)
    assert "400 training images" in sites.run(logistic(), name="grown").report.new_images
    grow(sites, THREE, 10, stem="later")
    assert ("weight", "south") in news(sites.run(logistic(sites=THREE)))


@slow
def test_withdrawn_images_no_longer_hide_those_of_another_site(sites):
    first_run(sites, sites=THREE, use_all_labels=False)
    grow(sites, THREE, 30)
    grow(sites, THREE, 20, ["red"])
    add_images(sites, "south", 3, ["red"])
    assert not news(sites.run(logistic(use_all_labels=False), name="february"))
    for site in THREE:
        shutil.rmtree(sites.images / site / "red")
    exposures = sites.run(logistic(use_all_labels=False)).report.exposures
    assert any((one.sites, one.classes, one.is_earlier) == (("south",), ("red",), False) for one in exposures)


@slow
def test_images_that_move_between_sites_hide_nobody(sites):
    add_images(sites, "south", 20, stem="moving")
    sites.run(logistic(), name="first")
    for file in list((sites.images / "south").glob("*/moving*")):
        file.rename(sites.images / "east" / file.parent.name / file.name)
    add_images(sites, "west", 5)
    assert ("unconfirmed_changes", "east", "south", "west") in news(sites.run(logistic()))


@slow
def test_a_class_that_shrinks_is_warned_of_although_its_sites_grow(sites):
    sites.run(logistic(), name="first")
    grow(sites, THREE, 20, ["blue"], stem="cover")
    add_images(sites, "south", 1, ["blue"])
    sites.run(logistic(), name="second")
    for file in list(sites.images.glob("*/blue/cover*")):
        file.unlink()
    grow(sites, THREE, 10, ["blue"], stem="later")
    grow(sites, THREE, 25, ["green"])
    assert ("unconfirmed_changes", *THREE) in news(sites.run(logistic()))
