"""Which owners a run names, given their confusion matrices."""

import numpy as np
import pytest

from quorate.orchestrator.outcome._contradictions import exchanges
from quorate.orchestrator.outcome._trust import sentences, trust_at
from tests.support.card_data import SPLIT, event
from tests.support.product import Evaluations

RIGHT = [[9, 1, 0], [1, 9, 0], [0, 0, 10]]
CROSSED = [[0, 10, 0], [9, 1, 0], [0, 0, 10]]
SHIFTED = [[0, 10, 0], [0, 0, 10], [10, 0, 0]]
GUESSED = [[10, 10], [10, 10]]


def counts(matrix, **more):
    return {"cells": [(i, j, int(n)) for i, row in enumerate(matrix) for j, n in enumerate(row) if n], **more}


def evaluated(joint, zero_shot=None, facts=None, **more):
    """The evaluations with these matrices, by owner. facts: what else some owners report."""
    classes = ["cat", "dog", "fox", "owl"][: len(next(iter(joint.values())))]
    events = [event("described", clients=dict.fromkeys(joint, SPLIT), held_out=[], classes=classes)]
    for owner, matrix in joint.items():
        own = {"zero_shot_predictions": counts(zero_shot[owner])} if zero_shot else {}
        own |= (facts or {}).get(owner, {})
        events.append(event("evaluated", owner, 1, predictions=counts(matrix, **more), **own))
    return Evaluations(events)


def said(*given, **named):
    trust = trust_at(evaluated(*given, **named), 1)
    return list(sentences(trust)) if trust else []


def stopping(joint, zero_shot=None, trained=None, **named):
    """The smaller side of each finding that stops a run."""
    return [found.fewer for found in exchanges(evaluated(joint, zero_shot, **named), 1, trained or joint)]


def test_an_exchange_stops_a_run_but_not_at_an_owner_that_the_model_never_learned_from():
    joint = {"odd": CROSSED, "a": RIGHT, "b": RIGHT}
    assert stopping(joint) == [("odd",)]
    assert not stopping(joint, trained=["a", "b"])


def test_zero_shot_stops_a_run_only_if_the_joint_model_guesses_or_it_knows_the_other_classes():
    right, crossed = 10 * np.eye(4), 10 * np.eye(4)[[1, 0, 2, 3]]
    weak = np.vstack([crossed[:2], np.full((2, 4), 3)])
    learned = dict.fromkeys(("odd", "a", "b"), right)
    assert stopping(learned, {"odd": crossed, "a": right, "b": right}) == [("odd",)]
    assert not stopping(learned, {"odd": weak, "a": right, "b": right})
    two = {"a": right[:2, :2], "b": crossed[:2, :2]}
    assert stopping(dict.fromkeys(two, GUESSED), two)
    assert not stopping(dict.fromkeys(two, two["a"]), two)


@pytest.mark.parametrize("skill", [0.0, 0.5, 2.0])
@pytest.mark.parametrize("classes", [2, 4])
def test_label_skew_and_a_weak_model_stop_no_honest_run(skill, classes):
    """Each owner has its own mix of classes, and the model has its own bias there."""
    random = np.random.default_rng(0)

    def matrix():
        odds = np.exp(skill * np.eye(classes) + 2 * random.normal(size=classes))
        images = random.multinomial(60, random.dirichlet([0.3] * classes))
        return random.multinomial(images, odds / odds.sum(axis=1, keepdims=True))

    assert not any(stopping({f"o{i}": matrix() for i in range(8)}) for _ in range(20))


@pytest.mark.parametrize(("at_odd", "at_others"), [(CROSSED, RIGHT), (RIGHT, CROSSED)])
def test_the_odd_owner_is_named_whichever_side_the_joint_model_follows(at_odd, at_others):
    first, advice = said({"odd": at_odd, "a": at_others, "b": at_others})
    assert first == "the labels of odd contradict those of a, b: cat and dog seem to be exchanged"
    assert "quorate review" in advice


def test_classes_that_are_shifted_by_one_are_found():
    assert said({"odd": SHIFTED, "a": RIGHT, "b": RIGHT})[0].endswith("a, b: cat, dog and fox seem to be exchanged")


def test_equal_sides_are_not_decided_except_by_zero_shot():
    joint = {"a": RIGHT, "b": CROSSED}
    assert "contradict each other" in said(joint)[0] and "cannot tell" in said(joint)[1]
    assert said(joint, zero_shot={"a": CROSSED, "b": RIGHT})[1].endswith("agrees with b")


def test_zero_shot_shows_what_a_joint_model_hides_that_has_learned_both_ways():
    lines = said(dict.fromkeys(("odd", "a", "b"), RIGHT), zero_shot={"odd": CROSSED, "a": RIGHT, "b": RIGHT})
    assert lines[0].startswith("the labels of odd contradict") and lines[1].endswith("agrees with a, b")


def test_the_own_models_of_others_show_it_where_the_joint_model_only_guesses():
    def scored(**others):
        pair = {"after": 0.5, "variance": 0.01, "cubes": 0.0, "images": 40}
        facts = {name: {"comparisons": {"other_owners": pair | {"before": b}}} for name, b in others.items()}
        return said(dict.fromkeys(others, GUESSED), facts=facts)

    assert scored(odd=0.05, a=0.5, b=0.5)[0].startswith("the labels of odd contradict those of a, b")
    assert scored(a=0.05, b=0.0)[0].startswith("the labels of a, b contradict each other")
    assert not scored(a=0.4, b=0.45)


def test_another_camera_a_few_images_or_two_patients_raise_no_alarm():
    for odd in (
        [[0, 10, 0], [0, 10, 0], [0, 0, 10]],
        [[4, 6, 0], [6, 4, 0], [0, 0, 10]],
        [[0, 1, 0], [1, 0, 0], [0] * 3],
    ):
        assert not said({"odd": odd, "a": RIGHT, "b": RIGHT})
    assert not said({"odd": CROSSED, "a": RIGHT, "b": RIGHT}, grouped_pairs={0: 45, 1: 45})


@pytest.mark.parametrize("accuracy", [0.5, 0.65, 0.8])
def test_chance_names_none_of_many_small_owners(accuracy):
    random = np.random.default_rng(0)
    for _ in range(5):
        right = random.binomial(4, accuracy, (200, 2))
        assert not said({f"o{i}": [[a, 4 - a], [4 - b, b]] for i, (a, b) in enumerate(right)})


@pytest.mark.parametrize("wrong", [{"near_copies": 99}, {"copies_searched": 1e300}])
def test_counts_of_near_copies_that_cannot_be_true_are_left_out(wrong):
    counted = {"copies_searched": 30, "near_copies": 30}
    assert "30 of 30 test images" in said({"a": RIGHT}, facts={"a": counted})[0]
    assert not said({"a": RIGHT}, facts={"a": counted | wrong})
