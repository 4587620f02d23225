"""One rule says whether a model clearly loses to its start, and it seldom stops an honest run."""

import json

import numpy as np
import pytest

from quorate.orchestrator.outcome import harmed_sites
from quorate.orchestrator.outcome.summary import build_report
from quorate.schemas.from_events.decline import RELEASED, RISK, decline_at, decline_in
from quorate.schemas.scores.noisy import NoisyCounts
from quorate.schemas.scores.ranking import AUC, ZERO_SHOT_AUC
from tests.support.product import Evaluations, Event, canonical, run_folder

CLASSES = ["boat", "fish", "cup"]
PRIVATE = {"sites": ["ann"], "privacy": {"epsilon": 8, "unit": "image"}}


def journal(last, first=None, **experiment):
    """last, first: the facts of each owner at the versions 2 and 0."""
    clients = {name: {} for name in last}
    facts = [
        ("started", 0, None, {"experiment": experiment}),
        ("described", 0, None, {"clients": clients, "held_out": [], "classes": CLASSES}),
        *(("evaluated", 0, name, own) for name, own in (first or {}).items()),
        *(("evaluated", 2, name, own) for name, own in last.items()),
        ("finished", 2, None, {"status": "finished"}),
    ]
    return [Event(event=kind, at=0, wall=0, version=at, client=who, facts=own) for kind, at, who, own in facts]


def decline(last, first=None, **experiment):
    return decline_at(Evaluations(journal(last, first, **experiment)), 2)


def exact(accuracy, zero_shot, images=200, **more):
    return {"examples": images, "accuracy": accuracy, "zero_shot": zero_shot, **more}


def counts(lost, gained, classes=(), noise=1.0):
    return {"outcomes": (20, lost, gained, 100), "classes": classes, "noise": noise}


def test_a_class_without_test_images_hides_no_loss_of_the_others():
    def balanced(lost):
        classes = ((30, lost, 0, 270 - lost), (30, lost, 0, 270 - lost), (0.5, -1, 1, 0))
        return {"ann": NoisyCounts(outcomes=np.sum(classes, axis=0), classes=classes, noise=3, is_balanced=True)}

    found = decline_in(balanced(150), CLASSES)
    assert (found.before, found.after) == pytest.approx((0.9, 0.4)) and not decline_in(balanced(0), CLASSES)


def test_the_same_loss_is_clear_only_with_enough_independent_images():
    found = decline({"ann": exact(0.6, 0.8)})
    assert (found.before, found.after) == (0.8, 0.6)
    assert not decline({"ann": exact(0.6, 0.8, images=20)})
    assert not decline({"ann": exact(0.6, 0.8, grouped_pairs=10 * 20 * 19 / 2)})  # ten patients


def test_several_labels_are_judged_by_their_auc_and_not_by_their_accuracy():
    def with_auc(accuracy, auc):
        return decline({"ann": exact(accuracy, 0.8, **{AUC: auc, ZERO_SHOT_AUC: 0.8})}, objective="multi_label")

    assert not with_auc(0.4, 0.9)
    assert with_auc(0.9, 0.5).after == 0.5


def test_a_run_with_start_from_must_not_lose_to_that_model_or_to_zero_shot():
    assert decline({"ann": exact(0.7, 0.5)}, {"ann": exact(0.95, 0.5)}, start_from="first").before == 0.95
    assert decline({"ann": exact(0.3, 0.5)}, {"ann": exact(0.1, 0.5)}, start_from="first").before == 0.5
    assert not decline({"ann": exact(0.93, 0.5)}, {"ann": exact(0.95, 0.5)}, start_from="first")


def test_the_harder_images_of_an_owner_that_joins_later_are_no_decline():
    last = {"ann": exact(0.95, 0.5), "bob": exact(0.5, 0.2)}
    assert not decline(last, {"ann": exact(0.95, 0.5)}, start_from="first")


@pytest.mark.parametrize("fact", ["noisy_counts", RELEASED], ids=["coordinator", "site"])
def test_under_noise_only_the_released_counts_decide(fact):
    assert decline({"ann": exact(0.9, 0.5, **{fact: counts(lost=40, gained=5)})}, **PRIVATE).before == 140 / 165
    assert not decline({"ann": exact(0.1, 0.9, **{fact: counts(lost=10, gained=5)})}, **PRIVATE)
    assert not decline({"ann": {fact: counts(lost=40, gained=5, noise=12)}}, **PRIVATE)
    assert not decline({"ann": exact(0.1, 0.9)}, **PRIVATE)


def test_under_noise_a_decline_has_no_figure_without_its_margin():
    said = str(decline({"ann": {"noisy_counts": counts(lost=40, gained=5)}}, **PRIVATE))
    assert f"{100 * (5 - 40) / 165:.0f} ± " in said and "%" not in said


@pytest.mark.parametrize("images", [30, 300])
def test_a_model_that_is_as_good_as_zero_shot_is_seldom_stopped(images):
    rng, trials = np.random.default_rng(0), 1000
    tables = rng.multinomial(images, [0.25, 0.15, 0.15, 0.45], trials)
    noisy = [NoisyCounts(outcomes=tuple(table + rng.normal(0, 1.5, 4)), noise=1.5) for table in tables]
    assert sum(bool(decline_in({"ann": own}, ())) for own in noisy) <= 2 * RISK * trials
    scores = [exact((gained + both) / images, (lost + both) / images, images) for _, lost, gained, both in tables]
    assert sum(bool(decline({"ann": own})) for own in scores) <= 2 * RISK * trials


def warnings(**sites):
    last = {name: {"noisy_counts": own} for name, own in sites.items()}
    return list(harmed_sites.warnings(Evaluations(journal(last, **PRIVATE)), 2))


def test_a_site_whose_classes_the_others_have_exchanged_is_named_with_them():
    usual, honest = counts(5, 30, ((4, 6), (3, 6), (1, 9))), counts(15, 20, ((10.2, 0.4), (9.8, 0.6), (1, 9)))
    (said,) = warnings(east=usual, north=honest, south=usual)
    assert all(word in said for word in ("boat", "fish", "north")) and "cup" not in said and "east" not in said
    assert "north" in "".join(build_report("r", journal({"north": {"noisy_counts": honest},
        "east": {"noisy_counts": usual}}, **PRIVATE), None).warnings)  # fmt: skip
    assert not warnings(east=usual, north=usual) and not warnings(east=honest, north=honest)


def test_one_class_needs_a_wide_gap_between_the_sites():
    usual = counts(5, 30, ((2, 28), (2, 28), (2, 28)))
    (said,) = warnings(east=usual, north=counts(5, 30, ((28, 5), (2, 28), (12, 18))))
    assert "boat" in said and "cup" not in said


def test_a_site_that_loses_is_named_although_all_together_gain():
    (said,) = warnings(east=counts(5, 60), north=counts(40, 5))
    assert "north" in said and "east" not in said


def test_a_report_that_was_stored_without_its_decline_gets_it_from_the_journal(tmp_path):
    events = journal({"ann": exact(0.6, 0.8)})
    report = build_report("r", events, None)
    (tmp_path / run_folder.JOURNAL).write_bytes(b"".join(canonical(event) + b"\n" for event in events))
    (tmp_path / run_folder.REPORT).write_text(json.dumps(report.model_dump(mode="json", exclude={"decline"})))
    assert report.decline and run_folder.stored_report(tmp_path / run_folder.REPORT) == report
