"""The page of a run: numbers from events written by hand, and nothing in a name or a reason that a browser obeys."""

import re
from collections import Counter
from dataclasses import replace
from html.parser import HTMLParser
from itertools import pairwise

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate import ConfigError
from quorate.infra.settings import require_extra
from quorate.reports import timeline_text
from quorate.reports._classes import taken_for
from quorate.reports.document import Room
from quorate.reports.html import page, run_tables
from quorate.reports.html.charts import NAMED, charts
from quorate.reports.html.confusion import MOST, matrix
from quorate.reports.html.data import outcomes
from quorate.reports.html.drawing import spread
from quorate.schemas.from_events.timeline import TimelineRound
from tests.support.page_data import EVENTS, FOLDED, HOSTILE, SECTIONS, event, renamed, split, told
from tests.support.product import Event, run_document


class Read(HTMLParser):
    """What a browser would make of the page: its elements with their attributes, and its text."""

    def __init__(self, text: str) -> None:
        super().__init__()
        self.tags: list[tuple[str, dict[str, str | None]]] = []
        self.text: list[str] = []
        self.feed(text)

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.tags.append((tag, dict(attrs)))

    def handle_data(self, data: str) -> None:
        self.text.append(data)


@pytest.fixture(scope="module")
def usual_page() -> str:
    """The page of EVENTS."""
    return page.render(told(EVENTS))


@pytest.fixture(scope="module")
def usual_charts() -> set[str]:
    """The names of its charts."""
    return set(charts(told(EVENTS)))


# --- numbers


def test_accuracy_is_told_over_versions_and_over_seconds_per_client_and_per_domain() -> None:
    found = told(EVENTS)
    photo = found.domains["photo"]
    assert photo.versions == (0, 2) and photo.values == pytest.approx(((0.5 + 0.3) / 2, (0.9 + 0.7) / 2))
    assert photo.seconds == (11.0 - 10.0, 24.0 - 10.0), "when the first was asked, and when the version was closed"
    assert found.curves["bob"].values == (0.3, 0.7) and found.worst.values == (0.3, 0.7)
    assert found.mean == photo and found.held_out["sketch"].values == (0.2, 0.1)
    assert (found.evaluated, found.accuracy.mean, found.accuracy.worst) == (2, pytest.approx(0.8), 0.7)


def test_the_ledger_sets_the_share_of_the_data_against_the_share_of_the_weight() -> None:
    ann, bob = told(EVENTS).clients
    assert (ann.data, ann.weight) == (30 / 40, 30 / 40) and (bob.data, bob.weight) == (10 / 40, 10 / 40)
    assert (ann.share.accepted, ann.share.rejected, bob.share.late) == (1, 1, 1)
    assert (ann.without, bob.without) == (0, 1)
    # Of the same images, but bob's update counts nine times as much: 30 and 90 of 120.
    other = [e.model_copy(update={"facts": {**e.facts, "weights": {"bob": 90.0}}})
             if (e.event, e.version) == ("closed", 2) else e for e in EVENTS]  # fmt: skip
    ann, bob = told(other).clients
    assert (ann.data, ann.weight) == (30 / 40, 30 / 120) and (bob.data, bob.weight) == (10 / 40, 90 / 120)


def test_a_client_is_in_the_group_that_it_was_asked_for_last_and_one_group_is_none(usual_page: str) -> None:
    groups = iter(["all", "cohort-0", "cohort-1"])
    asked = [
        e.model_copy(update={"facts": {**e.facts, "group": next(groups)}}) if e.event == "asked" else e for e in EVENTS
    ]
    assert [c.group for c in told(asked).clients] == ["cohort-1", "cohort-0"]
    page_of = page.render(told(asked))
    assert "variant" in Read(page_of).text and "cohort-1" in Read(page_of).text
    assert [c.group for c in told(EVENTS).clients] == ["", ""] and "variant" not in Read(usual_page).text


def test_bytes_staleness_and_what_did_not_count_are_sums_of_events() -> None:
    found = told(EVENTS)
    assert (found.bytes_down, found.bytes_up) == ((200, 110), (40, 50 + 5))
    assert found.lags == Counter({0: 1, 1: 1}) and found.wasted_share == pytest.approx(1 / 3)
    (cause,) = found.causes
    assert (cause.kind, cause.reason, cause.count, cause.clients) == ("rejected", HOSTILE, 1, ("ann",))


def test_what_was_lost_before_any_version_is_told_and_what_came_after_all_is_not() -> None:
    gone = event("lost", 12.0, 0, "ann", task="v0-ann", reason="deadline")
    (cause,) = told([*EVENTS[:7], gone, event("finished", 13.0, 0, status="failed", reason="too few")]).causes
    assert (cause.kind, cause.reason, cause.clients) == ("lost", "deadline", ("ann",))
    expired = event("lost", 13.0, 0, "bob", task="v0-bob", reason="deadline")  # bob is late in version 2
    assert told([*EVENTS[:8], expired, *EVENTS[8:]]).causes == told(EVENTS).causes


def test_a_client_has_one_fate_in_a_round_and_none_if_it_was_not_in_it() -> None:
    known = outcomes(told(EVENTS).timeline.rounds)
    assert known == {("ann", 1): "counted", ("bob", 1): "without", ("bob", 2): "late", ("ann", 2): "rejected"}


def test_a_round_has_the_mean_loss_and_validation_of_its_updates(usual_charts: set[str]) -> None:
    metrics = {"accepted": {"loss": 0.5, "validation": 0.4}, "late": {"loss": 9.0}}
    measured = [e.model_copy(update={"facts": {**e.facts, "metrics": metrics.get(e.event, {})}}) for e in EVENTS]
    found = told(measured)
    assert (found.loss.versions, found.loss.values) == ((1,), (0.5,)), "late updates have trained another version"
    assert (found.validation.versions, found.validation.values) == ((0,), (0.4,)), "before the training"
    assert "loss" in charts(found) and "loss" not in usual_charts


# --- classes


def classified(names: tuple[str, ...], cells: list[tuple[int, int, int]]) -> list[Event]:
    """The events, with classes and predictions of ann."""

    def changed(e: Event) -> Event:
        more = {"classes": names} if e.event == "described" else {"predictions": {"cells": cells}}
        has_more = e.event == "described" or (e.event, e.client) == ("evaluated", "ann")
        return e.model_copy(update={"facts": e.facts | more}) if has_more else e

    return [changed(e) for e in EVENTS]


def test_the_matrix_has_a_square_for_each_cell_that_is_not_0() -> None:
    found = told(classified(("ant", HOSTILE, "cow", "dog"), [(0, 0, 3), (0, 1, 1), (1, 1, 2), (3, 0, 4)]))
    drawn = matrix(found.classes, found.confusion)
    assert drawn is not None and drawn.of == 3, "no cow is there"
    assert drawn.names == ("ant", f"{HOSTILE[:15]}…", "dog")
    assert [(s.x, s.y, s.count, s.share) for s in drawn.squares] == [
        (0, 0, 3, 0.75),
        (1, 0, 1, 0.25),
        (1, 1, 2, 1),
        (0, 2, 4, 1),
    ]
    assert taken_for(found.classes, found.confusion) == {"ant": f"{HOSTILE} 25.0 %", "dog": "ant 100.0 %"}
    read = Read(page.render(found))
    assert {a["id"] for tag, a in read.tags if tag == "h2"} == SECTIONS | {"classes"}
    assert f"ant taken for {HOSTILE}: 1 of 4 images" in read.text
    assert not [tag for tag, _ in read.tags if tag == "script"]
    names = [text for text in read.text if text in ("ant", HOSTILE, "dog")]
    assert names[:3] == ["dog", "ant", HOSTILE], "the table comes before the matrix, and has the weakest first"


def test_of_many_classes_the_matrix_shows_those_with_the_most_errors() -> None:
    names = tuple(f"class {i}" for i in range(345))
    cells = [(i, i, 5) for i in range(345)] + [(i, i - 1, 1) for i in range(200, 250)]
    found = told(classified(names, sorted(cells)))
    drawn = matrix(found.classes, found.confusion)
    assert drawn is not None and (len(drawn.names), drawn.of) == (MOST, 345)
    assert set(names[199:250]) <= set(drawn.names)
    assert len(page.render(found)) < 600_000


# --- the page


def test_where_no_time_passes_nothing_is_drawn_over_time(usual_page: str, usual_charts: set[str]) -> None:
    # As in one process without `simulate`. A line over no seconds stands upright, on an axis with seconds below 0.
    at_once = [e.model_copy(update={"at": 10.0}) for e in EVENTS]
    assert usual_charts - set(charts(told(at_once))) == {"seconds"}
    text = page.render(told(at_once))
    assert "simulated no delays" in text and "simulated no delays" not in usual_page
    assert {a["id"] for tag, a in Read(text).tags if tag == "h2"} == SECTIONS


def test_the_top_of_the_page_says_that_updates_were_masked() -> None:
    masked = event("started", 10.0, 0, experiment={"secure_aggregation": {"max_value": 8.0}})
    assert "were encrypted" in page.render(told([masked])).partition("</header>")[0]
    assert "encrypted" not in page.render(told(EVENTS[:1]))


def test_every_section_is_there_and_the_numbers_that_matter(usual_page: str, usual_charts: set[str]) -> None:
    read = Read(usual_page)
    assert {a["id"] for tag, a in read.tags if tag == "h2"} == SECTIONS
    assert sum(tag == "svg" for tag, _ in read.tags) == len(usual_charts) == 8
    shown = " ".join(" ".join(read.text).split())
    assert "Mean of 2 owners: 80.0 %" in shown and "mean 40.0 80.0" in shown
    assert "95 B" in shown and "310 B" in shown and "seed: 3" in shown
    assert page.render(told(EVENTS)) == usual_page, "the same findings, the same page"


def test_a_hostile_name_or_reason_is_text_and_nothing_else() -> None:
    found = told(renamed(EVENTS, {"photo": HOSTILE}))
    clients = tuple(replace(c, name=HOSTILE + c.name) for c in found.clients)  # no such name gets through a message
    clients += (replace(found.clients[0], name="cy", domain="cartoon"),)
    text = page.render(replace(found, clients=clients, held_out={HOSTILE: found.held_out["sketch"]}))
    read = Read(text)
    assert not [tag for tag, _ in read.tags if tag in ("script", "iframe", "object", "link", "img")]
    assert not [a for _, a in read.tags if any(name.startswith("on") for name in a)]
    shown = "".join(read.text)
    assert shown.count(HOSTILE) >= 1 + 2 * 2, "the reason; two clients and the domain of each"
    assert shown.count(HOSTILE[:9] + "…") >= 2 * 2 + 2 * 2, "in the plots: the domain, what is held out, the clients"


def test_nothing_in_the_page_comes_from_elsewhere(usual_page: str) -> None:
    for _, attributes in Read(usual_page).tags:
        for name in ("src", "href", "xlink:href", "data", "action", "poster", "srcset"):
            value = attributes.get(name) or "#"
            assert value.startswith(("#", "data:image/png")), value
    assert all(inside.startswith("#") for inside in re.findall(r"url\(['\"]?([^)]*)", usual_page))
    assert "@import" not in usual_page and "default-src 'none'" in usual_page


@pytest.mark.parametrize("count", [0, 1, 2, len(EVENTS) - 7], ids=["nothing", "begun", "described", "on its way"])
def test_a_run_that_has_only_begun_has_a_page_too(count: int) -> None:
    found = told(EVENTS[:count], status="unfinished")
    read = Read(page.render(found))
    assert any(text.startswith("Result: run r has not finished: it is at version") for text in read.text)
    assert [a["id"] for tag, a in read.tags if tag == "details" and "id" in a] == FOLDED


def test_a_failed_run_says_why_above_everything(usual_page: str) -> None:
    text = page.render(told(EVENTS, status="failed", reason=HOSTILE, versions=9))
    top = Read(text.partition("</header>")[0])
    assert "Result: run r has failed at version 2 of 9." in top.text and f"Reason: {HOSTILE}" in top.text
    assert "What to worry about" not in usual_page


def test_every_class_has_its_interval_and_the_plot_leaves_out_the_widest() -> None:
    # Wilson's interval is 9.5 to 90.5 % for 1 of 2, and 40.4 to 59.6 % for 50 of 100.
    found = told(classified(("ant", "bee"), [(0, 0, 1), (0, 1, 1), (1, 0, 50), (1, 1, 50)]))
    document = run_document.so_far(found.timeline, found.events, Room(), 2)
    (table,) = (section.table for section in document.sections if section.key == "classes")
    recalls = {row[0]: row[table.head.index("recall")] for row in table.rows}
    assert recalls == {"ant": "50.0 (9-91)", "bee": "50.0 (40-60)"}
    ann, bob = found.clients
    clients = replace(ann, interval=(0.2, 0.95)), replace(bob, interval=(0.6, 0.8))
    words = Read(charts(replace(found, clients=clients))["accuracy_of_owners"]).text
    assert "after  90.0 %" in words and "after  70.0 % (60.0 to 80.0)" in words


def test_an_owner_is_not_called_a_domain() -> None:
    found = told(EVENTS)
    ann, bob = found.clients
    apart = replace(found, clients=(replace(ann, domain="ann"), replace(bob, domain="bob")))
    shared = replace(found, clients=(ann, bob, replace(bob, name="cy", domain="cartoon")))
    assert "domain" not in " ".join(Read(page.render(apart)).text)
    assert "domain" in run_tables.ledger(shared, 9).head


def test_of_hundreds_of_clients_and_versions_the_page_stays_small() -> None:
    names = [f"client-{i:04}" for i in range(1000)]
    events = [
        event("started", 0.0, 0, experiment={}, virtual=False),
        event("described", 0.0, 0, clients={n: split(i + 1) for i, n in enumerate(names)}, held_out=[]),
        *(event("evaluated", 0.0, 0, n, accuracy=0.5, zero_shot=0.5) for n in names),
    ]
    for v in range(1, 301):
        updates = [(n, v - 1) for n in names[v : v + 100]]
        events += [event("asked", float(v), v - 1, n, task=f"v{v}-{n}", bytes=9) for n, _ in updates]
        events.append(
            event("closed", v + 0.5, v, updates=updates, without=[], seconds=0.5, counted=100, late=0,
                  weights={n: 1.0 for n, _ in updates}, lags={"0": 100})
        )  # fmt: skip
    found = told(events, clients=1000)
    text = page.render(found)
    assert len(names) > NAMED and "owners" not in charts(found)
    assert (
        text.count("<tr>") == (1 + page.ROWS + 3) + 2 * (1 + page.ROWS)
        and "200 of 1000 owners" in text
        and "200 of 300 versions" in text
    )
    assert len(text) < 1_500_000


def test_the_row_of_a_version_says_who_was_late_and_why_others_are_missing(usual_page: str) -> None:
    assert "without bob" in usual_page and "late bob (1)" in usual_page
    made: TimelineRound = told(EVENTS).timeline.rounds[0]
    assert timeline_text.round_notes(made, 80) == ["counted ann", "without bob"], (
        "who was in stands in the plot, not in the row"
    )
    assert ">in ann" not in usual_page


@given(st.lists(st.floats(0, 1), max_size=8))
def test_labels_stand_apart_in_their_order_and_inside_the_plot(heights: list[float]) -> None:
    named = {str(i): y for i, y in enumerate(heights)}
    found = spread(named, 0.0, 1.0)
    places = sorted(found.values())
    assert all(b - a >= 0.065 - 1e-9 for a, b in pairwise(places)) and all(-1e-9 <= y <= 1 for y in places)
    assert sorted(named, key=lambda n: named[n]) == sorted(found, key=lambda n: found[n])
    assert spread({"a": 0.2, "b": 0.8}, 0.0, 1.0) == {"a": 0.2, "b": 0.8}, "who has room stays"


def test_a_library_that_is_missing_is_one_line_that_says_what_to_install() -> None:
    require_extra("a page", "jinja2", "matplotlib")
    with pytest.raises(ConfigError, match=r"a page needs no_such_library.*\(pip install no_such_library\)"):
        require_extra("a page", "jinja2", "no_such_library")
