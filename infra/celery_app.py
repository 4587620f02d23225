"""The Celery application: one task, and the same settings for publishers, workers and monitors.

Celery is only the transport: no result backend, no canvas, no ETA, no retries. The worker's `TaskHandler` executes the
task. `celery -A quorate.infra.celery_app flower` finds the application here: a monitor with other settings would
consider running tasks lost and deliver them again.
"""

import contextlib
import json
import os
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Protocol
from urllib.parse import parse_qs, unquote, urlsplit

from billiard import current_process
from celery import Celery, Task, signals
from celery.apps import worker as celery_worker
from celery.events import EventDispatcher
from celery.exceptions import SoftTimeLimitExceeded, TimeLimitExceeded
from celery.platforms import EX_OK
from celery.worker import state
from kombu.connection import Connection
from kombu.utils.url import maybe_sanitize_url
from pydantic import ValidationError

from quorate.infra import logs
from quorate.infra.local.forked_process import FORKS
from quorate.infra.network.redis_urls import Sentinels, sentinels_of
from quorate.infra.queues.bus import KEYS, POOL, TaskFailed, split_id
from quorate.infra.queues.celery_consumer import Consumer
from quorate.infra.queues.celery_pool import BEFORE_TASKS, Pool, exit_after_task, exit_child
from quorate.infra.queues.celery_request import Request
from quorate.infra.queues.celery_shutdown import install_handlers
from quorate.infra.queues.celery_transport import ConfinedTransport, Transport
from quorate.infra.queues.celery_watcher import TaskWatcher
from quorate.infra.settings import read
from quorate.schemas.causes import Cause
from quorate.schemas.messages import TaskFailure, overdue, read_message

TASK = "quorate.execute"

VISIBILITY_S = 6 * 3600
"""The broker delivers a task again if it is not acknowledged within this time. Only a last resort: the loop sends the
task of a dead worker again within seconds. Must be the same in every process, and longer than any time limit."""

SOFT_SHUTDOWN_S = 5.0
RECONNECT_S = 4.0
"""Seconds after which the waits between attempts to reach the broker stop growing."""


class TaskHandler(Protocol):
    """What a worker does with tasks. Copied into each child process, so it has only plain values before `start`."""

    site: str | None
    """The site that it works for; None for the pool."""

    is_confined: bool
    """Whether it has the Redis user of a site, which may use neither Celery's remote control nor its channels."""

    @property
    def has_child_per_gpu(self) -> bool:
        """If so, a child that fails before its first task is not replaced, because two would then share a GPU."""

    def start(self, child: int) -> bool:
        """Called once in each child process, before its first task. Returns whether it can work. child: its number."""

    def accepts(self, text: str, signatures: str) -> bool:
        """Whether the task has the signature that this worker demands."""

    def handle(self, text: str) -> bool:
        """Do a task, given as JSON; return whether this process can take another one."""

    def failure(self) -> TaskFailed | None:
        """Called once after `handle`: why the task has failed, or None."""

    def child_failed(self, child: int, deadline_s: float | None) -> bool:
        """Called in the parent when a child has ended because it cannot work. Returns whether to start another one.

        If not, the worker ends. deadline_s: the deadline of the task at which that happened; None before the first
        task.
        """

    def beat(self, run: str, task_id: str, attempt: int) -> None:
        """Called in the parent, repeatedly, for each task that this worker has taken and no child has begun."""

    def is_worth_finishing(self, run: str, task_id: str, attempt: int) -> bool:
        """Called in the parent, repeatedly, for each task that this worker still has after SIGTERM."""

    def report_lost(self, failure: TaskFailure, error: str) -> None:
        """Called when a task has ended and could not report that itself. error: in full, for the log."""

    def send_event(self, type: str, **fields: Any) -> None:
        """Called in the parent of a confined worker with each of Celery's events. It must not block."""

    def log(self) -> None:
        """Set up logging, in the parent and in each child."""


class _Connection(Connection):
    def ensure_connection(self, *arguments: Any, **options: Any) -> Any:
        """As kombu's, which waits up to half a minute between two attempts."""
        options.setdefault("interval_max", RECONNECT_S)
        return super().ensure_connection(*arguments, **options)  # type: ignore[no-untyped-call]

    def info(self) -> dict[str, Any]:
        """What logs and monitors show. Without the password, which kombu keeps in the host name of a socket."""
        info: dict[str, Any] = super().info()  # type: ignore[no-untyped-call]
        options = info["transport_options"] = dict(info["transport_options"])
        scheme = "sentinel" if options.pop("sentinels", None) else "rediss" if self.ssl else "redis"
        return info | {"transport": scheme, "hostname": maybe_sanitize_url(info["hostname"])}


class _ConfinedDispatcher(EventDispatcher):  # type: ignore[misc]
    def send(self, type: str, **fields: Any) -> None:
        if self.enabled:
            self.app.handler.send_event(type, **fields)


class App(Celery):  # type: ignore[misc]
    """A Celery application that is pickled as its arguments, and built again in a spawned child."""

    handler: TaskHandler | None = None
    url: str = ""

    @property
    def is_confined(self) -> bool:
        """As the handler's."""
        return self.handler is not None and self.handler.is_confined

    def connection_for_read(self, url: str | None = None, **options: Any) -> Any:
        """As Celery's, but a worker reads nothing except tasks."""
        connection = super().connection_for_read(url, **options)
        connection.transport_cls = ConfinedTransport if self.is_confined else Transport
        return connection

    def connection_for_write(self, url: str | None = None, **options: Any) -> Any:
        """The same, because its transport uses the proxy and follows a failover."""
        return self.connection_for_read(url, **options)

    def __reduce__(self) -> tuple[Callable[..., "App"], tuple[str, TaskHandler | None]]:
        return make_app, (self.url, self.handler)


def make_app(url: str, handler: TaskHandler | None = None, *, socket_timeout_s: float = 15.0) -> App:
    """The application for the broker at a Redis URL. It can run tasks if `handler` is given."""
    sentinels = sentinels_of(url)
    app = App("quorate", broker=_broker(sentinels.server_url if sentinels else url), set_as_current=handler is not None)
    app.url, app.handler = url, handler
    app.conf.update(
        task_serializer="json",
        event_serializer="json",
        accept_content=["json"],
        task_ignore_result=True,
        result_backend=None,
        task_acks_late=True,
        task_acks_on_failure=True,
        task_acks_on_timeout=True,
        task_reject_on_worker_lost=False,  # otherwise a task that kills its process would run forever
        task_retry_on_worker_lost=False,  # a retry drops argsrepr, and monitors would show grants
        worker_prefetch_multiplier=1,
        worker_disable_prefetch=True,
        worker_pool="prefork",
        worker_pool_start_method="fork" if FORKS else "spawn",
        worker_proc_alive_timeout=3600,  # torch can take minutes from a cold disk; no task waits meanwhile
        worker_lost_wait=1.0,  # otherwise a process killed early is reported 10 to 15 s later
        worker_soft_shutdown_timeout=SOFT_SHUTDOWN_S,
        worker_cancel_long_running_tasks_on_connection_loss=False,
        task_default_queue=POOL,
        task_create_missing_queues=True,
        broker_connection_retry_on_startup=True,
        broker_connection_max_retries=None,
        broker_pool_acquire_timeout=10,
        broker_transport_options={
            "visibility_timeout": VISIBILITY_S,
            "global_keyprefix": KEYS,
            "priority_steps": [0],  # one Redis list per queue
            "socket_timeout": socket_timeout_s,  # otherwise a frozen server blocks a publisher forever
            "socket_connect_timeout": 5,
            "socket_keepalive": urlsplit(url).scheme != "unix",
            "health_check_interval": 10,
            **(_sentinel_options(sentinels, may_have_secrets=handler is None) if sentinels else {}),
        },
        # Otherwise kombu accepts any certificate of a `rediss://` URL. TLS options in the URL take precedence.
        broker_use_ssl={"ssl_cert_reqs": "required"} if url.startswith("rediss") else False,
        worker_send_task_events=app.is_confined,  # for others once a monitor asks; Flower does every five seconds
        worker_enable_remote_control=not app.is_confined,
        task_track_started=True,
        worker_hijack_root_logger=False,
        worker_redirect_stdouts=False,
    )
    app.amqp.Connection = _Connection
    if app.is_confined:
        app.events.Dispatcher = partial(_ConfinedDispatcher, app=app)
    if handler is not None:
        app.register_task(_Execute())
        _connect(handler)
    return app


def __getattr__(name: str) -> Any:
    """`app` for the `celery` command. It is made on first use, because importing a module should do nothing."""
    if name == "app":
        return make_app(read().bus_url)
    raise AttributeError(name)


def run_worker(app: App, *, name: str, queue: str, processes: int) -> int:
    """Serve one queue and return the exit status: 0 after a signal, 1 if no child can work any more.

    `celery_shutdown` says what signals do. That needs REMAP_SIGTERM=SIGQUIT in the environment before this module is
    imported.
    """
    assert app.handler is not None, "only an application with a handler runs tasks"
    celery_worker.safe_say = _log_signal if logs.is_json(read().log_json) else _print_signal
    # Celery calls this after it has installed its handler of SIGTERM.
    celery_worker.install_worker_int_handler = partial(install_handlers, app.handler.is_worth_finishing)
    node = app.Worker(
        hostname=name,
        queues=[queue],
        concurrency=processes,
        pool=Pool,
        consumer_cls=Consumer,
        loglevel="CRITICAL",  # for billiard, which writes plain text until a child has set up logging
        quiet=True,
        without_gossip=True,
        without_mingle=True,
    )
    node.start()
    # A cold shutdown is normal here, but Celery counts it as a failure.
    was_signalled = state.should_stop == EX_OK or state.should_terminate is not None
    return EX_OK if node.exitcode in (None, EX_OK) or was_signalled else int(node.exitcode)


class _Execute(Task):  # type: ignore[misc]
    name = TASK
    Request = Request
    throws = (TaskFailed,)  # logged without a traceback

    def run(self, text: str) -> None:
        """Pass the message to the worker's `TaskHandler`. Returns nothing, because logs and monitors would show it.

        Raises TaskFailed. Celery acknowledges such a task like any other.
        """
        handler = self.app.handler
        if not handler.accepts(text, self.request.get("signatures") or ""):
            raise TaskFailed("refused: the task has no valid signature")
        can_go_on = handler.handle(text)
        failed = handler.failure()
        if not can_go_on:
            exit_after_task(self.request.id, failed)
        if failed:
            raise failed


def _connect(handler: TaskHandler) -> None:
    def failed(task_id: str, exception: BaseException, args: Sequence[str] = (), **_: Any) -> None:
        if isinstance(exception, TaskFailed):
            return  # the handler has reported all that the run may know
        error = f"{type(exception).__name__}: {exception}"
        message = type(exception).__name__ if handler.site else error  # it may name a path
        code, cause = "infra", Cause.FAILED
        if isinstance(exception, (SoftTimeLimitExceeded, TimeLimitExceeded)):
            code, cause = "client", Cause.OVERDUE
            with contextlib.suppress(ValidationError, IndexError):  # not a valid message
                task = read_message(args[0])
                message = error = overdue(task.deadline_s, task.deadline_key)
        try:
            run, own_id, attempt = split_id(task_id)
            address = {"run": run, "task_id": own_id, "attempt": attempt}
            failure = TaskFailure.model_validate(address | {"code": code, "cause": cause, "message": message[:2000]})
        except ValueError:
            return  # not a task of Quorate, so there is no stream to report it to
        handler.report_lost(failure, error[:2000])

    signals.setup_logging.connect(lambda **_: handler.log(), weak=False)
    signals.worker_process_init.connect(lambda **_: handler.start(_child()) or exit_child(BEFORE_TASKS), weak=False)
    watcher = TaskWatcher(handler.site, handler.beat)
    signals.worker_ready.connect(lambda sender, **_: watcher.start(sender.pool.pulses_in), weak=False)
    signals.heartbeat_sent.connect(lambda **_: watcher.show_health(), weak=False)  # from the loop that takes the tasks
    signals.task_failure.connect(failed, weak=False)


def _child() -> int:
    return int(getattr(current_process(), "index", 0) or 0)


def _log_signal(message: str, *_: Any) -> None:
    """Write a log line instead of what Celery prints in a signal handler, where only os.write is safe."""
    text = str(message).strip()
    if text:
        os.write(2, (json.dumps({"event": text, "level": "warning", "logger": "celery.worker"}) + "\n").encode())


def _print_signal(message: str, *_: Any) -> None:
    """The same for a terminal."""
    if text := str(message).strip():
        os.write(2, f"{text}\n".encode())


def _sentinel_options(sentinels: Sentinels, *, may_have_secrets: bool) -> dict[str, Any]:
    """`sentinels` is for our channel. Celery Flower needs the others to count waiting tasks, and shows a worker's."""
    first = urlsplit(sentinels.urls[0])
    login = {"username": first.username, "password": unquote(first.password)} if first.password else {}
    for_flower = {"ssl": first.scheme == "rediss", **(login if may_have_secrets else {})}
    return {"sentinels": sentinels, "master_name": sentinels.name, "sentinel_kwargs": for_flower}


def _broker(url: str) -> str:
    """The URL as kombu wants it: a unix socket is `redis+socket:///PATH?virtual_host=DB`."""
    parts = urlsplit(url)
    if parts.scheme != "unix":
        return url
    database = parse_qs(parts.query).get("db", ["0"])[0]
    return f"redis+socket://{parts.netloc}{parts.path}?virtual_host={database}"
