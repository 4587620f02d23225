"""Runs are found again as they are: finished, broken off at any moment, going on, failed, ended elsewhere."""

import contextlib
import json
import re
import shutil
from pathlib import Path

import pytest
from rich.console import Console

from quorate import BlobError, ConfigError
from quorate.cli import runs
from quorate.reports import timeline_text
from quorate.reports.run_catalog import RunCatalog
from quorate.reports.timeline import TimelineBuilder
from quorate.schemas.from_events.timeline import RunTimeline
from tests.support.catalog import archive
from tests.support.crashes import counted_run
from tests.support.embedded import Fuse, Killed, run, runtime
from tests.support.product import BlobUnavailable, Experiment, Outcome, Settings, Spool, run_folder
from tests.support.small_runs import QUORUM, SLOW, small
from tests.support.sweeps import Sweep
from tests.support.toys import paint


@pytest.fixture(scope="module")
def images(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return paint(tmp_path_factory.mktemp("images"))


@pytest.fixture
def here(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    return tmp_path


@pytest.fixture(scope="module")
def experiment(images: Path) -> Experiment:
    return small(images, rounds={**QUORUM, "versions": 4}, simulate=SLOW, seed=3)


@pytest.fixture(scope="module")
def two_runs(experiment: Experiment, tmp_path_factory: pytest.TempPathFactory) -> tuple[Path, Outcome, int]:
    """A folder with the runs `r` and `other`, and the outcome and the number of operations of `r`."""
    folder = tmp_path_factory.mktemp("two-runs")
    counted = counted_run(experiment, folder)
    run(experiment, folder, name="other")
    return folder, *counted


@pytest.fixture
def outcome(two_runs: tuple[Path, Outcome, int], here: Path) -> Outcome:
    """That of the finished run `r`, which is the only one in the store here."""
    folder, outcome, _ = two_runs
    shutil.copytree(folder / "blobs/runs/r", here / "blobs/runs/r")
    return outcome


def without_ends(timeline: RunTimeline) -> dict[str, object]:
    return timeline.model_dump(exclude={"report", "last", "open"})


def test_a_finished_run_tells_the_same_from_its_folder_and_from_the_store(
    experiment: Experiment, outcome: Outcome, here: Path
) -> None:
    from_store = archive(here).timeline("r")
    assert archive(here).events("r") == outcome.events
    run_folder.save(outcome, experiment)
    from_folder = archive(here).timeline("r")
    assert archive(here).events("r") == outcome.events
    assert (from_store.status, from_store.version, from_store.versions, from_store.open) == ("finished", 4, 4, None)
    assert without_ends(from_store) == without_ends(from_folder)
    assert from_folder.report == outcome.report and from_store.report is None
    assert {r.version: r.without for r in from_folder.rounds if r.without} == outcome.report.closed_without
    counted = {c: s.accepted + s.late for c, s in outcome.report.ledger.items()}
    told = [c for r in from_folder.rounds for c in (*r.counted, *(u.client for u in r.late))]
    assert {c: told.count(c) for c in counted} == counted
    assert archive(here).names() == ["r"]


def test_broken_off_anywhere_it_is_unfinished_and_its_rounds_are_those_of_the_whole_run(
    experiment: Experiment, two_runs: tuple[Path, Outcome, int], here: Path, sweep: Sweep
) -> None:
    whole, _, count = two_runs
    rounds = archive(whole).timeline("r").rounds
    for place in sweep(range(3, count, max(1, count // 6))):
        root = here / f"killed-{place}"
        with contextlib.suppress(Killed):
            run(experiment, root, fuse=Fuse(place))
        found = archive(root).timeline("r")
        assert (found.status, found.versions, found.owner) == ("unfinished", 4, None), place
        times = {"wall", "fold_s", "commit_s"}
        told = [r.model_dump(exclude=times | {"accuracy", "mean"}) for r in found.rounds]
        assert told == [r.model_dump(exclude=times | {"accuracy", "mean"}) for r in rounds][: len(told)]
        short = archive(root).summary("r")
        assert (short.version, short.status) == (found.version, "unfinished")


def test_of_a_run_that_goes_on_the_owner_is_known_and_looking_changes_nothing(
    experiment: Experiment, here: Path
) -> None:
    with contextlib.suppress(Killed):
        run(experiment, here, fuse=Fuse(40))
    before = {p: p.read_bytes() for p in here.rglob("*") if p.is_file()}
    archive(here).timeline("r")
    archive(here).summary("r")
    assert {p: p.read_bytes() for p in here.rglob("*") if p.is_file()} == before
    state = runtime(here).state
    assert state.acquire("r", "host-7-ab", 5.0)
    for found in (archive(here).timeline("r"), archive(here).summary("r")):
        assert found.status == "running" and found.owner is not None and found.owner.name == "host-7-ab"
    state.release("r", "host-7-ab")


def test_a_run_that_failed_elsewhere_says_why(images: Path, here: Path) -> None:
    run(small(images, rounds={**QUORUM, "versions": 4, "retries": 0}, simulate={"dropout": 0.999}), here)
    for found in (archive(here).timeline("r"), archive(here).summary("r")):
        assert (found.status, found.version) == ("failed", 0) and "floor" in found.reason


def test_a_failed_run_is_listed_with_its_name_and_told_with_the_round_that_failed(
    experiment: Experiment, here: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    changes = {"simulate": {**SLOW, "dropout": 0.999}, "rounds": {**QUORUM, "versions": 4, "retries": 0}}
    hopeless = Experiment.model_validate(experiment.model_dump(mode="json") | changes)
    run_folder.save(run(hopeless, here), hopeless)
    Console(width=80).print(runs._table([runs._row(archive(here), Spool(), "r", [], is_stored=True)]))
    assert re.search(r"^r +failed +0/4 .*version 1 of run r got 0.*…$", capsys.readouterr().out, re.MULTILINE)
    told = archive(here).timeline("r")
    assert told.open is not None and {g.reason for g in told.open.lost} == {
        "did not finish within the deadline of 30 s (rounds.deadline_s)"
    }
    timeline_text.print_timeline(told, Console(width=80))
    assert "(failed)" in capsys.readouterr().out


def test_results_that_are_here_are_told_although_the_store_is_away(experiment: Experiment, outcome: Outcome) -> None:
    away = {"blobs": "http://127.0.0.1:1/bucket", "s3_access_key": "a", "s3_secret_key": "b"}
    elsewhere = RunCatalog(Settings.model_validate(away))
    with pytest.raises(BlobUnavailable):
        elsewhere.names()
    run_folder.save(outcome, experiment)
    assert elsewhere.names() == ["r"] and "QUORATE_BLOBS" in elsewhere.problem
    assert RunCatalog(Settings.model_validate(away)).timeline("r").status == "finished"


@pytest.mark.parametrize("damage", [b"", b"{", b"[" * 100_000, b'{"run": "r", "status": "odd"}'])
@pytest.mark.parametrize("key", ["final.json", "versions/00000004.json"])
def test_what_is_damaged_is_one_error_and_hides_no_other_run(
    two_runs: tuple[Path, Outcome, int], here: Path, key: str, damage: bytes, capsys: pytest.CaptureFixture[str]
) -> None:
    shutil.copytree(two_runs[0] / "blobs", here / "blobs")
    (here / "blobs" / "runs" / "r" / key).write_bytes(damage)
    with pytest.raises(BlobError, match=r"cannot be read|is not a commit"):
        archive(here).timeline("r")
    assert archive(here).summary("other").status == "finished"
    assert runs._row(archive(here), Spool(), "r", [], is_stored=True) is None
    assert "r: runs/r/" in capsys.readouterr().err


def test_a_folder_of_an_impossible_name_is_nobody_s_run(experiment: Experiment, outcome: Outcome, here: Path) -> None:
    kept = run_folder.save(outcome, experiment)
    kept.rename(kept.with_name("r (old)"))
    assert archive(here).names() == ["r"], "the one in the store"


@pytest.mark.parametrize("name", ["../x", "", "x" * 100_000])
def test_a_journal_that_names_nobody_who_can_be_is_one_line(
    experiment: Experiment, outcome: Outcome, here: Path, name: str
) -> None:
    kept = run_folder.save(outcome, experiment) / "journal.jsonl"
    first, *rest = (line for line in kept.read_text().splitlines() if '"event":"asked"' in line)
    kept.write_text(kept.read_text().replace(first, json.dumps(json.loads(first) | {"client": name})))
    with pytest.raises(ConfigError, match="the journal of r is inconsistent") as refused:
        archive(here).timeline("r")
    assert rest and "\n" not in str(refused.value) and len(str(refused.value)) < 500


def test_events_with_odd_facts_are_passed_over(outcome: Outcome) -> None:
    whole = outcome.events
    for kind in {e.event for e in whole}:
        for facts in ({}, {"clients": 5}, {"experiment": []}, {"updates": [[1]], "without": None}):
            odd = [e.model_copy(update={"facts": facts}) if e.event == kind else e for e in whole]
            assert TimelineBuilder(odd).last == odd[-1]
