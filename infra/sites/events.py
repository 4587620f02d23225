"""The monitoring events of a site with its own Redis user, which may not use Celery's channels.

The site appends them to a stream that only it can write, and the relay passes them on to monitors. Both sides read an
event through `SiteEvent`, so nothing else leaves the site or reaches a monitor: no host name, path or traceback.
"""

import contextlib
import re
import threading
from abc import ABC, abstractmethod
from queue import Full, Queue
from typing import Annotated, Any, Literal

import redis
from pydantic import AfterValidator, Field, ValidationError

from quorate import __version__
from quorate.infra.access.permissions import inbox
from quorate.infra.queues.bus import LONGEST_CAUSE
from quorate.infra.state_store.redis_state import client
from quorate.schemas.protocol import WIRE, Speaker

EVENTS = "@events"
"""The inbox for events. No run has an @ in its name."""
MODEL = "@model"
"""The inbox that keeps the last event with a `model`. Its run may have ended, and read no more answers."""
KEPT = 500
"""Events that a stream keeps, and that a site holds back while it has no connection."""
HEARTBEAT_S = 2.0

Text = Annotated[str, Field(max_length=300), AfterValidator(lambda text: re.sub(r"[^\w .,:+-]", "_", text))]
Cause = Annotated[str, AfterValidator(lambda text: re.sub(r"[^\w .,:;()'`=%+-]", "_", text[:LONGEST_CAUSE]))]
Number = Annotated[float, Field(ge=0, le=1e12)]


class SiteEvent(Speaker, frozen=True):
    """One of Celery's events. worker: the part of its name after the @. uuid, args, runtime: of a task.

    cause, is_late: of a failed task, as in `TaskFailed`. Celery's own `exception` may name a path, and is not read.
    waits_for_owner: the site starts no worker until its owner has chosen or confirmed its protection.
    """

    type: Literal[
        "worker-online", "worker-heartbeat", "worker-offline",
        "task-received", "task-started", "task-succeeded", "task-failed",
    ]  # fmt: skip
    worker: str = Field(pattern=r"^[a-zA-Z0-9_.-]{1,64}$")
    version: Text = ""
    device: Text = ""
    active: int = Field(default=0, ge=0, le=10**6)
    processed: int = Field(default=0, ge=0, le=10**12)
    loadavg: tuple[Number, Number, Number] | None = None
    uuid: Text = ""
    args: Text = ""
    runtime: Number | None = None
    cause: Cause = ""
    is_late: bool = False
    waits_for_owner: bool = False

    @property
    def model(self) -> str:
        """RUN@VERSION if this is the success of a task that has brought a trained model; else empty."""
        task = re.match(r"([^:]+):v([1-9][0-9]*)-(?:evaluate|deliver)-", self.uuid)
        return f"{task[1]}@{task[2]}" if task and self.type == "task-succeeded" else ""


def read_event(fields: dict[str, str]) -> SiteEvent | None:
    """The event in an entry of the stream; None if it is anything else."""
    try:
        return SiteEvent.model_validate_json(fields.get("event", "")[:4096])
    except ValidationError:
        return None


def append_event(connection: redis.Redis, site: str, event: SiteEvent) -> None:
    """Append to a site's stream. Raises RedisError."""
    text = event.model_dump_json(exclude_defaults=True)
    connection.xadd(inbox(site, EVENTS), {"event": text}, maxlen=KEPT)
    if event.model:
        connection.xadd(inbox(site, MODEL), {"event": text}, maxlen=1, approximate=False)


class EventSender(ABC):
    """Sends the events of one worker in a thread, so that a bad connection never holds up a task."""

    def __init__(self, node: str, device: str) -> None:
        """node: the worker's name. device: what it computes on."""
        worker = re.sub(r"[^a-zA-Z0-9_.-]", "_", node.rpartition("@")[2])[:64]
        self._own = {"worker": worker, "version": __version__, "wire": WIRE, "device": device}
        self._waiting: Queue[SiteEvent] = Queue(KEPT)
        threading.Thread(target=self._send_all, name="events", daemon=True).start()

    def send(self, type: str, **fields: Any) -> None:
        """Send the known fields of an event, if its type is known."""
        with contextlib.suppress(ValidationError, Full):
            self._waiting.put_nowait(SiteEvent.model_validate({**fields, **self._own, "type": type}))

    @abstractmethod
    def _send_all(self) -> None:
        """Deliver the waiting events, for ever."""


class EventWriter(EventSender):
    """Sends the events of a site's worker to the relay."""

    def __init__(self, url: str, site: str, node: str, device: str) -> None:
        self._redis, self._site = client(url, retries=1), site
        super().__init__(node, device)

    def _send_all(self) -> None:
        while True:
            event = self._waiting.get()
            with contextlib.suppress(redis.RedisError):
                append_event(self._redis, self._site, event)
