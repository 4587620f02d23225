"""Stands in for the workers of sites before Celery's monitors: publishes their events, and answers inspections.

The name of the site comes from the stream in which an event was found, and is part of the names of its workers and
tasks. So a site can say nothing about another one.
"""

import contextlib
import secrets
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from queue import Empty
from typing import Any

import redis
from kombu.entity import Exchange, Queue
from kombu.exceptions import KombuError

from quorate.infra.celery_app import TASK, App, make_app
from quorate.infra.queues.bus import queue
from quorate.infra.sites.events import HEARTBEAT_S, EventSender, SiteEvent

SILENT_S = 15.0
"""Seconds without an event after which a worker counts as gone."""
FORGET_S = 600.0
MAX_WORKERS = 64
"""Workers of one site within FORGET_S. Monitors keep a limited number, so one site must not crowd out the others."""


@dataclass
class SiteWorker:
    """What a worker has told. beat: its last event about itself. task: the one that it has received last."""

    site: str
    seen: float
    beat: SiteEvent
    task: SiteEvent | None = None
    is_busy: bool = False


class Monitor:
    """The stand-in, on one connection to the broker. sites: returns the names of all sites, also of absent ones."""

    def __init__(self, app: App, connection: Any, sites: Callable[[], Iterable[str]]) -> None:
        self._app, self._connection, self._sites = app, connection, sites
        self._workers: dict[str, SiteWorker] = {}
        self._dispatcher = app.events.Dispatcher(connection, buffer_while_offline=False)
        self._node = app.control.mailbox.Node(f"relay@{secrets.token_hex(4)}", channel=connection.channel())
        self._node.listen(callback=self._answer)

    def publish(self, site: str, event: SiteEvent) -> None:
        """Tell monitors of a site's event."""
        name, now = f"{site}@{event.worker}", time.monotonic()
        self._workers = {known: worker for known, worker in self._workers.items() if now - worker.seen < FORGET_S}
        if name not in self._workers and sum(w.site == site for w in self._workers.values()) >= MAX_WORKERS:
            return
        worker = self._workers.setdefault(name, SiteWorker(site, now, event))
        worker.seen = now
        if event.type.startswith("worker"):
            worker.beat = event
        else:
            worker.task = event if event.type == "task-received" else worker.task
            worker.is_busy = event.type == "task-started"
        self._dispatcher.hostname = name
        type = "task-retried" if event.type == "task-failed" and event.is_late else event.type
        self._dispatcher.send(type, **_celery_fields(site, event))

    def serve(self) -> None:
        """Answer the inspections that have arrived."""
        with contextlib.suppress(TimeoutError):
            while True:
                self._connection.drain_events(timeout=0.02)

    def _answer(self, request: dict[str, Any], _: object) -> None:
        """Only questions get an answer. No command reaches a site."""
        now, reply_to, method = time.monotonic(), request.get("reply_to"), request.get("method")
        queues = {site: _queue(site) for site in self._sites()}
        present = {name: _inspected(w, queues) for name, w in self._workers.items() if now - w.seen < SILENT_S}
        if queues:
            present[self._node.hostname] = {"active_queues": list(queues.values())}
        for name, answers in present.items():
            if reply_to and method in answers and name in (request.get("destination") or [name]):
                self._node.reply({name: answers[method]}, ticket=request.get("ticket"), **reply_to)


class DirectEvents(EventSender):
    """Shows a party that is neither a Celery worker nor a site, through the broker at a URL. It waits out outages."""

    def __init__(self, url: str, name: str, node: str, device: str) -> None:
        """name: stands where that of a site would."""
        self._app, self._name = make_app(url), name
        super().__init__(node, device)

    def _send_all(self) -> None:
        while True:
            with contextlib.suppress(redis.RedisError, KombuError, OSError), self._app.connection_for_read() as broker:
                monitor = Monitor(self._app, broker, tuple)
                while True:
                    with contextlib.suppress(Empty):
                        monitor.publish(self._name, self._waiting.get(timeout=0.3))
                    if self._waiting.empty():
                        monitor.serve()
            time.sleep(1)


def _celery_fields(site: str, event: SiteEvent) -> dict[str, Any]:
    if event.type.startswith("worker"):
        own = event.model_dump(include={"active", "processed", "loadavg"}, exclude_none=True)
        return own | {"freq": HEARTBEAT_S, "sw_ident": "quorate", "sw_ver": event.version, "sw_sys": event.device}
    details: dict[str, dict[str, Any]] = {
        "task-received": {"name": TASK, "args": event.args, "kwargs": "{}", "retries": 0},
        "task-succeeded": {"result": "None", "runtime": event.runtime or 0.0},
        "task-failed": {"exception": event.cause or "the log of the site has the reason"},
    }
    return {"uuid": f"{site}:{event.uuid}", **details.get(event.type, {})}


def _inspected(worker: SiteWorker, queues: dict[str, Any]) -> dict[str, Any]:
    """The answers to Celery's inspections, by name. queues: by site."""
    beat, task = worker.beat, worker.task
    stats = {"total": {TASK: beat.processed}, "broker": {}, "pool": {}, "version": beat.version, "device": beat.device}
    active = [{"id": f"{worker.site}:{task.uuid}", "name": TASK, "args": task.args, "kwargs": "{}"}] if task else []
    return {
        "ping": {"ok": "pong"},
        "stats": stats,
        "active_queues": [queues[worker.site]] if worker.site in queues else [],
        "registered": [TASK],
        "active": active if worker.is_busy else [],
        "conf": {},
        **{method: [] for method in ("scheduled", "reserved", "revoked")},
    }


def _queue(site: str) -> dict[str, Any]:
    name = queue(site)
    return dict(Queue(name, Exchange(name), name).as_dict(recurse=True))  # type: ignore[no-untyped-call]
