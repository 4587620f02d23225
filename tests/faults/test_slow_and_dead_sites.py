"""Two real sites, of which one computes beyond its deadline, hangs, or stops."""

import sys
from pathlib import Path

import pytest
import yaml
from redis import Redis

from tests.stack.servers import environment, settings
from tests.support.fork_server import start
from tests.support.hospitals import BACKBONE, painted
from tests.support.product import Commits, Stop, connect, wait_for
from tests.support.run_audit import whole
from tests.support.small_runs import events

CLI = [sys.executable, "-m", "quorate.cli.app"]
METHOD = "tests.stack.plugins:Moody"
ROUNDS = {"tolerance": 0.06, "min_updates": 3, "deadline_s": 8, "grace_s": 0.5}
WITHIN_S = 240.0
with_gpu = pytest.mark.parametrize("program", [[sys.executable, "-m", "tests.stack.simulated_cards"]], ids=["gpu"])


class Sites:
    def __init__(self, redis, s3, folder):
        self.folder, self.children = folder, []
        self.env = environment(redis, s3, folder / "cache") | {"PYTHONPATH": str(Path(__file__).parents[2])}
        self.blobs, self.images = connect(settings(redis, s3, folder / "cache")).blobs, painted(folder / "images")

    def command(self, *words, program=CLI, **env):
        name = f"{words[0]}-{len(self.children)}"
        self.children.append(start(name, [*program, *words], self.folder, env=self.env | env, cwd=self.folder))
        return self.children[-1]

    def worker(self, name, **how):
        site = {"data": {"params": {"root": str(self.images / name)}}, "private": name, "plugins": [BACKBONE, METHOD]}
        (self.folder / f"{name}.yaml").write_text(yaml.safe_dump(site | {"policy": {"protection": "none"}}))
        child = self.command("worker", "--site", name, "--data", f"{name}.yaml", **how)
        wait_for(lambda: '"event": "ready"' in child.log.read_text(), child, WITHIN_S)
        return child

    def run(self, name, **rounds):
        made = {"name": name, "sites": ["north", "south"], "model": BACKBONE, "method": METHOD}
        (self.folder / "run.yaml").write_text(yaml.safe_dump(made | {"rounds": ROUNDS | rounds}))
        return self.command("run", "run.yaml")

    def ended(self, name):
        commits = Commits(name, self.blobs)
        wait_for((self.folder / "runs" / name / "report.json").exists, self.children[0], WITHIN_S)
        whole(commits)
        return commits


@pytest.fixture
def program():
    """That of the site `south`."""
    return CLI


@pytest.fixture
def sites(redis_server, s3_server, tmp_path, program):
    made = Sites(redis_server, s3_server, tmp_path)
    try:
        made.worker("north")
        made.south = made.worker("south", program=program, HANG=str(tmp_path / "hang"))
        yield made
    finally:
        for child in reversed(made.children):
            child.stop()
        with Redis.from_url(redis_server.url) as broker:
            broker.flushall()  # or the next test's worker takes the task that hangs


def assert_goes_on_without_south(sites, name, **rounds):
    """No task runs out of time, however slow the machine is. So the run ends only if it notices the hang."""
    sites.run(name, task_s=3600, **rounds)
    hung = sites.ended(name)
    assert hung.final().cause == Stop.SETTLED and not hung.last().ledger["south"].lost
    states = {e.facts["site"]: e.event for e in events(hung.journal(), "offline", "online")}
    assert [site for site, state in states.items() if state == "offline"] == ["south"]


@with_gpu
def test_a_site_has_more_than_a_deadline_while_it_computes_but_not_while_it_hangs(sites):
    sites.run("computes")
    slow = sites.ended("computes")
    ledger = slow.last().ledger["south"]
    assert slow.final().cause == Stop.SETTLED and ledger.accepted + ledger.late >= 3 and not ledger.lost
    assert "the GPU hangs" not in sites.south.log.read_text(), "a healthy GPU needs no batch for that time"

    assert_goes_on_without_south(sites, "hangs")


@with_gpu
def test_a_run_goes_on_without_a_site_whose_gpu_spins(sites):
    (sites.folder / "hang").touch()
    assert_goes_on_without_south(sites, "spins", deadline_s=5)
    assert "the GPU hangs" in sites.south.log.read_text()


def test_a_site_stops_training_after_the_last_version_and_scores_it(sites):
    sites.run("endless", versions=2, min_updates=0, in_flight=2, quorum=1, floor=1, deadline_s=3600)
    journal = sites.ended("endless").journal()
    assert {e.client for e in events(journal, "evaluated") if e.version == 2} == {"north", "south"}
    assert not events(journal, "lost", "resent", "offline")


def test_a_run_that_needs_a_dead_site_names_the_command_that_ends_it(sites):
    loop = sites.run("needy", versions=10_000, tolerance=0, in_flight=2, quorum=2, floor=2)
    wait_for(lambda: (last := Commits("needy", sites.blobs).last()) is not None and last.version > 0, loop, WITHIN_S)
    sites.south.stop()
    wait_for(lambda: "`quorate finish needy`" in loop.log.read_text(), loop, WITHIN_S)
    assert "waiting for south" in loop.log.read_text()
    sites.command("finish", "needy")
    commits = sites.ended("needy")
    assert (commits.final().status, commits.final().reason) == ("finished", Stop.ON_REQUEST.words())
    last = events(commits.journal(), "evaluated")[-1]
    assert (last.client, last.version) == ("north", commits.final().version) and "baselines" in last.facts


def test_with_task_s_a_round_waits_for_a_pool_whose_tasks_outlast_the_deadline(redis_server, s3_server, tmp_path):
    pool = Sites(redis_server, s3_server, tmp_path)
    data = {"params": {"root": str(pool.images)}, "partition": {"name": "iid", "params": {"clients": 2}}}
    rounds = {"versions": 1, "min_updates": 1, "deadline_s": 4, "task_s": 200, "retries": 30}
    made = {"name": "long", "data": data, "model": BACKBONE, "method": "tests.stack.plugins:Lengthy"}
    (tmp_path / "run.yaml").write_text(yaml.safe_dump(made | {"rounds": rounds}))
    try:
        pool.command("worker", "--pool")
        pool.command("run", "run.yaml")
        assert [entry.accepted for entry in pool.ended("long").last().ledger.values()] == [1, 1]
    finally:
        for child in reversed(pool.children):
            child.stop()
