"""No verdict rests on a few images, and the result says how many there are."""

from math import ceil, floor

import pytest
import torch
from scipy.stats import binomtest

from quorate.learning.linear.few_labels import Labels
from quorate.orchestrator.outcome.summary import scores_at
from quorate.reports import _result
from quorate.use.adapting.check import checked
from tests.support.layouts import found, photos
from tests.support.product import Evaluations, Event, Report, run_document


def said(**owners):
    facts = [
        ("described", None, {"clients": {name: {} for name in owners}, "held_out": [], "classes": ["good", "bad"]})
    ]
    facts += [("evaluated", name, own) for name, own in owners.items()]
    known = Evaluations(Event(event=kind, at=0, wall=0, version=1, client=who, facts=own) for kind, who, own in facts)
    report = Report.model_construct(run="joint", status="finished", **scores_at(known, 1))
    return " ".join(" ".join([_result.caveat(report), *_result.result(report), *run_document.worries(report)]).split())


def owner(images, right, zero_shot=0, **more):
    return {"examples": images, "accuracy": right / images, "zero_shot": zero_shot / images, **more}


def with_bad(images, right):
    cells = [(0, 0, 100), (1, 1, right), (1, 0, images - right)]
    return {"cells": [cell for cell in cells if cell[2]]}


def baselines(joint, commonest=None):
    return {"zero_shot": 0, "alone": joint, "joint": joint, "commonest": commonest, "variance": 0}


def test_tiny_owners_stay_in_the_mean_but_decide_nothing():
    text = said(clinic=owner(160, 144, 96), north=owner(3, 0, 3), south=owner(3, 0, 3))
    low, high = (100 * end for end in binomtest(144, 166).proportion_ci(method="wilson"))
    assert f"86.7 % on 166 test images (95 % interval {floor(low)} to {ceil(high)}), against 61.4 %" in text
    assert text.index("86.7 %") < text.index("Mean of 3 owners: 30.0 %") and "made the model worse" not in text


def test_tiny_owners_do_not_hide_that_training_did_harm():
    text = said(clinic=owner(160, 80, 144), north=owner(3, 3), south=owner(3, 3))
    assert "made the model worse (86.7 to 51.8 %)" in text


@pytest.mark.parametrize(
    ("pairs", "is_small"), [(0, False), (3 * 300 * 299 / 2, True)], ids=["images", "three patients"]
)
def test_many_images_of_few_patients_are_too_small_a_test(pairs, is_small):
    text = said(north=owner(900, 800), south=owner(900, 700, grouped_pairs=pairs))
    assert "1,800 test images" in text and text.startswith("The test is too small") == is_small


@pytest.mark.parametrize(
    ("images", "right", "expected"),
    [(3, 0, {"too few test"}), (4, 0, {"never finds"}), (20, 2, {"rarely finds"}), (20, 10, set())],
)
def test_a_verdict_on_a_class_needs_enough_of_its_images(images, right, expected):
    text = said(clinic=owner(100 + images, 100 + right, predictions=with_bad(images, right)))
    assert {words for words in ("too few test", "never finds", "rarely finds") if words in text} == expected


@pytest.mark.parametrize(("images", "right", "is_warned"), [(3, 2, False), (50, 49, False), (30, 20, True)])
def test_the_commonest_class_is_a_baseline_only_where_it_can_be_beaten(images, right, is_warned):
    text = said(north=owner(images, right, baselines=baselines(right / images, right / images)))
    assert ("commonest class" in text) == is_warned


@pytest.mark.parametrize(("joint", "personal", "is_warned"), [(10, 3, True), (3, 1, False), (11, 9, False)])
def test_a_personal_model_that_loses_a_class_is_named(joint, personal, is_warned):
    counts = {"predictions": with_bad(11, joint), "personal_predictions": with_bad(11, personal)}
    assert ("bad at north" in said(north=owner(111, 100 + joint, baselines=baselines(0.9), **counts))) == is_warned


@pytest.fixture
def init_with(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)

    def init(*options, **owners):
        for name, counts in owners.items():
            for label, count in zip(("boat", "cup", "fish"), counts, strict=False):
                photos(f"data/{name}/{label}/{{i}}.png", size=(8, 8), i=range(count))
        return found("data", *options)

    return init


@pytest.mark.parametrize(
    ("north", "south", "is_warned"),
    [((60, 2), (70, 3), False), ((60, 1), (3, 5), False), ((60, 0), (2, 9), True), ((30, 30), (0, 0, 2), False)],
    ids=["rare at both", "common at a tiny owner", "apart", "two images"],
)
def test_init_does_not_take_a_rare_class_for_a_shortcut(init_with, north, south, is_warned):
    assert ("gives away" in init_with(north=north, south=south).warnings) == is_warned


def test_init_keeps_a_tiny_owner_that_has_a_rare_class_beside_a_common_one(init_with):
    assert len(init_with(clinic=(150, 160), practice=(1, 0, 1)).images) == 312
    with_third = init_with(north=(0, 0, 1))
    assert len(with_third.images) == 313 and "odd owner" in with_third.warnings


@pytest.mark.parametrize(("method", "is_warned"), [("logistic", False), ("fedclip", False), ("fedavg", True)])
def test_init_knows_that_folds_score_a_tiny_owner(init_with, method, is_warned):
    result = init_with("--method", method, clinic=(5, 6, 7), practice=(1, 1, 1))
    assert ("untested owners" in result.warnings) == is_warned


@pytest.mark.parametrize(("rare_share", "lost"), [(0.5, ()), (1e-9, ("bad",))])
def test_an_adapted_model_that_loses_a_class_is_named(rare_share, lost):
    y, draw = torch.arange(40) % 2, torch.Generator().manual_seed(0)
    logits = 2 * torch.eye(2)[y] + torch.randn(40, 2, generator=draw)
    labels = Labels(logits, torch.randn(40, 4, generator=draw), y, torch.arange(40), 2, [4])
    check, _ = checked(labels, y < 0, torch.tensor([1 - rare_share, rare_share]), keep=True, classes=["good", "bad"])
    assert check.lost == lost
