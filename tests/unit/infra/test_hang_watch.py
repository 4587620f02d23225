"""A worker's parent finds the tasks that hang, and no others."""

import os
from multiprocessing import Pipe
from types import SimpleNamespace

import pytest

from quorate.infra.queues import hang_watch
from quorate.infra.queues.hang_watch import HUNG_S, HangWatch, pulse, read_pulses, send_pulses_to
from quorate.workers.execution import heartbeat

CHILD = 7


def after(seconds, watch, children, pulses=None):
    for _ in range(round(seconds)):
        watch.look(children, pulses or {}, 1.0)
    return watch.hung


def test_a_task_that_no_child_begins_hangs_until_one_does():
    watch = HangWatch()
    assert not after(HUNG_S, watch, {"a": None})
    assert after(1, watch, {"a": None, "b": None}) == {"a"}
    assert not after(1, watch, {"a": CHILD, "b": None})


@pytest.mark.parametrize("next_in_s", [3.0, 30.0])
def test_a_task_hangs_only_while_its_pulses_are_overdue(next_in_s):
    watch = HangWatch()
    children = {"a": CHILD, "b": CHILD + 1}
    assert not after(100, watch, children, {CHILD: next_in_s})
    assert not after(next_in_s + HUNG_S, watch, children, {CHILD + 1: 3.0})
    assert after(1, watch, children) == {"a"}
    assert not after(1, watch, children, {CHILD: next_in_s})


def test_a_pulse_counts_that_arrives_before_the_parent_knows_the_child():
    watch = HangWatch()
    after(1, watch, {"a": None}, {CHILD: 3.0})
    assert after(4 + HUNG_S, watch, {"a": CHILD}) == {"a"}


def test_neither_a_pause_after_a_task_nor_a_suspended_machine_is_a_hang():
    watch = HangWatch()
    after(1, watch, {"a": CHILD, "b": CHILD + 1}, {CHILD: 100.0, CHILD + 1: 3.0})
    watch.look({"a": CHILD, "b": CHILD + 1}, {}, 3600.0)
    assert not watch.hung and not after(100, watch, {"a": CHILD})


def test_a_child_is_not_held_up_by_a_parent_that_reads_no_pulses(monkeypatch):
    monkeypatch.setattr(hang_watch, "_CHILD", hang_watch._Child())
    reader, writer = Pipe(duplex=False)
    with reader, writer:
        send_pulses_to(writer)
        for _ in range(10_000):  # more than a pipe holds
            pulse(3.0)
        assert read_pulses(reader) == {os.getpid(): 3.0}
        pulse(30.0)
        assert read_pulses(reader) == {os.getpid(): 30.0}


@pytest.mark.parametrize(("is_stalled", "idle_s", "pulses"), [(False, 0, 1), (True, 0, 0), (False, 61, 0)])
def test_a_task_sends_pulses_only_while_it_advances_and_one_at_its_end(monkeypatch, is_stalled, idle_s, pulses):
    sent = []
    monkeypatch.setattr(heartbeat, "pulse", sent.append)
    monkeypatch.setattr(heartbeat, "INTERVAL_S", 3600.0)
    stall = SimpleNamespace(is_stalled=lambda: is_stalled, idle_s=idle_s)
    task = SimpleNamespace(run="r", attempt_id="a", deadline_s=60)
    with heartbeat.beating(SimpleNamespace(beat=lambda *_: None), task, stall):
        pass
    assert sent == [heartbeat.HEARTBEAT_S] * pulses + [heartbeat.LONGEST_HEARTBEAT_S]


def test_a_child_that_freezes_between_its_report_and_the_end_of_its_task_hangs(monkeypatch):
    sent = []
    monkeypatch.setattr(heartbeat, "pulse", sent.append)
    task = SimpleNamespace(run="r", attempt_id="a", deadline_s=60)
    with heartbeat.beating(SimpleNamespace(beat=lambda *_: None), task, heartbeat.StallDetector()):
        pass
    watch = HangWatch()
    after(1, watch, {"a": CHILD}, {CHILD: sent[-1]})
    assert after(60, watch, {"a": CHILD}) == {"a"}


def test_a_child_that_freezes_before_the_first_pulse_of_its_next_task_hangs():
    watch = HangWatch()
    after(1, watch, {"a": CHILD}, {CHILD: 30.0})
    assert not after(HUNG_S, watch, {"next": CHILD})
    assert after(2, watch, {"next": CHILD}) == {"next"}


def test_a_task_that_ends_before_the_parent_knows_its_child_leaves_no_countdown_to_the_next():
    watch = HangWatch()
    after(1, watch, {"a": None}, {CHILD: 30.0})
    after(1, watch, {"a": CHILD})
    after(100, watch, {})
    assert not after(HUNG_S, watch, {"next": CHILD})
