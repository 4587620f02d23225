"""Workers that come and go during a run, told to stop with a task in hand; and simulated clients that do."""

import signal
import subprocess

import pytest

from quorate.infra.celery_app import SOFT_SHUTDOWN_S
from quorate.infra.queues.celery_shutdown import PATIENCE_S
from tests.stack.field import SYNC, Field, resolved, stage
from tests.support import embedded
from tests.support.product import Commits

__all__ = ["stage"]


def test_from_one_worker_to_four_and_back_to_one(stage: Field) -> None:
    orders = stage.orders("scaled")
    stage.staff(1)
    with orders.tell("wait", "flat-0", 1) as first, orders.tell("wait", "flat-0", 3) as second:
        orchestrator = stage.run("scaled", versions=6)
        orders.trains("flat-0", 1)
        workers = stage.staff(4)
        first.unlink()
        pid = orders.trains("flat-0", 3)
        holder = stage.worker_of(pid)
        staying = next(w for w in workers if w != holder)
        leaving = [holder, *(w for w in workers if w not in (holder, staying))]
        for worker in leaving:
            worker.child.process.send_signal(signal.SIGTERM)
        for worker in leaving[1:]:
            worker.leaves(0)
        with pytest.raises(subprocess.TimeoutExpired):  # a task that is given back has less time
            holder.child.process.wait(PATIENCE_S + SOFT_SHUTDOWN_S + 2)
        second.unlink()
    holder.leaves(0)
    orchestrator.leaves()
    assert holder.text.partition("finishing its task")[2].count('"event": "task done"') == 1  # it has taken no other
    assert list(orders.begun("flat-0", 3)) == [pid]
    alone = embedded.run(resolved(stage.experiment("scaled", 6)), stage.folder / "alone")
    stage.equals("scaled", alone)


def test_simulated_clients_come_and_go_at_the_walls_clock(stage: Field) -> None:
    # An update takes 2 simulated seconds and so one of the clock: three versions or four before the one comes.
    comes_s, goes_s, scale = 8.0, 8.0, 0.5
    presence = {"name": "sessions", "params": {"comes": {"flat-0": comes_s}, "goes": {"flat-1": goes_s}}}
    latency = {"name": "trace", "params": {"default_s": 2.0}}
    stage.staff(2)
    stage.run(
        "present", versions=9, rounds={**SYNC, "quorum": 3, "floor": 2, "deadline_s": 3},
        simulate={"presence": presence, "latency": latency, "time_scale": scale},
    ).leaves()  # fmt: skip
    found = stage.outcome("present").report
    assert (found.status, found.version) == ("finished", 9)
    commits = Commits("present", stage.runtime.blobs).all()
    began = commits[0].began
    asked = {who: [e.at - began for e in stage.events("present", "asked") if e.client == who]
             for who in ("flat-0", "noisy-0")}  # fmt: skip
    assert asked["flat-0"] and min(asked["flat-0"]) >= comes_s * scale
    # The look at the clock comes between a commit and the next question. Versions come once a second, up to the 9th.
    last_asked = max(e.version for e in stage.events("present", "asked") if e.client == "flat-1")
    assert commits[last_asked].at - began < goes_s * scale
    assert min(asked["noisy-0"]) < goes_s * scale < max(asked["noisy-0"])
