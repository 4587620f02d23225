"""Real workers stop the tasks that nobody wants: one of the pool, and one of a site with its own Redis user."""

import json
import os
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
import yaml

from quorate.infra.queues.bus import KEYS, queue
from quorate.infra.state_store.redis_state import client
from quorate.reports.site_runs import open_runs
from quorate.schemas.withdrawals import MARKS, mark_id
from quorate.workers.governance.run_states import RunNotice, ending_of
from tests.stack.orders import Orders
from tests.stack.processes import Process
from tests.stack.servers import HANGS_S, eventually, without_forks
from tests.stack.sites import CLI, ROOT, exported, start_site, wait_until_ready
from tests.support.fork_server import run, start
from tests.support.hospitals import BACKBONE
from tests.support.messages import DESCRIBE_TASK
from tests.support.product import Child, Commits, Ledger, Settings, connect, wait_for
from tests.support.run_audit import whole
from tests.support.toys import paint
from tests.support.up_process import up

ROUNDS = {"versions": 1, "in_flight": 1, "quorum": 1, "floor": 1, "deadline_s": 3600}
ENDLESS = {"name": "fedavg", "params": {"epochs": 10**9}}


class Stack:
    """A running `quorate up --site clinic`."""

    def __init__(self, folder: Path, cleanup: ExitStack) -> None:
        cleanup.enter_context(up(folder, "--site", "clinic"))
        self.folder, self.cleanup, self.up = folder, cleanup, folder / ".quorate/up"
        self.env = exported(self.up / "env") | {"PYTHONPATH": str(ROOT)}
        self.settings = Settings(
            **{k.removeprefix("QUORATE_").lower(): v for k, v in exported(self.up / "env").items()}
        )
        self.runtime = connect(self.settings)
        self.redis = cleanup.enter_context(client(self.settings.state_url))

    def type(self, *words: str, cwd: Path | None = None) -> str:
        done = run([*CLI, *words], cwd=cwd or self.folder, env=os.environ | ({} if cwd else self.env))
        assert done.returncode == 0, done.stderr
        return done.stdout

    def run(self, name: str, **keys: object) -> Child:
        (self.folder / "run.yaml").write_text(
            yaml.safe_dump({"name": name, "model": BACKBONE, "rounds": ROUNDS} | keys)
        )
        loop = start("loop", [*CLI, "run", "run.yaml", "--name", name], self.folder, env=self.env, cwd=self.folder)
        self.cleanup.callback(loop.stop)
        return loop

    def assert_finishes_at_once(self, name: str, **keys: object) -> None:
        Process(self.run(name, method="logistic", **keys)).leaves()
        assert (self.folder / "runs" / name / "report.json").exists()
        commits = Commits(name, self.runtime.blobs)
        whole(commits)
        assert commits.final().status == "finished"
        assert not {"resent", "lost", "ignored"} & {event.event for event in commits.journal()}


@pytest.fixture(scope="module")
def stack(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Stack]:
    with ExitStack() as cleanup:
        yield Stack(tmp_path_factory.mktemp("withdrawal"), cleanup)


def logged(log: Path, event: str) -> list[dict]:
    return [json.loads(line) for line in log.read_text().splitlines() if f'"event": "{event}"' in line]


def test_a_site_stops_the_task_of_a_cancelled_run_and_takes_the_next_run(stack: Stack) -> None:
    site = start_site("clinic", stack.folder, exported(stack.up / "sites/clinic.env") | without_forks(stack.folder))
    stack.cleanup.callback(site.stop)
    wait_until_ready(site)
    loop = stack.run("long", sites=["clinic"], method=ENDLESS)

    def is_training() -> bool:
        return any("training" in (stack.redis.get(beat) or "") for beat in stack.redis.keys("*{long}:beat:clinic:*"))

    wait_for(is_training, loop, HANGS_S)
    stack.type("cancel", "long")
    stack.assert_finishes_at_once("next", sites=["clinic"])
    assert [line["reason"] for line in logged(site.log, "task stopped")] == ["the run was cancelled"]
    assert len(logged(site.log, "ready")) == 1 and not logged(site.log, "task failed")
    *_, last = (line for line in Ledger(stack.folder / "clinic/private").records(print) if line.run == "long")
    assert (last.kind, last.stop_reason, last.bytes) == ("train", "the run was cancelled", 0)
    assert "long cancelled" in " ".join(stack.type("runs", cwd=stack.folder / "clinic").split())
    stack.runtime.sent.add(DESCRIBE_TASK.model_copy(update={"run": "long"}), "clinic", "never published")
    stack.runtime.sent.tell_pause("long", True)
    eventually(lambda: "paused" in [line["state"] for line in logged(site.log, "run news")], "its owner is told")
    connect(stack.settings).sent.withdraw("long", "failed")  # by another process, while the site is idle
    eventually(lambda: [run.state for run in open_runs(stack.folder / "clinic/private")] == ["failed"], "it is told")
    assert ending_of(stack.folder / "clinic/private", "next") == "finished" and not stack.redis.keys("*}:sites")
    assert RunNotice.kept(stack.folder / "clinic/private").has_finished_at("next", 1)
    assert not stack.redis.keys("*}:paused")
    told = {(line["run"], line["state"]) for line in logged(site.log, "run news")}
    assert {("long", "running"), ("next", "running"), ("next", "finished")} <= told


def test_a_pool_worker_outlasts_its_loop_and_leaves_a_plugin_when_the_run_is_deleted(stack: Stack) -> None:
    orders, log = Orders(stack.folder / "orders"), stack.up / "worker-1.log"
    data = {"params": {"root": str(paint(stack.folder / "images", domains=("flat",)))}, "partition": "by_domain"}
    method = {"name": "tests.stack.plugins:Obedient", "params": {"orders": str(orders.folder)}}
    with orders.tell("wait", "flat-0", 0):
        loop = stack.run("again", data=data, method=method)
        wait_for(lambda: bool(orders.begun("flat-0", 0)), loop, HANGS_S)
        loop.process.kill()
        eventually(lambda: stack.runtime.state.owner("again") is None, "the lease has ended")
        assert not logged(log, "task stopped")
        stack.type("delete", "again", "--yes")
        stack.assert_finishes_at_once("again", data=data)
    assert [line["reason"] for line in logged(log, "task stopped")] == ["the run was deleted"]
    assert not logged(log, "task lost")


def test_a_run_whose_task_was_stopped_can_go_on(stack: Stack) -> None:
    orders, log = Orders(stack.folder / "other-orders"), stack.up / "worker-1.log"
    data = {"params": {"root": str(paint(stack.folder / "others", domains=("flat",)))}, "partition": "by_domain"}
    keys = {"data": data, "method": {"name": "tests.stack.plugins:Obedient", "params": {"orders": str(orders.folder)}}}
    with orders.tell("wait", "flat-0", 0):
        loop = stack.run("resumed", **keys)
        wait_for(lambda: bool(orders.begun("flat-0", 0)), loop, HANGS_S)
        loop.process.kill()
        stack.type("cancel", "resumed")
        eventually(lambda: "resumed" in {line["run"] for line in logged(log, "task stopped")}, "it has stopped")
    stack.runtime.state.forget("resumed")  # Redis loses the flag before any loop has seen it
    report = json.loads(stack.type("run", "--resume", "resumed", "--json"))
    assert (report["status"], report["ledger"]["flat-0"]["accepted"]) == ("finished", 1)


def test_a_waiting_task_leaves_its_queue_and_a_taken_one_is_marked_even_after_redis_was_emptied(stack: Stack) -> None:
    stack.type("site", "add", "away")
    runtime, name = connect(stack.settings), KEYS + queue("away")
    taken, waiting, wanted = (DESCRIBE_TASK.model_copy(update={"task_id": id}) for id in ("taken", "waiting", "wanted"))
    runtime.bus.send(taken, "away")
    stack.redis.delete(name, *stack.redis.keys("*:sent"))
    for task in (waiting, wanted):
        runtime.bus.send(task, "away")
    stack.redis.lpush(name, "no message")
    runtime.sent.withdraw(taken.run, "failed", lambda task: task.task_id != "wanted")
    ids = [mark_id("away", task.model_dump_json()) for task in (taken, waiting, wanted)]
    assert runtime.state.notes(MARKS, ids) == {ids[0]: "failed"}
    assert [":wanted:" in message for message in stack.redis.lrange(name, 0, -1)] == [False, True]
