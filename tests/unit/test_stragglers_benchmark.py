"""The benchmark with slow and dead sites: when it kills, what it keeps, and how it judges."""

from pathlib import Path
from typing import Any

import pytest

from benchmarks.machine import Where
from benchmarks.stragglers import results
from benchmarks.stragglers.__main__ import chosen
from benchmarks.stragglers.cases import CASES
from benchmarks.stragglers.federation import with_largest_split
from benchmarks.stragglers.line import BURST_S, Direction
from benchmarks.stragglers.page import row
from benchmarks.stragglers.results import Measured, Release, Trial
from benchmarks.stragglers.trial import is_time_to_die, lines_naming

WHERE = Where(date="", commit="", cpu="", cores=2, memory_gb=8, system="", versions={}, load=0)


def trial(seconds: float, **facts: Any) -> Trial:
    return Trial.model_validate({"run": "r", "seconds": seconds, "status": "finished", "bytes": 100} | facts)


def measured(*trials: Trial, goal_s: float | None = None, images: str = "cells") -> Measured:
    releases = [Release(version="1", commit="c", trials=[one], goal_s=goal_s) for one in trials]
    return Measured(where=WHERE, images=images, overrides=(), troubled="east", releases=releases)


def test_the_last_scoring_begins_at_the_last_version_or_when_the_model_has_settled() -> None:
    assert not is_time_to_die("dies-at-scoring", {"version": 4, "versions": 12}, b"v4")
    assert is_time_to_die("dies-at-scoring", {"version": 4, "versions": 12}, b"the model has settled")
    assert is_time_to_die("dies-at-scoring", {"version": 12, "versions": 12}, b"")


def test_a_list_of_accuracies_does_not_name_the_trouble() -> None:
    summary = "Mean of 3 owners: east 65.2 %, north 70.4 %.\nat least\n  east counted in 2 of 5 versions"
    assert lines_naming("east", summary) == ["east counted in 2 of 5 versions"]


def test_packets_queue_on_a_line_and_an_idle_line_saves_up_only_a_burst() -> None:
    line = Direction()
    assert [line.book(1, now) + BURST_S for now in (0, 0, 100)] == pytest.approx([1, 2, 1])


def test_a_case_replaces_only_its_own_results(tmp_path: Path) -> None:
    for case, seconds in (("healthy", 1), ("off", 2), ("off", 3)):
        results.keep(tmp_path / "kept.json", case, measured(trial(seconds)))
    assert results.read(tmp_path / "kept.json") == {"healthy": measured(trial(1)), "off": measured(trial(3))}


def test_the_healthy_time_is_measured_first_unless_a_fitting_one_is_stored() -> None:
    stored, both = {"healthy": measured(trial(1))}, [CASES["healthy"], CASES["off"]]
    assert chosen(["off"], stored, measured(), releases=1) == [CASES["off"]]
    assert chosen(["off"], stored, measured(), releases=2) == both
    assert chosen(["off"], stored, measured(images="cracks"), releases=1) == both


def test_time_and_bytes_are_judged_against_the_other_release() -> None:
    cells = row(CASES["healthy"], measured(trial(60, bytes=25), trial(100)))
    assert cells[-3:] == ["0.60", "0.25", "0.5 of the time: missed; 0.5 of the bytes: reached"]


def test_a_cancelled_run_gives_only_a_bound() -> None:
    cells = row(CASES["off"], measured(trial(100), trial(250, is_over=True), goal_s=160))
    assert [cells[1], *cells[-3:]] == ["100 s (over 250 s)", "under 0.40", "-", "160 s: reached"]


@pytest.mark.parametrize("facts", [{"status": "failed"}, {"flaws": ["the site was never killed"]}])
def test_a_failed_or_flawed_run_reaches_no_goal(facts: dict[str, Any]) -> None:
    assert "reached" not in row(CASES["dies-at-scoring"], measured(trial(1, **facts), goal_s=160))[-1]


def test_the_largest_site_is_split_without_losing_a_file(tmp_path: Path) -> None:
    for name in ("east/cat/1", "west/cat/2", "west/cat/3", "west/dog/4"):
        (tmp_path / "set" / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "set" / name).touch()
    copy = with_largest_split(tmp_path / "set", tmp_path / "split")
    found = sorted(file.relative_to(copy).as_posix() for file in copy.glob("*/*/*"))
    assert found == ["east/cat/1", "west-a/cat/2", "west-a/dog/4", "west-b/cat/3"]
