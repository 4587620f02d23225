"""Who counts as missing, on journals written by hand."""

from collections.abc import Iterable
from typing import Any

import pytest

from quorate.orchestrator.outcome import summary
from quorate.orchestrator.outcome.absences import sentences
from quorate.reports import _result
from quorate.reports.timeline import TimelineBuilder
from tests.support.card_data import SPLIT, event
from tests.support.product import Evaluations, Event, Report, run_document


def begun(owners: Iterable[str] = "abc", sites: Iterable[str] = "abc", **keys: Any) -> list[Event]:
    started = event("started", experiment={"sites": list(sites), **keys})
    return [started, event("described", clients=dict.fromkeys(owners, SPLIT), held_out=[])]


def version(number: int, asked: Iterable[str], counted: Iterable[str], group: str = "all") -> list[Event]:
    closed = event("closed", None, number, group=group, updates=[(name, number - 1) for name in counted])
    return [*(event("asked", name, number - 1, group=group) for name in asked), closed]


def scored(number: int, owners: Iterable[str] = "abc") -> list[Event]:
    return [event("evaluated", name, number, accuracy=0.75, zero_shot=0.5) for name in owners]


def report(events: list[Event]) -> Report:
    return summary.build_report("r", [*events, event("finished", None, events[-1].version, status="finished")], None)


def said(events: list[Event]) -> list[str]:
    return run_document.worries(report(events))


ALL_COUNT = version(1, "abc", "abc")
UNTESTED = event("described", clients={"a": SPLIT, "b": SPLIT, "c": {"train": 3, "test": 0}}, held_out=[])
OWN_COPY = event("started", site="a", experiment={"sites": ["a", "b"]})
TURNS = [*version(1, "abc", "a"), *version(2, "a", "b"), *version(3, "b", "c"), *scored(3)]
HEALTHY = {
    "not sampled": [*begun(), *version(1, "ab", "ab"), *scored(1)],
    "no test images": [*begun(), UNTESTED, *ALL_COUNT, *scored(1, "ab")],
    "withheld": [*begun(), *ALL_COUNT, *scored(1, "ab"), event("evaluated", "c", 1)],
    "private": [*begun(privacy={"unit": "image"}), *ALL_COUNT, event("unevaluated", "c", 1, base=1)],
    "no last evaluation": [*begun(), *scored(0, "ab"), *ALL_COUNT],
    "own copy": [OWN_COPY, begun("a")[1], *scored(1, "a")],
    "asynchronous": [*begun(rounds={"refill": "at_arrival"}), *TURNS],
    "simulated stragglers": [*begun(sites=""), *TURNS],
    "variants": [*begun(), event("asked", "c", group="y"), *version(1, "ab", "ab", "x"), *version(2, "", "c", "y")],
    "late once": [*begun(), *(e for n in range(1, 7) for e in version(n, "abc", "ab" if n == 3 else "abc"))],
}


@pytest.mark.parametrize("case", HEALTHY)
def test_nobody_is_missing(case: str) -> None:
    assert "missing" not in report(HEALTHY[case]).model_dump()


def test_a_slow_site_is_named_and_only_the_means_without_it_are_marked() -> None:
    events = [*begun(), *version(1, "abc", "ab"), *scored(1, "ab"), *version(2, "ab", "abc"), *scored(2)]
    assert said(events) == ["c counted in 1 of 2 versions"] and not report(events).left_out
    assert [r.left_out for r in TimelineBuilder(events).rounds()] == [("c",), ()]
    earlier = summary.at_version(report(events), events, 1)
    assert list(sentences(earlier.missing)) == ["c counted in 0 of 1 version, and was not scored"]


def test_a_site_whose_variant_was_never_trained_has_never_counted() -> None:
    events = [*begun(), event("asked", "c", group="y"), *version(1, "ab", "ab", "x"), *scored(1, "ab")]
    events.append(event("unevaluated", "c", 1, base=1))
    assert [(absence.name, absence.never_counted) for absence in report(events).missing] == [("c", True)]


def test_a_late_site_without_a_zero_shot_score_invents_no_gain() -> None:
    joined = event("joined", None, 1, site="c", clients={"c": SPLIT}, held_out=[])
    events = [*begun("ab"), *version(1, "ab", "ab"), joined, *version(2, "abc", "abc"), *scored(2, "ab")]
    events.append(event("evaluated", "c", 2, accuracy=0.1))
    assert said(events) == ["c counted in 1 of 2 versions"]
    counted = [
        e.model_copy(update={"facts": e.facts | {"examples": 10}}) if e.event == "evaluated" else e for e in events
    ]
    # 8, 8 and 1 of 10 are right.
    answer = next(_result.result(report(counted)))
    assert "56.7 % on 30 test images" in answer and "without training" not in answer


def test_the_owners_of_a_site_share_a_sentence_on_the_versions_of_their_variant() -> None:
    both = ["b.1", "b.2"]
    events = [*begun(["a", *both], "ab"), *version(1, both, both, "x"), *version(2, "a", "a", "y"), *scored(2, "a")]
    assert said(events) == ["b.1, b.2 counted in 1 of 1 version, but were not scored"]
    assert {absence.site for absence in report(events).missing} == {"b"}


def test_a_hundred_missing_owners_take_four_lines() -> None:
    owners = [f"o{n:03}" for n in range(101)]
    events = [*begun(owners, owners), *(e for n in range(1, 11) for e in version(n, owners, owners[10 * n :]))]
    lines = said([*events, *scored(10, owners[100:])])
    assert lines[0] == "o000, o001, o002 and 7 more counted in 0 of 10 versions, and were not scored"
    assert lines[3:] == ["70 more owners missed versions or scores"]


def test_a_refusal_is_told_once_and_marks_the_mean() -> None:
    events = [*begun("ab"), event("refused", site="c", reason="no"), *version(1, "ab", "ab"), *scored(1, "ab")]
    assert said(events) == ["c did not take part: no"] and report(events).left_out == ["c"]


def test_a_simulated_owner_that_never_counted_is_named_once() -> None:
    events, warning = [*begun(sites=""), *version(1, "abc", "ab"), *scored(1)], "no update of c was counted"
    assert said(events) == ["c counted in 0 of 1 version"]
    assert said([*events, event("warned", None, 1, cause="unheard", reason=warning)]) == [warning]
    assert said(events[:-1]) == ["c counted in 0 of 1 version, and was not scored"]


def test_a_held_out_owner_without_scores_is_named_and_leaves_the_mean_whole() -> None:
    held_out, lost = event("described", clients={}, held_out=["s"]), event("unevaluated", "s", 1, base=1)
    events = [*begun(sites=""), held_out, *ALL_COUNT, *scored(1), lost]
    assert said(events) == ["s was not scored"] and not report(events).left_out


def test_a_second_evaluation_replaces_the_first_and_a_lost_one_does_not() -> None:
    earlier = event("evaluated", "a", 1, accuracy=0.1, validation=0.1, tail=0.1, tail_examples=2)
    twice = [*begun(), *ALL_COUNT, earlier, *scored(1), event("unevaluated", "b", 1, base=1)]
    assert report(twice) == report([*begun(), *ALL_COUNT, *scored(1)])
    assert Evaluations(twice).validation(1) is None


def recalled(number: int, owner: str, **classes: tuple[int, int]) -> Event:
    """classes: how many images of `boat` and `cup` are recognised, and how many are not."""
    rows = [(["boat", "cup"].index(name), counts) for name, counts in classes.items()]
    cells = [cell for c, (right, wrong) in rows for cell in ((c, c, right), (c, 1 - c, wrong)) if cell[2]]
    return event("evaluated", owner, number, accuracy=0.75, predictions={"cells": cells})


def without_b(*last: Event, stand_ins: str = "", **keys: Any) -> list[Event]:
    """Site b has most boats, and goes offline after version 1 of 2."""
    classes = event("described", clients={}, held_out=[], classes=["boat", "cup"])
    first = [recalled(1, "a", boat=(2, 0), cup=(30, 10)), recalled(1, "b", boat=(30, 10), cup=(40, 0))]
    closed = event("closed", None, 2, updates=[("a", 1)], stand_ins=list(stand_ins))
    offline = event("offline", None, 1, site="b")
    return [*begun("ab", "ab", **keys), classes, *version(1, "ab", "ab"), *first, offline, closed, *last]


LEFT = "b counted in 1 of 2 versions, then left and was not scored; "
FEARED = "boat may have suffered, because the others have few or no images of it"


@pytest.mark.parametrize(
    ("cups", "fall"), [(26, ""), (10, "since version 1, recall fell for cup (75.0 % to 25.0 %); ")]
)
def test_a_fall_is_measured_at_those_that_stayed_and_the_class_of_a_dead_site_is_at_risk(cups: int, fall: str) -> None:
    assert said(without_b(recalled(2, "a", boat=(2, 0), cup=(cups, 40 - cups))))[0] == LEFT + fall + FEARED


def test_without_counts_the_classes_of_the_sites_tell_what_is_at_risk() -> None:
    events = [e for e in without_b() if e.event != "evaluated"] + scored(2, "a")
    assert said(events)[0] == LEFT.removesuffix("; ")
    tests = {"a": {"classes": ["cup"]}, "b": {"classes": ["boat", "cup"]}}
    events.insert(2, event("described", clients={}, held_out=[], tests=tests))
    assert said(events)[0] == LEFT + FEARED


@pytest.mark.parametrize("keys", [{"method": {"name": "logistic"}}, {"stand_ins": "b"}])
def test_no_class_is_named_while_the_model_holds_the_leavers_update(keys: dict[str, Any]) -> None:
    assert said(without_b(*scored(2, "a"), **keys))[0] == LEFT + "the model keeps what was sent"


def test_a_site_that_returns_after_the_run_has_stopped_has_not_left() -> None:
    events = without_b(event("stopped", None, 2), event("online", None, 2, site="b"), *version(3, "ab", "ab"))
    assert not report(events).missing and not summary.at_version(report(events), events, 2).missing


@pytest.mark.parametrize(
    ("goes_s", "boats", "fate"),
    [(0, 19, "left; since version 1, recall fell for boat (76.2 % to 50.0 %)"), (0, 30, "left"), (9, 19, "")],
)
def test_a_simulated_owner_that_left_is_named_with_the_class_that_was_forgotten(
    goes_s: int, boats: int, fate: str
) -> None:
    last = recalled(2, "a", boat=(2, 0), cup=(30, 10)), recalled(2, "b", boat=(boats, 40 - boats), cup=(40, 0))
    started, _ = begun(sites="", simulate={"presence": {"name": "sessions", "params": {"goes": {"b": goes_s}}}})
    events = [started, *(e for e in without_b(*last)[1:] if e.event != "offline")]
    assert list(sentences(report(events).missing)) == ([f"b counted in 1 of 2 versions, then {fate}"] if fate else [])
