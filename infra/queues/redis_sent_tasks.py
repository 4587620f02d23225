"""The sent tasks of runs in Redis, so that a later loop or a command can withdraw what an earlier loop has sent."""

import base64
import json
from collections import Counter, defaultdict
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from pydantic import ValidationError

from quorate.infra.queues.bus import KEYS, LONGEST_S, SentTasks, queue
from quorate.infra.state_store.redis_state import client, key, store_errors
from quorate.schemas.experiment import WEEK_S
from quorate.schemas.messages import Header, Manifest, TaskFailure
from quorate.schemas.withdrawals import (
    MARKS,
    STATES_BYTES,
    Reason,
    SentTask,
    final_line,
    mark_id,
    pause_line,
    state_line,
    states_id,
)

KEPT_S = round(2 * WEEK_S)
"""How long Redis keeps the list of a run that sends nothing more. That is longer than any grant is valid."""

_APPEND = f"redis.call('SET', KEYS[1], redis.call('GETRANGE', KEYS[1], -{STATES_BYTES}, -1) .. ARGV[1], 'EX', {KEPT_S})"

Sent = dict[str, SentTask]
"""Messages by the ids of their marks."""


class RedisSentTasks(SentTasks):
    """Keeps a hash `sent`, a set `sites`, and a flag `paused`, per run.

    It also remembers its own part of the first two, in case Redis is emptied.
    """

    def __init__(self, state_url: str, bus_url: str) -> None:
        self._state: Any = client(state_url, retries=0)  # a frozen server must not cost the lease
        self._bus: Any = client(bus_url, retries=0)
        self._own: defaultdict[str, Sent] = defaultdict(dict)
        self._answered: defaultdict[str, set[tuple[str, int]]] = defaultdict(set)
        self._sites: defaultdict[str, set[str]] = defaultdict(set)
        self._is_paused: dict[str, bool] = {}

    def add(self, task: Header, site: str | None, text: str) -> None:
        """Note a message before it is published. Raises StoreError."""
        id, name = mark_id(site, text), key(task.run, "sent")
        sent = SentTask(task_id=task.task_id, attempt=task.attempt, kind=task.kind, base=task.base, site=site)
        with store_errors("tasks"), self._state.pipeline(transaction=False) as pipeline:
            pipeline.hset(name, id, sent.model_dump_json()).expire(name, KEPT_S).delete(key(MARKS, "beat", id))
            pipeline.execute()
            if site:
                self._tell_start(task.run, site)
        self._own[task.run][id] = sent

    def tell_key_holder(self, run: str, name: str) -> None:
        """As SentTasks."""
        with store_errors("tasks"):
            self._tell_start(run, name)

    def tell_pause(self, run: str, is_paused: bool) -> None:
        """As SentTasks. The flag lets a later loop or a command take back the pause of an earlier loop."""
        if self._is_paused.get(run) == is_paused:
            return
        flag = key(run, "paused")
        with store_errors("tasks"):
            if is_paused:
                self._state.set(flag, 1, ex=KEPT_S)
            if is_paused or self._state.exists(flag):
                self._tell_all(run, pause_line(run, is_paused))
            if not is_paused:
                self._state.delete(flag)
        self._is_paused[run] = is_paused

    def tell_final(self, run: str, version: int) -> None:
        """As SentTasks."""
        with store_errors("tasks"):
            self._tell_all(run, final_line(run, version))

    def hear(self, answer: Manifest | TaskFailure) -> None:
        """As SentTasks."""
        if answer.run in self._own:
            self._answered[answer.run].add((answer.task_id, answer.attempt))

    def withdraw(self, run: str, reason: Reason, is_unwanted: Callable[[SentTask], bool] = lambda _: True) -> None:
        """As SentTasks. It can be repeated after a crash, because a message leaves the list last."""
        with store_errors("tasks"):
            sent = self._stored(run) | self._own[run]
            copies = Counter((task.task_id, task.attempt) for task in sent.values())
            ended = {attempt for attempt in self._answered[run] if copies[attempt] == 1}  # else another copy may run
            done = {id for id, task in sent.items() if (task.task_id, task.attempt) in ended}
            unwanted = {id: task for id, task in sent.items() if id not in done and is_unwanted(task)}
            for id in unwanted.keys() - self._unqueue(unwanted):
                self._state.set(key(MARKS, "beat", id), reason, ex=round(LONGEST_S))
            if gone := done | unwanted.keys():
                self._state.hdel(key(run, "sent"), *gone)
            if reason != "needless":
                self._tell_end(run, reason)
        self._own[run] = {id: task for id, task in self._own[run].items() if id not in gone}
        self._answered[run].clear()

    def _tell_start(self, run: str, site: str) -> None:
        if site in self._sites[run]:
            return
        name = key(run, "sites")
        with self._state.pipeline(transaction=False) as pipeline:
            pipeline.sadd(name, site).expire(name, KEPT_S).execute()
        self._tell(site, state_line(run, "running") + (pause_line(run, True) if self._is_paused.get(run) else ""))
        self._sites[run].add(site)

    def _tell_end(self, run: str, reason: Reason) -> None:
        self._tell_all(run, state_line(run, reason))
        self.tell_pause(run, False)  # it may be resumed
        self._state.delete(key(run, "sites"))
        del self._sites[run]

    def _tell_all(self, run: str, line: str) -> None:
        for site in self._sites[run].union(self._state.smembers(key(run, "sites"))):
            self._tell(site, line)

    def _tell(self, site: str, line: str) -> None:
        self._state.eval(_APPEND, 1, key(MARKS, "beat", states_id(site)), line)

    def _stored(self, run: str) -> Sent:
        found = {}
        for id, text in self._state.hgetall(key(run, "sent")).items():
            with suppress(ValidationError):  # a damaged entry must not hide the others
                found[id] = SentTask.model_validate_json(text)
        return found

    def _unqueue(self, unwanted: Sent) -> set[str]:
        """Remove those that still wait, and return their ids."""
        removed = set()
        for site in {task.site for task in unwanted.values()}:
            for message in self._bus.lrange(KEYS + queue(site), 0, -1):
                if (id := _mark_of(site, message)) in unwanted and self._bus.lrem(KEYS + queue(site), 1, message):
                    removed.add(id)
        return removed


def _mark_of(site: str | None, message: str) -> str:
    """The id of the mark for one of kombu's messages; empty if it holds no task."""
    try:
        return mark_id(site, json.loads(base64.b64decode(json.loads(message)["body"]))[0][0])
    except ValueError, LookupError, TypeError, AttributeError, RecursionError:
        return ""
