"""The first examples print what their pages show, and joining helps where the pages say so."""

import re
from pathlib import Path

import pytest

import quorate
from tests.support.page_examples import FENCE, ROOT, type_line

NOISE = 1.5
"""Points by which another processor may change an accuracy."""


@pytest.fixture(autouse=True)
def empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))


def block_with(page, word):
    return next(text for _, _, text in FENCE.findall((ROOT / page).read_text(encoding="utf-8")) if word in text)


def percentages(text):
    return [float(number) for number in re.findall(r"([\d.]+) ?%", text)]


def gains_clearly(result):
    return {row["question"] for row in result.questions if row["gain"] > row["margin"]}


def test_in_the_readme_joining_helps_only_on_the_other_owners_images(capsys):
    type_line(block_with("README.md", "quorate data").strip())
    exec(block_with("README.md", "quorate.train"), names := {})
    shown = block_with("README.md", "other_owners")
    printed = "\n".join(capsys.readouterr().out.splitlines()[-len(shown.splitlines()) :])
    assert percentages(printed) == pytest.approx(percentages(shown), abs=NOISE)
    assert gains_clearly(names["result"]) == {"other_owners"}


def test_in_the_first_steps_joining_helps_on_own_and_other_images():
    page = "docs/first-steps.md"
    for line in block_with(page, "quorate data").splitlines():
        type_line(line)
    assert Path("boat.png").exists()
    type_line(block_with(page, "quorate init").strip())
    type_line(block_with(page, "quorate run").splitlines()[-1])
    result = quorate.load("first")
    shown, headline = block_with(page, "Did joining"), result.headline
    scores = [100 * score for score in (headline.value, headline.zero_shot, result.accuracy)]
    assert scores == pytest.approx(percentages(shown.replace("95 %", ""))[:3], abs=NOISE)
    gains = [float(gain) for gain in re.findall(r"(\S[\d.]+) ±", shown)]
    assert [100 * row["gain"] for row in result.questions] == pytest.approx(gains, abs=NOISE)
    assert gains_clearly(result) == {"own_images", "other_owners"}
