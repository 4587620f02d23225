"""The threads that run a tower last as long as the process."""

import os
import threading
from functools import partial

import pytest
import torch

from quorate.compute.lasting_threads import run_all
from quorate.data.encoding.prefetch import run_to_end
from quorate.models._reproducible import encode
from tests.support.simulated_gpu import simulated_gpu


@pytest.fixture
def two_threads():
    before = torch.get_num_threads()
    torch.set_num_threads(2)
    yield
    torch.set_num_threads(before)


@pytest.mark.parametrize("device", ["cpu", "cuda"])
@pytest.mark.usefixtures("two_threads")
def test_twenty_chunks_use_the_same_two_threads_with_one_torch_thread_each(device):
    seen = set()

    def tower(rows):
        seen.add((threading.current_thread(), torch.get_num_threads()))
        return rows

    with simulated_gpu():
        for _ in range(20):
            run_to_end(partial(encode, tower, torch.ones(130, 4), torch.device(device), 4))
    assert len(seen) <= 2
    assert {count for _, count in seen} == {1}
    assert torch.get_num_threads() == 2


@pytest.mark.usefixtures("two_threads")
def test_a_thread_keeps_one_torch_thread_if_another_sets_more_before_its_first_job():
    run_all([lambda: None], "a pool that has not used torch", 1)
    torch.set_num_threads(2)
    assert run_all([torch.get_num_threads], "a pool that has not used torch", 1) == [1]


@pytest.mark.usefixtures("two_threads")
def test_work_that_runs_to_its_end_has_the_callers_torch_threads_in_a_thread_that_lasts():
    for count in (2, 1, 2):
        torch.set_num_threads(count)
        assert run_to_end(torch.get_num_threads) == count
    assert run_to_end(threading.current_thread).is_alive()


def test_a_failure_is_raised_only_when_the_jobs_that_have_begun_have_ended():
    begun, failed, ended = threading.Event(), threading.Event(), []

    def failing():
        begun.wait(300)
        raise ValueError("first")

    def long():
        begun.set()
        ended.append(failed.wait(0.1))  # true if the caller went on without it

    with pytest.raises(ValueError, match="first"):
        run_all([failing, long], "tower", 2)
    failed.set()
    assert ended == [False]


def test_another_process_gets_threads_of_its_own(monkeypatch):
    parents = run_all([threading.current_thread], "tower", 1)
    assert run_all([threading.current_thread], "tower", 1) == parents
    monkeypatch.setattr(os, "getpid", lambda: -1)
    assert run_all([threading.current_thread], "tower", 1) != parents
