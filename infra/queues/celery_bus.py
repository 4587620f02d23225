"""The bus over Celery: publishes tasks as JSON to the queue of the pool or of a site.

Monitors see a label instead of the task, which contains grants.
"""

import math
import time
from contextlib import suppress

from kombu.exceptions import KombuError, OperationalError
from redis import RedisError

from quorate import __version__
from quorate.infra.access.keyring import LiveKeyring
from quorate.infra.access.signatures import POOL
from quorate.infra.celery_app import TASK, App, make_app
from quorate.infra.clock import Clock
from quorate.infra.network.tls import _RENEW, HINT, _is_out_of_date, certificate_error
from quorate.infra.queues.bus import KEYS, LARGEST, LONGEST_S, ORCHESTRATOR, celery_id, queue
from quorate.infra.queues.redis_sent_tasks import RedisSentTasks
from quorate.infra.state_store.redis_state import PASSWORD, check_server, client, is_permanent, store_errors
from quorate.schemas.errors import BusError, ConfigError, SettingsError, StoreError, StoreUnavailable
from quorate.schemas.messages import STARTING, Task, TaskReference, task_label
from quorate.schemas.rounds import stretched
from quorate.schemas.run_records import OpenTask

KILL_AFTER_S = 10
"""Seconds from the soft time limit, after which a task can still report, to the hard one, which kills its process."""


def check_broker(app: App) -> None:
    """Raise BusError if the broker cannot be reached, SettingsError if it is not trusted or refuses us.

    Also raises what `check_server` does.
    """
    if not app.is_confined:  # a site's user may try none of the commands
        check_server(app.url, "QUORATE_BUS")
    try:
        with app.connection_for_write() as connection:
            connection.ensure_connection(max_retries=1, timeout=3)
    except (OperationalError, OSError) as e:
        if _is_out_of_date(e):
            raise BusError(f"QUORATE_BUS: {certificate_error(e)}", hint=_RENEW) from None
        if why := certificate_error(e):
            raise SettingsError(f"QUORATE_BUS: {why}", hint=HINT) from None
        if is_permanent(e.__cause__):
            raise SettingsError(f"QUORATE_BUS: the broker refuses: {str(e)[:200]}", hint=PASSWORD) from None
        raise BusError(f"cannot reach the broker: {str(e)[:200]}", hint="is QUORATE_BUS right?") from None


class CeleryBus:
    """A bus over one broker. Publishing takes at most five seconds, so that a frozen broker does not cost the lease."""

    def __init__(
        self, url: str, clock: Clock, keys: LiveKeyring | None = None, sent: RedisSentTasks | None = None
    ) -> None:
        """keys: sign the tasks. sent: notes them.

        Raises BusError if the broker cannot be reached, SettingsError if it is not trusted.
        """
        self.clock, self.keys, self.sent = clock, keys, sent
        self._app = make_app(url, socket_timeout_s=5.0)
        self._redis = client(url)
        check_broker(self._app)

    def send(self, task: Task | TaskReference, site: str | None) -> None:
        """As Bus. The message never expires, because workers' clocks can be wrong.

        Raises BusError for lost connections, time-outs and servers that are busy; StoreError if the broker refuses the
        message; ConfigError if the task is too large or its deadline too long.
        """
        text = task.model_dump_json()
        may_go_on = task.kind in STARTING  # the run waits for as long as such a task advances
        soft = max(1, math.ceil(stretched(task.deadline_s) if may_go_on else task.deadline_s))
        if (size := len(text.encode())) > LARGEST:
            raise ConfigError(f"{task.task_id}: {size} bytes of JSON, at most {LARGEST} can be sent")
        if task.deadline_s > LONGEST_S:
            raise ConfigError(f"{task.task_id}: a deadline of {task.deadline_s:g} s is longer than the broker waits")
        signatures = self._signatures(text, site)
        self._note(task, site, text)
        try:
            self._app.send_task(
                TASK,
                args=[text],
                task_id=celery_id(task.run, task.task_id, task.attempt),
                queue=queue(site),
                argsrepr=task.label,
                kwargsrepr="{}",
                timestamp=time.time(),
                soft_time_limit=soft,
                time_limit=soft + KILL_AFTER_S,
                retry=False,
                ignore_result=True,
                headers={"quorate": __version__} | signatures,  # a worker of another protocol may name it
            )
        except (OperationalError, ConnectionError, TimeoutError) as e:
            if is_permanent(e.__cause__):
                message = f"{task.task_id}: the broker refuses it: {str(e)[:200]}"
                raise StoreError(message, hint="may this user of QUORATE_BUS write there?") from e
            raise BusError(f"{task.task_id}: unknown whether it was published: {type(e).__name__}") from e

    def report_lost(self, run: str, task: OpenTask, cause: str) -> None:
        """Tell monitors that the run has given up an attempt. Its worker cannot, or has never seen it."""
        if not task.sent:
            return
        site = f"{task.site}:" if self.keys and task.site else ""  # as the relay names it
        fields = {"name": TASK, "args": task_label(task.base, task.clients, task.kind), "kwargs": "{}"}
        fields["site"] = task.site or "pool"
        fields |= {"uuid": site + celery_id(run, task.task_id, task.attempt), "exception": f"given up: {cause}"}
        with suppress(KombuError, RedisError, OSError), self._app.events.default_dispatcher(ORCHESTRATOR) as events:
            events.send("task-failed", age_s=self.clock.now() - task.asked_at, **fields)

    def backlog(self, site: str | None) -> int:
        """As Bus: the messages in the queue, without those that a worker has taken and not acknowledged."""
        with store_errors("queue"):
            return int(self._redis.llen(KEYS + queue(site)))

    def waiting(self, site: str | None) -> str:
        """As Bus: messages in the queue, and workers of the queue that answered within a second."""
        try:
            waiting = self.backlog(site)
            if self.keys and site:  # its Redis user may not answer
                return f"{waiting} waiting" if site in self.keys.current().members else _no_key(site, self.keys)
            answers = self._app.control.inspect(timeout=1.0).active_queues() or {}
        except StoreError, OperationalError, OSError:
            return "the broker does not answer"
        serving = sum(any(q["name"] == queue(site) for q in queues) for queues in answers.values())
        return f"{waiting} waiting, {serving} worker{'' if serving == 1 else 's'}"

    def _note(self, task: Task | TaskReference, site: str | None, text: str) -> None:
        """Keep what is needed to withdraw the message. Raises BusError if Redis is away, StoreError if it refuses."""
        try:
            if self.sent:
                self.sent.add(task, site, text)
        except StoreUnavailable as e:
            raise BusError(f"{task.task_id}: not published: {e.message}") from e

    def _signatures(self, text: str, site: str | None) -> dict[str, str]:
        """The header of a signed task. Raises BusError for a site without a key: its task waits until it has one."""
        if self.keys is None:
            return {}
        if signatures := self.keys.current().sign_task(site or POOL, text):
            return {"signatures": signatures}
        self.keys.notify(_no_key(site, self.keys))
        raise BusError(_no_key(site, self.keys))


def _no_key(site: str | None, keys: LiveKeyring) -> str:
    if site in keys.removed():
        return f"site {site} has no key and gets no tasks, because it was removed"
    return f"site {site} has no key and gets no tasks: `quorate site add {site}` makes one"
