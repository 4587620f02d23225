"""The page of a run as people see it: opened from disk on a laptop and on a phone, and printed."""

import os
import re
import sys
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Page, ViewportSize, expect

from quorate.reports.html import page as pages
from tests.support import fork_server
from tests.support.page_data import EVENTS, FOLDED, HOSTILE, SECTIONS, renamed, told

ROOT = Path(__file__).parents[2]
QUORATE = [sys.executable, "-m", "quorate.cli.app"]
FEW = ("--set", "rounds.versions=8", "--set", "data.params.per_class=10")
LAPTOP = ViewportSize(width=1280, height=800)
PHONE = ViewportSize(width=390, height=844)
A4 = ViewportSize(width=round((210 - 2 * 14) / 25.4 * 96), height=1000)
"""What is left between the margins of the page's own @page rule, in CSS pixels."""
TOO_WIDE = (
    "[...document.querySelectorAll('body *')].filter(e => e.getBoundingClientRect().right > innerWidth + 1).length"
)
OVER = "[...document.querySelectorAll('table')].map(t => t.getBoundingClientRect().right)"
"""How far each table reaches; a heading is as wide as the page's text."""
CUT = """[...document.querySelectorAll("svg text")].filter(text => {
  const [own, plot] = [text, text.closest("svg")].map(e => e.getBoundingClientRect());
  return own.left < plot.left - 1 || own.right > plot.right + 1 || own.top < plot.top - 1 ||
    own.bottom > plot.bottom + 1;
}).map(text => text.textContent)"""
"""Words of a plot that reach over its edge, where a browser cuts them off."""
OUT_OF_SIGHT = """[...document.querySelectorAll("td, th, dd, p, li, svg")].filter(e => e.checkVisibility() && (
  e.getBoundingClientRect().right > innerWidth || e.scrollWidth > e.clientWidth + 1
)).map(e => e.textContent.slice(0, 60))"""
"""What lies beyond the right edge, also in a box that scrolls, and what is wider than its place."""
OVERLAPPING = """[...document.querySelectorAll("table")].filter(
  table => table.getBoundingClientRect().right > table.parentElement.getBoundingClientRect().right + 1
).length"""
"""Tables that reach into the column beside them."""
SMALLEST = """Math.min(...[...document.querySelectorAll("svg text")].map(text => {
  const {a, b} = text.getScreenCTM();
  return parseFloat(getComputedStyle(text).fontSize) * Math.hypot(a, b);
}))"""
"""The size in pixels at which the smallest word of all plots is shown."""


def type_in(folder: Path, *commands: list[str]) -> None:
    env = {k: v for k, v in os.environ.items() if not k.startswith("QUORATE_")} | {"QUORATE_DEVICE": "cpu"}
    env |= {"PYTHONPATH": str(ROOT), "QUORATE_CACHE": str(folder / "cache")}
    for words in commands:
        ran = fork_server.run([*QUORATE, *words], cwd=folder, env=env)
        assert ran.returncode == 0, ran.stderr


def written(folder: Path, name: str, *settings: str) -> Path:
    """What `quorate report --html` writes after a run of an experiment of ours."""
    run = ["run", str(ROOT / "experiments" / f"{name}.yaml"), *FEW, *settings]
    type_in(folder, run, ["audit", name], ["report", name, "--html"])
    return folder / f"{name}.html"


def unfold(page: Page, file: Path) -> None:
    page.goto(file.as_uri())
    page.evaluate("document.querySelectorAll('details').forEach(part => part.open = true)")


def assert_reads_on_a_phone(page: Page, file: Path) -> None:
    page.set_viewport_size(PHONE)
    unfold(page, file)
    assert page.evaluate("document.documentElement.scrollWidth") == PHONE["width"]
    assert page.evaluate(OUT_OF_SIGHT) == [] and page.evaluate(CUT) == []
    assert 10.5 <= page.evaluate(SMALLEST) < 16


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("pages")


@pytest.fixture(scope="module")
def file(folder: Path) -> Path:
    """With `min_updates`, so few versions would wait for every owner, and no update would be late."""
    return written(folder, "shapes", "--set", "evaluate.personal=true", "--set", "rounds.min_updates=0")


@dataclass
class Heard:
    """What a page asked for and what its console said."""

    requests: list[str] = field(default_factory=list)
    said: list[str] = field(default_factory=list)


@pytest.fixture
def heard() -> Heard:
    return Heard()


@pytest.fixture
def page(browser: Browser, heard: Heard) -> Iterator[Page]:
    context = browser.new_context(viewport=LAPTOP, color_scheme="light")
    opened = context.new_page()
    opened.on("request", lambda request: heard.requests.append(request.url))
    opened.on("console", lambda message: heard.said.append(message.text))
    opened.on("pageerror", lambda error: heard.said.append(str(error)))
    opened.on("dialog", lambda dialog: heard.said.append(dialog.message))
    yield opened
    context.close()


def test_it_opens_from_disk_with_every_section_and_asks_for_nothing_else(page: Page, heard: Heard, file: Path) -> None:
    unfold(page, file)
    headings = {str(h.get_attribute("id")) for h in page.locator("h2").all()}
    assert headings == SECTIONS | {"classes", "joining", "reliability", "limits", "privacy", "method"}
    plots = page.locator("figure svg").all()
    assert len(plots) == 10, "one of them is the confusion matrix"
    for plot in plots:
        expect(plot).to_be_visible()
    expect(page.locator("#ledger table").first.locator("tbody tr")).to_have_count(12)
    assert [url for url in heard.requests if not url.startswith("data:")] == [file.as_uri()]
    assert heard.said == []


def test_it_begins_with_the_result_and_folds_the_engine_away(page: Page, file: Path) -> None:
    page.goto(file.as_uri())
    for part in (page.locator(".answer"), page.locator(".facts dd").first, page.locator(".points")):
        expect(part).to_be_in_viewport(ratio=1)
    expect(page.locator(".facts > div").first).to_have_text(
        re.compile(r"accuracy.*\d %.*interval \d+ to \d+, on \d+ images")
    )
    assert not re.search(r"\d [kM]?B\b|wasted|quorum|stale", page.locator("body").inner_text())
    assert [part.get_attribute("id") for part in page.locator("#engine ~ details:not([open])").all()] == FOLDED


def test_it_promises_owners_only_where_it_has_them(page: Page, file: Path) -> None:
    unfold(page, file)
    promising = page.locator("details", has=page.locator("summary", has_text="By owner")).all()
    assert promising and all("cartoon-0" in part.inner_text() for part in promising)
    expect(page.locator("summary", has_text="calibration")).to_have_count(1)


def test_it_says_at_most_once_that_images_are_too_few_and_has_no_empty_interval(page: Page, file: Path) -> None:
    unfold(page, file)
    text = page.locator("body").inner_text()
    assert text.lower().count("too few images to tell") == 1 and "unclear" in text, "each owner has few test images"
    assert not re.search(r"±\s*(>|\d{3})", text)


def test_it_reads_on_a_phone(page: Page, file: Path) -> None:
    assert_reads_on_a_phone(page, file)


def test_an_evaluation_and_a_comparison_read_on_a_phone(page: Page, folder: Path, file: Path) -> None:
    scoring = ["evaluate", "shapes", "later", "--by", "owner", "--html"]
    images = ["data", "shapes", "later", "--per-class", "2"]
    type_in(folder, images, scoring, ["compare", "shapes", "shapes", "--html"])
    assert_reads_on_a_phone(page, folder / "comparison.html")
    assert_reads_on_a_phone(page, folder / "evaluation.html")
    expect(page.locator(".facts > div", has_text="balanced accuracy")).to_be_in_viewport(ratio=1)


def test_it_fits_a_laptop_and_a_sheet_of_paper(page: Page, file: Path) -> None:
    unfold(page, file)
    assert page.evaluate(TOO_WIDE) == 0 and page.evaluate(CUT) == [] and page.evaluate(OVERLAPPING) == 0
    page.set_viewport_size(A4)
    page.emulate_media(media="print")
    assert page.evaluate(TOO_WIDE) == 0 and page.evaluate(CUT) == [] and page.evaluate(OVERLAPPING) == 0
    assert page.pdf(prefer_css_page_size=True).startswith(b"%PDF")


def test_a_run_with_groups_says_who_is_in_which_and_whose_version_is_whose(
    page: Page, heard: Heard, folder: Path
) -> None:
    unfold(page, written(folder, "licfl"))
    without_staleness = page.get_by_text("No counted update was late").count()  # this sentence replaces a plot
    assert len(page.locator("figure svg").all()) == 10 - without_staleness and heard.said == []
    for media, size in (("screen", LAPTOP), ("print", A4)):
        page.set_viewport_size(size)
        page.emulate_media(media=media)
        assert page.evaluate(TOO_WIDE) == 0 and page.evaluate(CUT) == []
        heading = page.locator("#engine").evaluate("h => h.getBoundingClientRect().right")
        assert all(right <= heading + 1 for right in page.evaluate(OVER)), media
    ledger = page.locator("#ledger table").first
    place = ledger.locator("th").all_text_contents().index("variant")
    groups = {row.locator("td").nth(place).inner_text() for row in ledger.locator("tbody tr").all()}
    assert len(groups) > 1 and all(re.fullmatch(r"cohort-\d", group) for group in groups)
    notes = page.locator("#versions td.notes").all_inner_texts()
    assert len(notes) == 8 and {n.split()[-1] for n in notes if "cohort" in n} <= groups
    assert all("cohort" in n for n in notes[1:]), "version 1 is everybody's"


def test_a_plot_shows_the_values_under_the_pointer(page: Page, file: Path) -> None:
    page.goto(file.as_uri())
    plot = page.get_by_role("img", name="accuracy", exact=True)
    note = plot.locator(".note").first
    expect(note).to_be_hidden()
    plot.locator(".place").first.hover(force=True)
    expect(note).to_be_visible()
    expect(note).to_contain_text("version 0")


def test_the_plots_say_their_names_as_text_that_one_can_find(page: Page, file: Path) -> None:
    unfold(page, file)
    for name in ("mean", "worst", "sketch *", "cartoon-0", "share of the weight", "to the quorum"):
        expect(page.locator("svg text").get_by_text(name, exact=True).first).to_be_visible()


def test_a_hostile_reason_and_domain_are_shown_and_do_nothing(page: Page, heard: Heard, tmp_path: Path) -> None:
    path = tmp_path / "hostile.html"
    path.write_text(pages.render(told(renamed(EVENTS, {"photo": HOSTILE}))))
    unfold(page, path)
    expect(page.locator("#causes table")).to_contain_text(HOSTILE)
    assert page.locator("script").count() == 0 and heard.said == []
    assert page.evaluate(CUT) == [], "long names are cut where one can see it"
    assert [url for url in heard.requests if not url.startswith("data:")] == [path.as_uri()]
