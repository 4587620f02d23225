"""The benchmark with slow and dead sites: what it slows, what it keeps, and what it makes of that."""

import json
import re
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from unittest.mock import MagicMock

import pytest

from benchmarks.machine import Where
from benchmarks.stragglers import picture, results
from benchmarks.stragglers.__main__ import failures
from benchmarks.stragglers.cases import CASES, FIRST_RUN, SLOW_CHANCE, Case
from benchmarks.stragglers.federation import with_largest_split
from benchmarks.stragglers.idleness import Sample, idle_share
from benchmarks.stragglers.line import BURST_S, Direction
from benchmarks.stragglers.page import details, goals, section, summary
from benchmarks.stragglers.results import Measured, Release, Task, Timeline, Trial
from benchmarks.stragglers.trial import Events, RandomSlowness, times

WHERE = Where(date="", commit="", cpu="", cores=2, memory_gb=8, system="", versions={}, load=0)
SLOW = Case("fedclip", "slow")


def trial(seconds: float, **facts: Any) -> Trial:
    return Trial.model_validate({"run": "r", "seconds": seconds, "status": "finished", "bytes": 10**8} | facts)


def measured(*trials: Trial, commit: str = "") -> Measured:
    releases = [Release(version="1", commit="c", trials=[one]) for one in trials]
    where = WHERE.model_copy(update={"commit": commit})
    return Measured(where=where, images="cells", overrides=(), troubled="east", releases=releases)


def pair(ours: Trial, synchronous: Trial, commit: str = "") -> dict[str, Measured]:
    return {SLOW.name: measured(ours), SLOW.baseline.name: measured(synchronous, commit=commit)}


def cells(found: dict[str, Measured]) -> list[str]:
    """The figures in the table's last row."""
    return [cell.strip() for cell in summary(found).splitlines()[-1].split("|")[3:-1]]


def event(name: str, at: float = 0, version: int = 0, client: str | None = None, **facts: Any) -> dict[str, Any]:
    return {"event": name, "at": at, "wall": at, "version": version, "client": client, "facts": facts}


def slowed_tasks(seed: int, sites: list[str]) -> set[tuple[str, int]]:
    """Which of their tasks are slowed, if the sites are asked in this order."""
    slow, found = set(), set()

    @contextmanager
    def slowed(site: str) -> Iterator[None]:
        slow.add(site)
        yield
        slow.remove(site)

    with RandomSlowness(seed, slowed) as slowness:
        for index, site in enumerate(sites):
            slowness.hear(event("asked", client=site, task=f"t{index}"))
            slowness.hear(event("evaluated", client=site))
            found |= {(name, sites[:index].count(name)) for name in slow}
            slowness.hear(event("accepted", client=site, task=f"t{index}"))
            assert not slow
    return found


def test_two_runs_meet_the_same_slow_tasks_in_whatever_order_the_sites_are_asked() -> None:
    in_turns = slowed_tasks(0, ["east", "west"] * 200)
    assert in_turns == slowed_tasks(0, ["west"] * 200 + ["east"] * 200) != slowed_tasks(1, ["east", "west"] * 200)
    assert len(in_turns) / 400 == pytest.approx(SLOW_CHANCE, abs=0.06)


def test_a_withdrawn_task_does_not_slow_the_last_scores(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("benchmarks.stragglers.trial.SLOW_CHANCE", 1)
    slowed = MagicMock()
    with RandomSlowness(0, slowed) as slowness:
        slowness.hear(event("asked", client="east", task="t1"))
        for task, has_ended in (("t0", False), ("t1", True)):
            slowness.read_log("east", json.dumps({"event": "task stopped", "task_id": task}).encode())
            assert slowed.return_value.__exit__.called == has_ended


def test_half_a_line_of_events_waits_for_its_end(tmp_path: Path) -> None:
    events, text = Events(tmp_path / "events"), f"\n{json.dumps(event('asked'))}\n{json.dumps(event('late'))}\n"
    assert events.new() == []
    events.file.write_text(text[:-9], encoding="utf-8")
    assert events.new() == [event("asked")]
    events.file.write_text(text, encoding="utf-8")
    assert events.new() == [event("late")]


def test_the_timeline_counts_from_the_submission() -> None:
    events = [
        event("asked", 101, client="east", task="a"),
        event("asked", 101, client="west", task="never answered"),
        event("answered", 105, task="a", seconds=3),
        event("late", 105, client="east", task="a", steps=2, share=0.2),
        event("committed", 106, version=1),
    ]
    assert times(events, 100)["timeline"] == Timeline(tasks={"east": [Task(2, 5, 0.2, 2)]}, versions=[6])


def test_an_earlier_version_is_never_taken_for_the_final_one() -> None:
    events = [event("committed", 1, 1), event("committed", 2, 2), event("delivered", 3, 2), event("committed", 8, 3)]
    unannounced, announced = (trial(10, **times(some, 0)) for some in (events, [*events, event("delivered", 9, 3)]))
    assert (unannounced.first_seconds, unannounced.final_seconds) == (1, 10)
    assert announced.final_seconds == 9


def test_a_site_is_idle_while_it_uses_no_processor_between_its_list_and_its_last_feature() -> None:
    cpu_s, features = (0, 0, 1, 1, 1, 1.1, 1.2, 1.2, 1.2), (0, 0, 0, 0, 0, 5, 9, 9, 9)
    samples = [Sample(*sample) for sample in zip(range(9), cpu_s, features, strict=True)]
    assert idle_share(samples, listed_at=2) == 0.5


def test_the_cases_go_on_after_one_that_fails() -> None:
    cases, done = list(CASES.values())[:3], []

    def attempt(case: Case) -> None:
        if case == cases[1]:
            raise TimeoutError
        done.append(case.name)

    assert failures(cases, attempt, lambda: done.append("recovered")) == [cases[1].name]
    assert done == [cases[0].name, "recovered", cases[2].name]


def test_packets_queue_on_a_line_and_an_idle_line_saves_up_only_a_burst() -> None:
    line = Direction()
    assert [line.book(1, now) + BURST_S for now in (0, 0, 100)] == pytest.approx([1, 2, 1])


def test_a_case_replaces_only_its_own_results(tmp_path: Path) -> None:
    timeline = Timeline(tasks={"east": [Task(1, 2.5), Task(3, 4, 0.5, 2)]}, versions=[2.6, 4.1])
    last = measured(trial(3, timeline=timeline))
    for case, found in (("healthy", measured(trial(1))), ("slow", measured(trial(2))), ("slow", last)):
        results.keep(tmp_path / "kept.json", case, found)
    assert results.read(tmp_path / "kept.json") == {"healthy": measured(trial(1)), "slow": last}


def test_a_row_compares_the_final_models_and_counts_the_key_holder() -> None:
    ours = trial(
        40, model_seconds=30, first_seconds=9, bytes_key_holder=2 * 10**7, accuracy=0.8, accuracies={"east": 0.7}
    )
    found = pair(ours, trial(70, model_seconds=60, first_seconds=12, accuracy=0.81, accuracies={"east": 0.75}))
    expected = ["30 s", "60 s", "**0.50**", "9 (12)", "40 (70)", "120 (100+)", "80.0 (81.0)", "70.0 (75.0)"]
    assert cells(found) == expected
    assert re.findall(r"[-+]\d\.\d", section(found)) == ["-1.0", "-5.0"]


@pytest.mark.parametrize(("seconds", "counts"), [(50, ("1", "none")), (95, ("none", "none")), (120, ("none", "1"))])
def test_the_verdict_follows_from_the_times(seconds: float, counts: tuple[str, str]) -> None:
    assert tuple(re.findall(r"(?:faster|slower) in (\w+)", section(pair(trial(seconds), trial(100))))) == counts


def test_random_delays_are_also_compared_draw_by_draw() -> None:
    case, found = Case("fedclip", "random"), {}
    for name, seconds in ((case.name, (10, 30)), (case.baseline.name, (20, 20))):
        release = Release(version="1", commit="c", trials=[trial(one, accuracy=0.8) for one in seconds])
        found[name] = measured(trial(1)).model_copy(update={"releases": [release]})
    assert "0.50, 1.50" in section(found)


def test_a_baseline_of_another_commit_is_left_out() -> None:
    assert cells(pair(trial(30), trial(60), commit="older"))[:3] == ["30 s", "", ""]


def test_the_goals_are_judged_against_the_baseline_and_the_other_release() -> None:
    found = pair(trial(50), trial(100)) | {Case("fedclip", "healthy").name: measured(trial(80), trial(100))}
    assert [(line.split()[1], line.split()[-1]) for line in goals(found)] == [("0.50", "reached"), ("0.80", "missed")]


def test_only_the_command_compares_with_the_other_release() -> None:
    names = (Case("fedclip", "healthy").name, FIRST_RUN.name)
    alone, beside = (dict.fromkeys(names, measured(*trials)) for trials in ([trial(80)], [trial(80), trial(100)]))
    assert (section(alone), details(alone)) == (section(beside), details(beside))
    assert (len(list(goals(alone))), len(list(goals(beside)))) == (0, 2)


def test_a_row_of_another_machine_names_that_machine() -> None:
    found = {
        Case(method, "healthy").name: measured(trial(1)).model_copy(
            update={"where": WHERE.model_copy(update={"cpu": cpu})}
        )
        for method, cpu in {"fedclip": "usual", "lora": "usual", "logistic": "other"}.items()
    }
    assert re.findall(r"_\((\w+),", section(found)) == ["usual", "other"]


@pytest.mark.parametrize("facts", [{"status": "failed"}, {"is_over": True}, {"flaws": ["images were encoded"]}])
def test_a_failed_or_flawed_run_has_no_ratio_and_reaches_no_goal(facts: dict[str, Any]) -> None:
    for found in (pair(trial(1, **facts), trial(100)), pair(trial(1), trial(100, **facts))):
        assert not cells(found)[2]
        assert not list(goals(found))


def test_the_picture_has_both_runs_on_one_axis() -> None:
    ours, synchronous = (Timeline(tasks={"east": [Task(0, end, share)]}) for end, share in ((20, 0.2), (40, 1)))
    drawn = picture.svg(pair(trial(20, timeline=ours), trial(40, timeline=synchronous)))
    above, below = (float(x) - picture.LEFT for x in re.findall(r'class="model" d="M([\d.]+)', drawn))
    assert above == pytest.approx(2 * below, abs=0.2)
    assert re.findall(r'<rect class="(whole|short)"', drawn)[:2] == ["whole", "short"]
    assert not picture.svg(pair(trial(20), trial(40)))


def test_the_picture_is_what_the_results_say() -> None:
    stored = picture.PATH.read_text(encoding="utf-8") if picture.PATH.exists() else ""
    assert stored == picture.svg(results.read(results.FILE))


def test_the_largest_site_is_split_without_losing_a_file(tmp_path: Path) -> None:
    for name in ("east/cat/1", "west/cat/2", "west/cat/3", "west/dog/4"):
        (tmp_path / "set" / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "set" / name).touch()
    copy = with_largest_split(tmp_path / "set", tmp_path / "split")
    found = sorted(file.relative_to(copy).as_posix() for file in copy.glob("*/*/*"))
    assert found == ["east/cat/1", "west-a/cat/2", "west-a/dog/4", "west-b/cat/3"]
