"""The grid of owners by versions, and the page that shows it."""

import re
import threading
from dataclasses import replace
from pathlib import Path
from statistics import fmean
from unittest.mock import Mock

import pytest

from quorate.infra.access.key_folder import KeyFolder
from quorate.infra.sites.status import SiteStatus
from quorate.orchestrator.service.spool import Submission
from quorate.reports.timeline import without_delayed
from quorate.schemas.from_events.timeline import LateUpdate, MissingUpdate, Resending, RunTimeline, TimelineRound
from quorate.schemas.from_events.version_scores import VersionScores
from quorate.schemas.scores.headline import Headline
from quorate.schemas.scores.intervals import share_of
from quorate.schemas.waiting import Trouble, WaitingEvent
from quorate.status import grid, snapshot
from quorate.status.curve import POINTS, curve_of
from quorate.status.grid import grid_of
from quorate.status.live_page import STALE_S, render
from quorate.status.run_rows import Row
from quorate.status.snapshot import Detail, Snapshot, Snapshots
from tests.stack.servers import eventually
from tests.support.product import FileBlobs, Settings, Spool, keys

NOW = 1_800_000_000.0


def run_of(*rounds: dict, owners: tuple[str, ...] = ("a", "b"), **more) -> RunTimeline:
    """A running run; the last round is open."""
    *closed, opened = (TimelineRound(version=number, **facts) for number, facts in enumerate(rounds, 1))
    facts = {"run": "jan", "status": "running", "participants": {owner: owner for owner in owners}} | more
    return RunTimeline(rounds=tuple(closed), open=opened, version=len(closed), versions=99, **facts)


def states_of_b(run: RunTimeline) -> list[str]:
    return [cell.state for cell in grid_of(run).rows[1].cells]


def headline_of(accuracy: float) -> Headline:
    return Headline(score=share_of(accuracy, 20), images=20, units=20)


def snapshot_of(run: RunTimeline, **more) -> Snapshot:
    row = Row(run, "", headline_of(0.5), 0.4, 0.25)
    return Snapshot(at=NOW, rows=[row], details=[Detail(row, run, grid_of(run))], stored=frozenset({run.run}), **more)


def latest(settings: Settings) -> Snapshot:
    snapshots = Snapshots(settings)
    eventually(lambda: snapshots.latest().at is not None, "the runs have been read")
    return snapshots.latest()


def test_rounds_close_without_a_slow_owner_until_it_counts_late() -> None:
    late = {"late": [LateUpdate(client="b", lag=2)]}
    run = run_of({"counted": ["b"]}, {"without": ["b"]}, {}, late, {}, {"without": ["b"], "working": ["b"]})
    assert states_of_b(run) == ["counted", "without", "without", "late", "", "working"]


def test_a_task_that_is_sent_again_is_lost_until_a_worker_begins_it() -> None:
    resent = {"without": ["b"], "resent": [Resending(task="t", attempt=2, reason="worker gone", clients=("b",))]}
    assert states_of_b(run_of(resent)) == ["lost"]
    assert states_of_b(run_of(resent | {"working": ["b"]})) == ["working"]
    assert states_of_b(run_of(resent, {}, {"without": ["b"]})) == ["lost", "without", "asked"]


def test_an_owner_that_was_given_up_owes_nothing_and_neither_does_one_of_another_variant() -> None:
    lost = {"without": ["b"], "lost": [MissingUpdate(client="b", task="t", reason="deadline")]}
    assert states_of_b(run_of(lost, {}, {})) == ["lost", ""]
    run = run_of({"without": ["b"], "group": "x"}, {"group": "y"}, {"group": "x"}, {})
    assert states_of_b(run) == ["without", "", "without"]


def test_a_simulated_owner_works_until_its_delay_is_over() -> None:
    run = run_of({"counted": ["a", "b"]})
    assert states_of_b(run.model_copy(update={"open": without_delayed(run.open, ["b"])})) == ["working"]
    assert without_delayed(run.open, ["b"]).counted == ("a",)


@pytest.mark.parametrize("status", ["cancelled", "unfinished"])
def test_nobody_works_in_a_run_that_has_no_loop(status: str) -> None:
    assert states_of_b(run_of({"without": ["b"], "working": ["b"]}, status=status)) == ["without"]


def test_a_site_without_an_owner_has_the_cause_in_its_row() -> None:
    waiting = WaitingEvent(troubles={"c": Trouble(kind="approval")})
    rows = grid_of(run_of({"accuracy": {"a": 0.5}}, {}, silent=("c", "d"), waiting=waiting)).rows
    assert [row.note for row in rows] == ["50.0 %", "", "has not approved the run", "has not joined the run"]


def test_an_interrupted_run_needs_somebody_to_act(tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    FileBlobs(Path(".quorate/blobs")).put(keys.experiment("jan"), b'{"rounds": {"versions": 3}}')
    (line,) = latest(Settings(blobs="file:.quorate/blobs")).to_do
    assert "interrupted: <code>quorate run --resume jan</code>" in render(Snapshot(to_do=[line]), NOW)
    Spool().job("jan").submit(Submission(), is_first=True)
    (line,) = latest(Settings(blobs="file:.quorate/blobs")).to_do
    assert line.startswith("run jan waits for the service")


@pytest.mark.parametrize(("state", "cure"), [("offline", "start the site"), ("invited", "join with the invitation")])
def test_an_absent_site_has_to_act_as_soon_as_a_run_waits_for_it(state: str, cure: str) -> None:
    sites = [SiteStatus("a", "site", 1, state), SiteStatus("b", "site", 1, state), SiteStatus("c", "site", 1, "online")]
    found = snapshot_of(run_of({}, waiting=WaitingEvent(sites=("b", "c"))), sites=sites)
    assert list(Snapshots(Settings())._holdups(found, [])) == [f"to do at b: {cure}, because run jan waits for it"]


def test_sites_whose_state_is_unknown_are_a_problem(tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    (folder := KeyFolder(tmp_path / "keys")).init()
    folder.add("north", "redis://127.0.0.1:1/0", "redis://127.0.0.1:1/1")
    (problem,) = latest(Settings(keys="keys")).problems
    assert "the state of the sites is unknown" in problem


def test_of_a_hundred_owners_those_that_hold_the_run_up_come_first_and_the_others_are_folded() -> None:
    owners = tuple(f"site-{number:03}" for number in range(100))
    lost = [MissingUpdate(client=owners[99], task="t", reason="deadline")]
    opened = {"counted": owners[:98], "without": owners[98:99], "working": owners[98:99], "lost": lost}
    page = render(snapshot_of(run_of(*[{"counted": owners}] * 50, opened, owners=owners)), NOW)
    shown, folded = (re.findall(r'data-owner="(.*?)"', part) for part in page.split('<details id="owners-jan">'))
    assert shown[:3] == ["site-099", "site-098", "site-000"] and len(shown) == grid.UNFOLDED
    assert sorted(shown + folded) == list(owners)
    assert page.count('title="version 51: ') == 100 and f'title="version {51 - grid.VERSIONS}: ' not in page


def test_what_sites_say_stays_text() -> None:
    markup = '"><img src=x>`<img>`'
    lost = [MissingUpdate(client="b", task="t", reason=markup)]
    run = run_of({"lost": lost}, waiting=WaitingEvent(who=(markup,)), incidents=(markup,))
    sites = [SiteStatus("b", "site", 1, version=markup, device=markup)]
    page = render(snapshot_of(run, sites=sites, to_do=[markup], problems=[markup]), NOW)
    assert "<img" not in page and page.count("&lt;img src=x&gt;") == 8


@pytest.mark.parametrize(
    ("scored", "left_out", "said", "is_grey"),
    [
        (0, (), "in version 0, before the training<", True),
        (1, ("b",), "in version 1, not counting b<", True),
        (2, (), "in version 2<", False),
    ],
)
def test_an_accuracy_names_its_version_and_whom_it_lacks(
    scored: int, left_out: tuple, said: str, is_grey: bool
) -> None:
    run = run_of({"counted": ["a"]}, {"counted": ["a"]}, {})
    row = Row(run, "", headline_of(0.5), 0.4, 0.25, left_out=left_out, scored_version=scored)
    page = render(replace(snapshot_of(run), rows=[row], details=[Detail(row, run, grid_of(run))]), NOW)
    assert f"50.0 % (29 to 71) <small>on 20 test images {said}" in page and f"<td>v{scored}: " in page
    assert ('class="doubtful"' in page) == is_grey


def scores_by_version(*owners: dict[str, float]) -> tuple[VersionScores, ...]:
    return tuple(
        VersionScores(
            version=version,
            measure="accuracy",
            headline=headline_of(fmean(own.values())),
            owners=own,
            left_out=tuple({"a", "b"} - own.keys()),
        )
        for version, own in enumerate(owners)
    )


def test_the_curve_joins_only_means_of_the_same_owners() -> None:
    scores = scores_by_version({"a": 0.5, "b": 0.0}, {"a": 0.5, "b": 0.2}, {"a": 0.5}, {"a": 1.0}, {"a": 1.0, "b": 0.2})
    curve = curve_of(scores, 5)
    assert [(a.scores.version, b.scores.version) for a, b in curve.steps] == [(0, 1), (2, 3)]
    assert [(point.x, point.y) for point in curve.points] == [(0, 75), (20, 65), (40, 50), (60, 0), (80, 40)]
    assert curve.owners["b"] == [(0, 100), (20, 80), (80, 80)]
    page = render(snapshot_of(run_of({}, {"counted": ["a"]}, scores=scores)), NOW)
    assert (
        page.count('<circle class="partial"') == 2
        and "version 2: 50.0 % on 20 test images (95 % interval 29 to 71), not counting b" in page
    )


@pytest.mark.parametrize("score", [0.0, 0.5, 1.0])
def test_a_long_flat_curve_has_few_points_in_its_frame_and_ends_with_the_newest(score: float) -> None:
    curve = curve_of(scores_by_version(*[{"a": score, "b": score}] * 1001), 1000)
    assert len(curve.points) <= POINTS + 1 and (curve.points[0].x, curve.points[-1].x) == (0, 100)
    assert 0 <= curve.points[0].y <= 100 and max(curve.y_ticks) <= 100
    assert curve_of(scores_by_version({"a": score}), 9) is None


def test_the_page_says_how_flower_names_the_tasks_of_a_column() -> None:
    page = render(snapshot_of(run_of(*[{"counted": ["a"]}] * 18)), NOW)
    assert "make version 18 start from version 17, so Celery Flower calls them <code>v17</code>" in page


def test_old_or_partial_data_are_called_that_and_give_no_all_clear() -> None:
    fresh = snapshot_of(run_of({"counted": ["a"]}))
    assert "Nobody has to act" in render(fresh, NOW) and "were last read" not in render(fresh, NOW)
    old, partial = render(fresh, NOW + STALE_S + 1), render(replace(fresh, problems=["no Redis"]), NOW)
    assert "were last read" in old and "missing: no Redis" in partial
    assert "Nobody has to act" not in old + partial + render(Snapshot(), NOW)


def test_a_failed_run_gets_no_all_clear() -> None:
    page = render(snapshot_of(run_of({}, status="failed")), NOW)
    assert "Failed: jan." in page and "Nobody has to act" not in page


@pytest.mark.parametrize("is_store_silent", [False, True])
def test_a_slow_reading_blames_only_a_store_that_is_silent(is_store_silent, tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(snapshot, "WAIT_S", 0)
    monkeypatch.setattr(snapshot, "time", Mock(monotonic=(clock := Mock(return_value=0.0))))
    over = threading.Event()
    monkeypatch.setattr(Snapshots, "_read", lambda _: over.wait())
    monkeypatch.setattr(FileBlobs, "keys", lambda *_: [is_store_silent and over.wait()])
    snapshots = Snapshots(Settings())
    snapshots.latest()
    snapshots._probe._thread.join(0 if is_store_silent else None)
    clock.return_value = 60.0
    found = snapshots.latest()
    over.set()
    snapshots._probe._thread.join()
    for read_at in (None, NOW):
        page = render(replace(found, at=read_at), NOW + 60)
        assert ('<p class="alarm">' in page) == ("A store is slow" in page) == is_store_silent
