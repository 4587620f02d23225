"""Celery Flower with further pages behind its password, and with the right state for tasks that no worker ends.

Flower only knows what workers tell it, so the task of a dead worker would stay STARTED for ever. It also takes ids for
unique. Ours repeat if a deleted run starts again or a resumed one resends a task, and workers parse
them. So the earlier use of an id becomes a row of its own, `<id>~1`.

A plain `celery -A quorate.infra.celery_app flower` has none of this. It hides failures of an id that has once
succeeded, and lists lost tasks under a worker named `orchestrator`. `celery events` needs
`celery -A quorate.infra.celery_app control enable_events` first.

After a restart, a key holder keeps its row, and so does a site with a key on the same machine. Other workers get a new
row. The key holder of compose.yaml cannot reach the broker, so it has none.

With Sentinel, the page Broker counts waiting tasks only in database 0, through the first Sentinel, whose user needs
`+sentinel|masters`.
"""

import re
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from itertools import count
from math import inf
from pathlib import Path
from time import time
from typing import Any

from celery import states
from celery.bin.celery import celery
from flower import command
from flower.app import Flower, rewrite_handler
from flower.options import options
from flower.views import BaseHandler, monitor
from tornado import web
from tornado.ioloop import IOLoop, PeriodicCallback
from tornado.options import Error as OptionError
from tornado.routing import URLSpec
from tornado.template import Loader, Template

from quorate.infra import flower_settings
from quorate.infra.network.listening import BOTH_FAMILIES
from quorate.infra.queues.bus import ORCHESTRATOR
from quorate.schemas.errors import ConfigError, QuorateError

DEFAULTS = {
    "address": "127.0.0.1",
    "read_only": True,
    "tasks_columns": "args,state,exception,received,runtime,worker,uuid",  # args: `v7 client-3 train`
}
"""They replace Flower's own defaults. Its variables and options override them."""
HOME = "federation"
"""The path of the page to which Flower's menu leads."""
SWEEP_S = 5.0
FAILED_KEPT_S = 86_400.0
"""How long a dead worker stays listed after a failure. `quorate up` and Compose drop others after ten minutes."""
RUN_ENDED = "its run has ended"
SENT_AGAIN = "a task with this id was sent again"

_SKEW_S = 1.0
"""Seconds by which the clocks of the loop and of Flower may differ."""
_UNDER_WAY = (states.RECEIVED, states.STARTED)
_NO_HEARTBEAT = {"local_received": None}
"""With a time of arrival, an event counts as a heartbeat of its worker."""
_MENU_ITEM = (
    '<li class="nav-item"><a class="nav-link" href="{{ reverse_url(\'main\') }}' + HOME + '">Federation</a></li>'
)
_STYLE = """<style>
#tasks-table td.text-nowrap:not(.text-center, .overflow-auto) {
  white-space: normal !important; overflow-wrap: anywhere; min-width: 12rem
}
#tasks-table a:has(.task-uuid-full) {display: block; max-width: 14rem; overflow: hidden; text-overflow: ellipsis}
</style>"""
"""Wraps the cause, and shortens the id. Flower has no option for either."""

Pages = Mapping[str, Callable[..., str]]
"""By the pattern of a path, what returns its HTML. It gets the pattern's groups, and may block."""


def serve(arguments: Sequence[str], pages: Pages, has_ended: Callable[[str], bool]) -> None:
    """Run Flower with its own arguments until a signal. Raises ConfigError without a password, or for a bad option.

    has_ended: whether the run of a name has ended; it may block.
    """
    for name, value in (DEFAULTS | flower_settings.variables()).items():
        setattr(options, name, value)
    command.apply_env_options = lambda: None
    command.apply_options = partial(_apply_options, command.apply_options)
    command.Flower = partial(_Flower, pages, has_ended)
    celery.main(["-A", "quorate.infra.celery_app", "flower", *arguments], standalone_mode=False)


def _apply_options(apply: Callable[..., None], *arguments: Any) -> None:
    """Let Flower read its command line and its file, and check the result."""
    try:
        apply(*arguments)
    except (OptionError, ValueError) as e:
        raise ConfigError(f"Celery Flower: {e}", hint="write its options like --port=5556") from None
    flower_settings.check(options.as_dict())
    options.url_prefix = (options.url_prefix or "").strip("/")
    if options.address == BOTH_FAMILIES:
        options.address = ""  # Tornado's name for them; on `::` it would refuse IPv4


class TaskStates:
    """Keeps Flower's record of tasks. suspects: the tasks that were under way at the last sweep."""

    def __init__(self, state: Any, has_ended: Callable[[str], bool]) -> None:
        self.state, self.has_ended = state, has_ended
        self.suspects: set[str] = set()

    def take(self, event: dict[str, Any]) -> None:
        """Record an event. A task that the orchestrator has given up keeps its worker, and any end that it has told."""
        if not event["type"].startswith("task-"):
            self.state.event(event)
        elif event["hostname"] == ORCHESTRATOR:
            self._take_from_orchestrator(event)
        else:
            self._take_from_worker(event)

    def _take_from_worker(self, event: dict[str, Any]) -> None:
        kind, task = event["type"], self.state.tasks.get(event["uuid"])
        if task and kind not in ("task-received", "task-started") and (own := self._started_by(event)):
            task = own
        if task and (kind == "task-received" or task.succeeded or (kind == "task-started" and task.started)):
            self._set_aside(task)
        elif task:
            event = event | {"uuid": task.uuid}
        self.state.event(event)

    def _started_by(self, event: dict[str, Any]) -> Any:
        """The row that a worker ends. It may still have worked on an earlier use of the id."""
        rows = [self.state.tasks[event["uuid"]]]
        for number in count(1):
            if (earlier := self.state.tasks.get(f"{event['uuid']}~{number}")) is None:
                break
            if earlier.state == states.REVOKED:
                rows.append(earlier)
        return next((row for row in rows if row.started and row.worker.hostname == event["hostname"]), None)

    def _take_from_orchestrator(self, event: dict[str, Any]) -> None:
        """age_s: since the run has asked for the task. A row that is older than that belongs to an earlier use."""
        task = self.state.tasks.get(event["uuid"])
        asked_at = min(event["timestamp"], event["local_received"]) - event.get("age_s", inf)
        if task and _heard_at(task) < asked_at - _SKEW_S:
            self._set_aside(task)
            task = None
        if task is None:
            unseen = {"hostname": self._worker_of(event["site"]), "received": event["timestamp"]}  # Flower sorts by it
            self.state.event(event | unseen | _NO_HEARTBEAT)
        elif task.state in (*_UNDER_WAY, states.REVOKED):
            self._end(task, event["type"], event["exception"])

    async def sweep(self) -> None:
        """Revoke the tasks that stay under way although their run has ended, and keep failures in sight."""
        self._keep_failed_workers()
        earlier, self.suspects = self.suspects, {task.uuid for task in self._under_way()}
        runs = {_run_of(uuid) for uuid in earlier & self.suspects}
        ended = await IOLoop.current().run_in_executor(None, lambda: set(filter(self.has_ended, runs)))
        for task in self._under_way():
            if task.uuid in earlier and _run_of(task.uuid) in ended:
                self._end(task, "task-revoked", RUN_ENDED)

    def _set_aside(self, task: Any) -> None:
        """Give a row another id, so that its own is free."""
        if task.state in _UNDER_WAY:
            self._end(task, "task-revoked", SENT_AGAIN)
        tasks, own = self.state.tasks, task.uuid
        task.uuid = next(name for number in count(1) if (name := f"{own}~{number}") not in tasks)
        tasks[task.uuid] = tasks.pop(own)
        if index := getattr(self.state, "search_engine", None):
            index.upsert(task)

    def _worker_of(self, site: str) -> str:
        """The name of the worker of a site, or of the pool, that was heard last."""
        own = [worker for name, worker in self.state.workers.items() if name.startswith(f"{site}@")]
        latest = max(own, key=lambda worker: max(worker.heartbeats, default=0), default=None)
        return latest.hostname if latest else f"{site}@none"

    def _keep_failed_workers(self) -> None:
        """Flower hides a worker that has been silent for some time, and its failures then leave the total."""
        now = time()
        failed = (task for task in self.state.tasks.values() if task.state == states.FAILURE)
        for name in {task.worker.hostname for task in failed if now - task.failed < FAILED_KEPT_S}:
            if (worker := self.state.workers.get(name)) and not worker.alive:
                worker.heartbeats.clear()  # Flower then goes by its timestamp
                worker.timestamp = now

    def _under_way(self) -> list[Any]:
        return [task for task in self.state.tasks.values() if task.state in _UNDER_WAY]

    def _end(self, task: Any, kind: str, cause: str) -> None:
        event = {"type": kind, "uuid": task.uuid, "hostname": task.worker.hostname, "exception": cause}
        self.state.event(event | {"timestamp": time(), "clock": task.clock} | _NO_HEARTBEAT)


def _heard_at(task: Any) -> float:
    """The time of its last event, by Flower's clock if that is known. A worker's clock may be wrong."""
    return float(getattr(task, "local_received", None) or task.timestamp)


def _run_of(uuid: str) -> str:
    """The run in `[site:]run:task:attempt`, or in the key holder's `name:run:request`."""
    parts = re.sub(r"~\d+$", "", uuid).split(":")
    is_attempt = len(parts) > 2 and parts[-1].isdecimal() and len(parts[-1]) < 8
    return parts[-3] if is_attempt else parts[min(1, len(parts) - 1)]


class _Flower(Flower):  # type: ignore[misc]
    def __init__(self, pages: Pages, has_ended: Callable[[str], bool], **settings: Any) -> None:
        if not (options.basic_auth or options.auth):
            raise ConfigError("Celery Flower needs a password", hint="set FLOWER_BASIC_AUTH=ops:PASSWORD")
        super().__init__(template_loader=_MenuLoader(settings["template_path"]), **settings)
        self.add_handlers(".*", _routes(pages, options.url_prefix))
        tasks = TaskStates(self.events.state, has_ended)
        self.events.on_event = partial(self.io_loop.add_callback, tasks.take)
        PeriodicCallback(tasks.sweep, 1000 * SWEEP_S).start()


def _routes(pages: Pages, prefix: str) -> list[URLSpec]:
    """They come before Flower's own. Scrapers and health checks do not pass the proxy, so they need no prefix."""
    is_protected = flower_settings.protects_metrics(options.protect_metrics)
    metrics = web.url("/metrics", _ProtectedMetrics if is_protected else monitor.Metrics)
    routes = [metrics, web.url(f"/{HOME}/", web.RedirectHandler, {"url": f"../{HOME}"})]
    routes += [web.url(f"/{path}", _Page, {"make": make}) for path, make in pages.items()]
    if not prefix:
        return routes
    home = web.url(f"/(?:{prefix})?", web.RedirectHandler, {"url": f"/{prefix}/", "permanent": False})
    routes = [rewrite_handler(route, prefix) for route in routes]
    return [*routes, metrics, web.url("/healthcheck", monitor.Healthcheck), home]


class _ProtectedMetrics(monitor.Metrics):  # type: ignore[misc]
    @web.authenticated
    async def get(self) -> None:
        await super().get()


class _MenuLoader(Loader):
    """Loads Flower's templates, and adds our style and our page to its menu."""

    def _create_template(self, name: str) -> Template:
        if name != "navbar.html":
            return super()._create_template(name)
        text = Path(self.root, name).read_text(encoding="utf-8")
        text = re.sub("<ul[^>]*>", lambda tag: tag[0] + _MENU_ITEM, text, count=1)
        return Template(_STYLE + text, name=name, loader=self)


class _Page(BaseHandler):  # type: ignore[misc]
    def initialize(self, make: Callable[..., str]) -> None:
        self.make = make

    @web.authenticated
    async def get(self, *groups: str) -> None:
        self.set_header("Cache-Control", "no-store")
        try:
            text = await IOLoop.current().run_in_executor(None, self.make, *groups)
        except QuorateError as e:
            self.set_status(404 if isinstance(e, ConfigError) else 503)
            self.set_header("Content-Type", "text/plain; charset=utf-8")
            text = str(e)
        self.write(text.encode(errors="replace"))
