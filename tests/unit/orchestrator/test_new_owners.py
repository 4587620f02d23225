"""What a result says about held-out owners."""

import pytest

import quorate
from quorate.orchestrator.outcome import new_owners
from quorate.reports import _result
from quorate.schemas.report import Accuracies, Best, HeldOut
from tests.support.layouts import photos, table
from tests.support.product import Evaluations, Event, Report, read


def warned(**scores):
    facts = [("described", {"clients": {"north": {}}, "held_out": ["sketch"]}), ("evaluated", scores)]
    events = (Event(event=kind, at=0, wall=0, version=1, client="sketch", facts=own) for kind, own in facts)
    return list(new_owners.warnings(Evaluations(events), 1))


def test_a_held_out_owner_that_is_clearly_below_zero_shot_is_named_with_a_cure():
    (warning,) = warned(accuracy=0.822, zero_shot=0.855, examples=3929)
    assert "sketch (82.2 % against 85.5 %)" in warning.replace("\xa0", " ")
    assert "set model.zero_shot_for_visitors" in warning


@pytest.mark.parametrize(
    "change",
    [{"accuracy": 0.85}, {"accuracy": 0.9}, {"examples": 100}, {"grouped_pairs": 3929 * 50}, {"examples": 0}],
    ids=["slightly below", "above", "few images", "few patients", "no images"],
)
def test_a_difference_that_may_be_chance_gets_no_warning(change):
    assert not warned(**{"accuracy": 0.822, "zero_shot": 0.855, "examples": 3929} | change)


@pytest.mark.parametrize(
    ("cells", "share", "accuracy"),
    [([(0, 0, 90), (1, 0, 10)], 0, 0.7), ([(0, 0, 60), (0, 1, 30), (1, 1, 7), (1, 0, 3)], 0.5, 0.6), (None, 0.5, 0.6)],
    ids=["always the common class", "two thirds of each class", "no counts"],
)
def test_zero_shot_is_mixed_in_unless_it_only_guesses_at_the_owners_that_train(cells, share, accuracy):
    facts = [
        ("started", None, {"experiment": {"model": {"zero_shot_for_visitors": 0.5}}}),
        ("described", None, {"clients": {"north": {}}, "held_out": ["sketch"], "classes": ["a", "b"]}),
        ("evaluated", "north", {"zero_shot_predictions": {"cells": cells}} if cells else {}),
        ("evaluated", "sketch", {"accuracy": 0.6, "unmixed_accuracy": 0.7}),
    ]
    found = Evaluations(Event(event=kind, at=0, wall=0, version=1, client=who, facts=own) for kind, who, own in facts)
    assert (found.zero_shot_share(), found.report(1).held_out["sketch"].final) == (share, accuracy)


@pytest.mark.parametrize(("version", "is_shown"), [(10, True), (200, False)])
def test_the_result_shows_the_held_out_accuracy_of_the_version_that_validation_chose(version, is_shown):
    accuracy = Accuracies(final={"north": 0.9}, held_out={"sketch": HeldOut(final=0.8)})
    best = Best(version=version, validation=0.9, mean=0.95, held_out={"sketch": 0.85})
    report = Report.model_construct(run="pacs", status="finished", version=200, accuracy=accuracy, best=best)
    said = " ".join(" ".join(_result.remarks(report)).split())
    chosen = "Version 10 did best on the validation images, and --best uses it: 95.0 %, and held out sketch 85.0 %."
    assert (f"These scores are of the last version. {chosen}" in said, "--best" in said) == (is_shown, is_shown)


def test_init_mixes_only_where_that_was_measured(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    photos("data/{o}/{c}/{i}.png", c=("house", "tree"))
    table("tags.csv", "path,labels", "data/{o}/house/{i}.png,house;tree", "data/{o}/tree/{i}.png,tree")

    def share(images="data", **options):
        return read(quorate.init(images, verbose=False, **options), None, {}).model.zero_shot_for_visitors

    assert (share(), share(method="fedclip")) == (0.5, 0.75)
    assert share(backbone="tiny") == share(method="ridge") == share("tags.csv") == 0


def test_a_held_out_owner_of_three_images_gets_a_caveat_and_no_verdict():
    (warning,) = warned(accuracy=0, zero_shot=1, examples=3)
    assert "too few images" in warning and "sketch (3 images)" in warning
