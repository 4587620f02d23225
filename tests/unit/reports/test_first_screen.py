"""The first screen of a run's document answers a reviewer's questions, in the same plain words everywhere."""

import html
import io
import re
from pathlib import Path

import pytest
from rich.console import Console

from quorate.orchestrator.outcome import summary
from quorate.reports import as_markdown, next_steps, run_screen
from quorate.reports.html.file import notebook_text
from quorate.reports.html.page import render
from quorate.reports.html.templates import template
from quorate.reports.screen import HEIGHT
from quorate.schemas.scores.class_scores import ClassScores
from tests.support import page_data
from tests.support.card_data import event, told
from tests.support.product import model_card, run_document

JARGON = re.compile(
    r"(?i)\b(fold|constant|floor|visitor|share|quorum|zero-shot|inner block|settled|logistic|tiny test|worth)"
)
SITES = ["east", "north", "south", "west"]
MASKS = {"sites": SITES, "secure_aggregation": {"max_value": 8.0}, "rounds": {"floor": 3}}
NOISE = {"sites": SITES, "privacy": {"epsilon": 8, "delta": 1e-5, "unit": "image"}}
SPLIT = {"train": 48, "val": 6, "test": 6}
EARLIER = event("continued", run="second", version=9, ancestors=[{"run": "second", "version": 9, "owners": SITES[:3]}])


def journal(experiment, *more, split=SPLIT, images=6, **facts):
    known = {"method": {"name": "logistic"}, "model": {"backbone": {"name": "tiny"}}, **experiment}
    described = {"clients": dict.fromkeys(SITES, split), "held_out": [], "classes": ["cat", "dog"], **facts}
    scores = [event("evaluated", site, 1, accuracy=5 / 6, zero_shot=0.5, examples=images) for site in SITES if images]
    events = [event("started", experiment=known), event("described", **described), *more]
    return [*events, *scores, event("finished", version=1, status="finished")]


def document_of(events):
    return run_document.of_run(report_of(events), events)


def report_of(events):
    return summary.at_version(summary.build_report("r", events, None), events, 1)


def answers(events):
    return {point.label: point.text for point in document_of(events).points}


def words(text):
    return " ".join(text.split())


@pytest.mark.parametrize("experiment", [MASKS, NOISE, {"sites": SITES}, {"data": {"name": "folder"}}])
def test_text_page_notebook_and_card_begin_with_the_same_plain_sentences(experiment, tmp_path):
    events = journal(experiment, EARLIER)
    report, document = report_of(events), document_of(events)
    page = template("document.html").render(document=document).partition("</header>")[0]
    lines = run_screen.summary_lines(report, Path("elsewhere"), 80, events=events)
    assert len(lines) <= HEIGHT
    assert all(text in words(" ".join(lines)) for text in (*document.result, *(p.gist for p in document.points)))
    shown = [
        *(html.unescape(re.sub("<[^>]*>", "", text)) for text in (page, notebook_text(report, events, tmp_path))),
        re.sub(r"[\\*]", "", model_card.write(told(*events)).partition("## Use")[0]),
    ]
    assert len(document.points) == 5 and not JARGON.search(" ".join(document.first_screen))
    for text in map(words, shown):
        places = [text.index(paragraph) for paragraph in document.first_screen]
        assert places == sorted(places)


@pytest.mark.parametrize(("images", "is_small"), [(6, True), (600, False)])
def test_the_score_has_its_images_and_its_interval_and_a_small_test_is_said_first(images, is_small):
    document = document_of(journal(MASKS, images=images))
    answer, mean = document.result
    assert re.search(rf"83\.3 % on {4 * images:,} test images \(95 % interval \d+ to \d+\)", answer)
    assert ("more random labels" in document.first_screen[0]) == is_small
    assert "4 owners" in mean and "83.3 %" in mean


def test_it_names_the_task_the_backbone_the_earlier_run_and_the_owners():
    said = answers(journal(MASKS, EARLIER))
    assert all(fact in said["Model:"] for fact in ("2 classes", "cat, dog", "tiny", "second"))
    assert all(fact in said["Images:"] for fact in ("240", *SITES, "not on record"))


def test_it_says_how_many_images_a_model_chose():
    said = answers(journal(MASKS, split=SPLIT | {"chosen": 48, "drawn": 12}))["Images:"]
    assert "A model chose 192" in said and "48 were drawn" in said


def test_a_run_without_a_test_says_first_how_many_labels_it_needs():
    events = journal(MASKS, split={"train": 28, "val": 0, "test": 0}, images=0)
    first = document_of(events).first_screen[0]
    assert "too small" in first and "390" in first  # 1.96² / (4 · 0.05²) - 1.96² is 380.3
    step = next(next_steps.after_run(report_of(events), Path("elsewhere"), MASKS))
    assert step.command == "quorate label FOLDER --test 98"


def test_the_backbone_is_named_without_its_revision():
    backbone = {"name": "siglip", "params": {"repo": "google/siglip-base@7fd15f0689c7"}}
    said = answers(journal(MASKS | {"model": {"backbone": backbone}}))["Model:"]
    assert "siglip-base" in said and "7fd1" not in said


@pytest.mark.parametrize(("level", "is_named"), [("masks", True), ("none", False)])
def test_it_names_the_site_that_may_have_left_out_a_class(level, is_named):
    tests = {site: {"classes": ["cat"] if site == "west" else ["cat", "dog"]} for site in SITES}
    said = answers(journal(MASKS, tests=tests, levels=dict.fromkeys(SITES, level)))["Images:"]
    assert ("left out at west." in said) == is_named


def test_sites_that_keep_their_counts_get_none():
    said = answers(journal(NOISE, split={"uncounted": True}, images=0))["Images:"]
    assert re.findall(r"\d+", said) == ["4"] and "do not tell" in said


@pytest.mark.parametrize(
    ("experiment", "facts"),
    [
        (MASKS, ["encrypted", "can still show", "with and without an owner"]),
        (NOISE, ["noise", "epsilon 8"]),
        ({"sites": SITES}, ["Nothing hid"]),
    ],
)
def test_it_says_what_protected_the_sites(experiment, facts):
    said = answers(journal(experiment))["Protection:"]
    assert all(fact in said for fact in ["kept its images", *facts]) and "west" not in said and "mask" not in said


@pytest.mark.parametrize(("experiment", "is_named"), [(MASKS, True), (MASKS | NOISE, False)])
def test_it_names_the_site_that_exact_sums_of_two_runs_can_expose(experiment, is_named):
    said = answers(journal(experiment, EARLIER))["Protection:"]
    assert ("west" in said) == is_named and "north" not in said


def test_it_says_what_the_most_common_class_alone_would_score_and_which_classes_are_weak():
    classes = [ClassScores(name="cat", images=18, recall=1.0), ClassScores(name="dog", images=6, recall=2 / 6)]
    events = journal(MASKS)
    report = report_of(events).model_copy(update={"classes": classes})
    point = run_document.of_run(report, events).points[0]
    assert "cat" in point.gist and "75.0 %" in point.gist
    assert "dog (2 of 6)" in point.more and "cat" not in point.more and "run's test" in point.more
    classes[0] = ClassScores(name="cat", images=9, recall=1.0)  # a site has kept its classes back
    said = run_document.of_run(report.model_copy(update={"classes": classes}), events).points[0].text
    assert "unknown" in said and "%" not in said


@pytest.mark.parametrize("status", ["finished", "failed"])
def test_a_pause_is_no_worry_once_the_run_has_finished(status):
    events = journal(MASKS, event("paused", sites=["west"], reason="waiting for west"))
    events[-1] = event("finished", version=1, status=status)
    assert any("waiting for west" in warning for warning in report_of(events).warnings)
    assert any("waiting for west" in worry for worry in document_of(events).worries) == (status == "failed")


@pytest.mark.parametrize("has_updates", [True, False])
def test_a_run_that_fails_before_its_first_version_has_no_score_and_claims_no_update_that_never_came(has_updates):
    untrained = [event("evaluated", site, 0, accuracy=0.5, zero_shot=0.5, examples=6) for site in SITES]
    updates = [event("accepted", "east", task="t", base=0, bytes=9)] if has_updates else []
    events = [*journal(MASKS, *untrained, *updates, images=0)[:-1], event("finished", status="failed", reason="no")]
    document = run_document.of_run(summary.build_report("r", events, None), events)
    page = template("document.html").render(document=document).partition("<body>")[2]
    assert "has failed" in page and "50.0" not in page
    assert ("sent numbers" in page) == has_updates


def test_text_page_and_card_have_the_same_limits_privacy_and_method_once():
    events = journal(MASKS)
    document = document_of(events)
    console = Console(file=io.StringIO(), width=1000)
    run_screen.print_report(report_of(events), Path("elsewhere"), console, events=events)
    page = html.unescape(template("document.html").render(document=document))
    card = model_card.write(told(*events, method={"name": "logistic"})).replace("\\", "")
    sections = {section.key: section.sentences for section in document.sections}
    for said in (*sections["limits"], *sections["privacy"], sections["method"][0]):
        assert [text.count(said) for text in (console.file.getvalue(), page, card)] == [1, 1, 1], said


@pytest.mark.parametrize("zero_shot", [{}, {"zero_shot": 0.5}])
def test_a_run_without_zero_shot_scores_does_not_speak_of_them(zero_shot):
    scores = [event("evaluated", site, 1, accuracy=5 / 6, examples=6, **zero_shot) for site in SITES]
    document = document_of(journal(MASKS, *scores, images=0))
    said = " ".join([*as_markdown.first_screen(document), *as_markdown.sections(document.sections)])
    assert "83.3" in said and bool(re.search("(?i)zero-shot|without training", said)) == bool(zero_shot)


def test_it_gives_the_gain_of_joining_over_all_test_images_beside_the_mean_over_owners():
    def scored(site, images, alone):
        own = {"before": alone, "after": 0.9, "variance": 0.2 / images, "cubes": images**-2, "images": images}
        facts = {"baselines": {"alone": alone, "joint": 0.9, "variance": 0.2 / images}, "examples": images}
        return event("evaluated", site, 1, accuracy=0.9, comparisons={"own_images": own}, **facts)

    said = answers(journal(MASKS, scored("east", 300, 0.9), scored("west", 100, 0.5), images=0))["Did joining help?"]
    assert all(fact in said for fact in ("+20.0 ±", "joint model", "400 images", "80.0 %", "90.0 %", "+10.0 points"))


def test_it_names_the_owner_without_a_test_and_counts_the_images_of_rare_classes():
    splits = dict.fromkeys(SITES, SPLIT) | {"west": SPLIT | {"test": 0}}
    scores = [event("evaluated", site, 1, accuracy=0.5, examples=6, tail=0.5, tail_examples=2) for site in SITES[:3]]
    events = journal(MASKS, *scores, images=0, clients=splits)
    assert "no test of west" in answers(events)["Images:"]
    (table,) = (section.table for section in document_of(events).sections if section.key == "owners")
    assert table.rows[-1][table.head.index("test")] == "6"


@pytest.mark.parametrize(
    ("experiment", "fact"),
    [(MASKS, "by their images"), (MASKS | {"method": {"name": "fedavg"}}, "every update the same weight")],
)
def test_the_page_does_not_call_the_equal_weights_of_masked_updates_unfair(experiment, fact, monkeypatch):
    monkeypatch.setattr("quorate.reports.html.page.charts", lambda _: {})
    page = render(page_data.told(journal(experiment)))
    assert fact in page and "fair run" not in page
