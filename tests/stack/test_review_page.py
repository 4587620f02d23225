"""The page of `quorate review` in a real browser, up to the training with its corrections."""

import csv
import re
from contextlib import closing
from pathlib import Path

import pytest
import yaml
from playwright.sync_api import expect

from tests.support.api_experiments import asked
from tests.support.site_federation import command
from tests.support.toys import paint

MARKUP = '=<img src=x onerror=alert(1)>,"'


@pytest.fixture
def page(browser, tmp_path, monkeypatch):
    """It must raise no error and ask nothing of the network."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))
    paint(tmp_path / "images", domains=("flat", "noisy", "striped"))
    problems = []
    with closing(browser.new_page()) as page:
        page.on("request", lambda request: request.url.startswith(("file:", "blob:")) or problems.append(request.url))
        page.on("pageerror", lambda error: problems.append(error.message))
        page.on("console", lambda message: problems.append(message.text))
        yield page
    assert problems == []


def open_review(page):
    done = command("review", "mine.yaml", "--pictures", "6")
    assert done.exit_code == 0, done.exception
    page.goto(Path("mine-review.html").absolute().as_uri())
    return [Path(small.get_attribute("title")) for small in page.locator(".card small[title]").all()]


def save_and_train(page):
    """The checked images of the table, with their labels."""
    with page.expect_download() as saving:
        page.click("#save")
    saving.value.save_as(Path("Downloads", saving.value.suggested_filename))
    assert ",=" not in Path(saving.value.path()).read_text(encoding="utf-8").replace('"', "")
    done = command(*page.inner_text("#command").split()[1:])
    assert done.exit_code == 0, done.exception
    with open("mine-review.csv", encoding="utf-8-sig", newline="") as file:
        return {Path(row[0]).absolute(): row[1].replace("\u2060", "") for row in csv.reader(file) if row[-1] == "yes"}


def test_labels_are_corrected_by_mouse_and_key_and_checked_images_do_not_return(page):
    for folder in list(Path("images").glob("*/green")):
        folder.rename(folder.with_name(MARKUP))
    Path("images/flat/amber/001.png").rename(f"images/flat/blue/<script>{MARKUP}.png")
    Path("mine.yaml").write_text(yaml.safe_dump(asked()))
    shown = open_review(page)
    assert shown[0].name == f"<script>{MARKUP}.png" and page.locator("#save").is_disabled()

    page.click(".card [data-do=suggest]")
    page.locator(".card img").nth(1).click()
    assert (
        page.locator("#large").bounding_box()["height"] > 2 * page.locator(".card img").first.bounding_box()["height"]
    )
    page.locator("#classes button", has_text=MARKUP).click()
    for key in ("k", "x", "k", "u", "z"):
        page.keyboard.press(key)
    expect(page.locator("#zoom")).to_be_hidden()
    page.reload()
    expect(page.locator(".card .answer")).to_have_text(
        ["✓ changed to amber", re.compile("✓"), "✓ kept", "✓ left out", "", ""]
    )
    assert page.locator("img").count() == 7 and "png" not in page.evaluate("JSON.stringify(localStorage)")
    first = dict(zip(shown, ["amber", MARKUP, shown[2].parent.name, ""], strict=False))
    assert save_and_train(page) == first and Path("runs/mine/report.json").exists()

    again = open_review(page)
    assert len(again) == 6 and not first.keys() & set(again)
    page.set_viewport_size({"width": 360, "height": 640})
    assert page.evaluate("document.documentElement.scrollWidth") == 360
    page.keyboard.press("3")
    assert save_and_train(page) == first | {again[0]: "blue"}


def test_a_name_that_is_typed_after_f_answers_for_one_image(page):
    for folder in list(Path("images").glob("*/green")):
        folder.rename(folder.with_name("basket"))
    Path("mine.yaml").write_text(yaml.safe_dump(asked()))
    first, *_ = open_review(page)
    page.keyboard.type("fbask\n")
    answer = "✓ kept" if first.parent.name == "basket" else "✓ changed to basket"
    expect(page.locator(".card .answer")).to_have_text([answer, "", "", "", "", ""])


def test_several_labels_are_switched_on_and_off(page):
    rows = "".join(f"{path},{path.parent.name}|{path.parts[1]}\n" for path in sorted(Path("images").rglob("*.png")))
    Path("given.csv").write_text(f"path,labels\n{rows}")
    data = {"name": "csv", "params": {"file": "given.csv"}, "partition": {"name": "iid", "params": {"clients": 3}}}
    Path("mine.yaml").write_text(yaml.safe_dump(asked(data=data, objective="multi_label")))
    one, other, *_ = open_review(page)
    classes = ["amber", "blue", "flat", "green", "noisy", "striped"]
    for name in one.parts[-3:-1]:
        page.keyboard.press(str(classes.index(name) + 1))
    page.keyboard.press("k")
    added = next(name for name in classes if name not in other.parts)
    page.keyboard.press(str(classes.index(added) + 1))
    assert save_and_train(page) == {one: "", other: "|".join(sorted([added, *other.parts[-3:-1]]))}
