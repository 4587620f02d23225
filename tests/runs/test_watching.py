"""What a run tells those who watch it: the tasks that it gives up, and its journal so far."""

import shutil
from dataclasses import replace
from math import inf

import pytest

from quorate.orchestrator.engine.effects import lost_tasks
from quorate.orchestrator.run import execute
from quorate.orchestrator.storage.commits import JournalReader
from quorate.schemas.run_records import Round
from tests.support import embedded
from tests.support.hospitals import PENDING, Federation, Trouble, federated, painted
from tests.support.product import ALL, Cause, Commits, FileBlobs, OpenTask, Rounds, plan
from tests.support.small_runs import small
from tests.support.states import state_of
from tests.support.toys import paint

TWO_OF_THREE = {"quorum": 2, "floor": 2, "max_staleness": 20}


@pytest.mark.parametrize(
    ("trouble", "rounds", "lost"),
    [
        (Trouble("east", "describe", 0, inf), {}, {("describe", "the site is offline")}),
        (Trouble("east", "evaluate", 3, inf), {}, {("evaluate", "the site is offline")}),
        (Trouble("east", "train", 1, inf), {}, {("train", "the site is offline")}),
        (Trouble("east", "train", 1, inf), {"max_staleness": 0}, {("train", "the site is offline")}),
        (Trouble("east", "describe", 0, inf, PENDING), {}, set()),
    ],
    ids=["off from the start", "dead at the end", "dead", "dead and stale", "not approved"],
)
def test_monitors_learn_of_each_task_that_is_given_up_without_a_word_from_its_worker(tmp_path, trouble, rounds, lost):
    told, sites = [], Federation(tmp_path, painted(tmp_path / "images"), [trouble])
    runtime = replace(sites.runtime(), report_lost=lambda *report: told.append(report))
    execute(plan(federated(TWO_OF_THREE | rounds)), runtime, "r", embedded.ignore)
    assert {(run, task.site) for run, task, _ in told} == ({("r", "east")} if lost else set())
    assert {cause for _, _, cause in told} <= {"the site is offline"}
    assert lost <= {(task.kind, cause) for _, task, cause in told}
    assert len({(task.task_id, task.attempt) for _, task, _ in told}) == len(told)


def test_monitors_never_learn_that_a_slow_site_is_offline(tmp_path):
    told, rounds = [], {"keep_latest": True, "min_updates": 1, "max_staleness": 1}
    sites = Federation(tmp_path, painted(tmp_path / "images"), seconds={"east": 50.0, "north": 0.0, "south": 0.0})
    runtime = replace(sites.runtime(), report_lost=lambda *report: told.append(report))
    experiment = federated(TWO_OF_THREE | {"deadline_s": 4, "grace_s": 0.1} | rounds, method="fedavg")
    execute(plan(experiment), runtime, "r", embedded.ignore)
    assert told and all(task.site == "east" and "no worker has begun it" in cause for _, task, cause in told)


@pytest.mark.parametrize(
    ("facts", "cause"),
    [
        ({"base": 0, "started_at": 1.0}, "too stale"),
        ({"base": 0}, "no worker has begun it in time"),
        ({"base": 5, "started_at": 1.0}, "its owners have moved to another variant"),
        ({"base": 5, "group": "gone"}, "its owners have moved to another variant"),
    ],
)
def test_monitors_learn_why_an_update_would_not_count(tmp_path, facts, cause):
    told, sites = [], Federation(tmp_path, tmp_path, seconds={"east": 1.0})
    runtime = replace(sites.runtime(), report_lost=lambda *report: told.append(report))
    task = OpenTask(task_id="t", kind="train", clients=("east",), site="east", asked_at=0.0, **facts)
    state = state_of(Rounds(max_staleness=1), version=5, rounds={ALL: Round(bases=(4, 5))})
    lost_tasks.report_outdated(runtime, "r", state, task)
    assert told == [("r", task, cause)]


@pytest.mark.parametrize(
    ("site", "waiting", "cause"),
    [
        ("east", 0, "lost on the way"),
        ("east", 1, "no worker has begun it in time"),
        ("south", 0, "the site is offline"),
    ],
)
def test_monitors_learn_that_a_task_was_lost_on_the_way_only_if_nothing_else_explains_it(
    tmp_path, site, waiting, cause
):
    told, sites = [], Federation(tmp_path, tmp_path, seconds={"east": 1.0}, queues={})
    sites.queues[site] = [None] * waiting
    runtime = replace(sites.runtime(), report_lost=lambda *report: told.append(report))
    task = OpenTask(task_id="t", kind="evaluate", base=0, clients=(site,), site=site, asked_at=0.0)
    lost_tasks.report_missing(runtime, "r", task, Cause.LOST_ON_THE_WAY.reason())
    assert told == [("r", task, cause)]


def test_a_reader_fetches_only_new_commits_and_starts_over_for_a_new_run_of_the_same_name(tmp_path, monkeypatch):
    images, root, reader = paint(tmp_path / "images"), tmp_path / "run", JournalReader()
    commits, _ = embedded.stopped(small(images), root, 1)
    assert reader.journal(commits) == commits.journal()
    whole, fetched, events = embedded.run(small(images), root).events, [], Commits.events
    monkeypatch.setattr(Commits, "events", lambda self, blob: fetched.append(blob) or events(self, blob))
    assert reader.journal(commits) == whole and len(fetched) == 3  # versions 2 and 3, and the end
    shutil.rmtree(root)
    other = embedded.run(small(images, seed=1), root).events
    assert reader.journal(Commits("r", FileBlobs(root / "blobs"))) == other != whole
