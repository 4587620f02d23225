"""A worker's pool notices each child whose machine has failed, whenever that child ends."""

from unittest.mock import Mock

import pytest
from celery.concurrency.asynpool import AsynPool

from quorate.infra.queues.celery_pool import AFTER_TASK, BEFORE_TASKS, Children


@pytest.mark.parametrize(("status", "deadline_s"), [(AFTER_TASK, 50), (BEFORE_TASKS, None)])
def test_a_child_that_ends_while_celery_looks_at_it_counts_once(monkeypatch, status, deadline_s):
    pool, app, child = object.__new__(Children), Mock(), Mock(index=0, pid=7, exitcode=None)
    pool._pool, pool._initargs, pool._retired, pool._processes = [child], (app,), set(), 1
    pool._cache = {0: Mock(_soft_timeout=50, worker_pids=lambda: [7])}

    def end_and_remove(*_):
        child.exitcode, pool._pool, pool._cache = status, [], {}

    monkeypatch.setattr(AsynPool, "_join_exited_workers", end_and_remove)
    pool._join_exited_workers()
    pool._join_exited_workers()
    app.handler.child_failed.assert_called_once_with(0, deadline_s)
