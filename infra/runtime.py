"""Connects to the object store, stream, state store and bus that the settings name.

The client library of a server is imported only if a URL needs it.
"""

from collections.abc import Callable
from dataclasses import dataclass, field, replace
from functools import cache
from pathlib import Path
from typing import Any

from quorate.infra.access.keyring import LiveKeyring
from quorate.infra.access.signatures import WorkerKey
from quorate.infra.clock import Clock, WallClock
from quorate.infra.network import proxy, tls
from quorate.infra.network.server_readiness import Notify, ignore
from quorate.infra.object_store.blobs import BlobStore, FileBlobs
from quorate.infra.queues.bus import Bus, LocalBus, SentTasks
from quorate.infra.settings import Settings, current_worker_key, folder, s3_keys
from quorate.infra.state_store.state import FileState, StateStore
from quorate.infra.state_store.stream import FileStream, Stream, StreamWriter
from quorate.schemas.errors import SettingsError
from quorate.schemas.run_records import OpenTask

WorkerFactory = Callable[[Stream, StateStore], Callable[[str], None]]
"""Makes the function that executes tasks in this process."""


@dataclass(frozen=True)
class Runtime:
    """The stores and the bus of a run. Its clock is `bus.clock`. store: what messages call the object store.

    key_holder: its URL, for secure aggregation. A run in one process plays it itself, in a folder (`file:`).
    report_lost: tells Celery's monitors that a run has given up an attempt at a task, and why.
    sent: withdraws tasks that a run no longer wants. removed_sites: returns those that an operator has removed.
    """

    blobs: BlobStore
    state: StateStore
    stream: Stream
    bus: Bus
    store: str = "the object store"
    key_holder: str = ""
    report_lost: Callable[[str, OpenTask, str], None] = lambda run, task, cause: None
    sent: SentTasks = field(default_factory=SentTasks)
    removed_sites: Callable[[], frozenset[str]] = frozenset

    def is_key_holder_removed(self) -> bool:
        """Whether the key holder has joined like a site, and was removed."""
        return self.key_holder in {f"site:{name}" for name in self.removed_sites()}


class CheckedStore:
    """A store that runs a check before each call of the named methods, and passes on all others."""

    def __init__(self, store: object, check: Callable[[], None], *methods: str) -> None:
        self._store, self._check, self._methods = store, check, methods

    def __getattr__(self, name: str) -> Any:
        method = getattr(self._store, name)
        if name not in self._methods:
            return method

        def checked(*args: Any, **kwargs: Any) -> Any:
            self._check()
            return method(*args, **kwargs)

        return checked


def connect(settings: Settings, make_worker: WorkerFactory | None = None, notify: Notify = ignore) -> Runtime:
    """Connect to the servers that the settings name. make_worker: makes the worker of a `local:` bus.

    notify: called with warnings about the servers, e.g. about a wrong clock. Raises SettingsError, and StoreError or
    BlobError if a server cannot be reached.
    """
    blobs = connect_blobs(settings, notify)
    if settings.bus.startswith("local:"):
        bus = LocalBus(_no_worker)
        stream, state = FileStream(folder(settings.state), bus.clock), FileState(folder(settings.state))
        if make_worker is not None:
            bus.execute = make_worker(stream, state)
        key_holder = settings.key_holder or f"{settings.state}/.key-holder"
        return Runtime(blobs, state, stream, bus, store=settings.blobs, key_holder=key_holder)
    from quorate.infra.access.signed_stream import SignedStream  # noqa: PLC0415
    from quorate.infra.queues.celery_bus import CeleryBus  # noqa: PLC0415
    from quorate.infra.queues.redis_sent_tasks import RedisSentTasks  # noqa: PLC0415
    from quorate.infra.state_store.redis_state import check_server, eviction_warning  # noqa: PLC0415

    clock = WallClock()
    redis_stream, redis_state = connect_stream(settings, clock, notify)
    check_server(settings.state_url, "QUORATE_STATE")
    keys = LiveKeyring(Path(settings.keys), cache(notify)) if settings.keys else None  # each warning once
    if keys:
        redis_stream = SignedStream(settings.state_url, clock, keys)
    sent = RedisSentTasks(settings.state_url, settings.bus_url)
    celery = CeleryBus(settings.bus_url, clock, keys, sent)
    for warning in {eviction_warning(settings.state_url), eviction_warning(settings.bus_url)} - {""}:
        notify(warning)
    runtime = Runtime(
        blobs, redis_state, redis_stream, celery, settings.blobs, settings.key_holder, celery.report_lost, sent
    )
    return replace(runtime, removed_sites=keys.removed) if keys else runtime


def connect_blobs(settings: Settings, notify: Notify = ignore) -> BlobStore:
    """Connect to the object store only. notify: as for `connect`.

    Raises SettingsError, and BlobError if it cannot be reached or the bucket cannot be created.
    """
    if settings.blobs.startswith("file:"):
        return FileBlobs(folder(settings.blobs))
    from quorate.infra.object_store.s3_blobs import S3Blobs  # noqa: PLC0415

    keys = s3_keys(settings)
    return S3Blobs(
        settings.blobs,
        keys=keys,
        region=settings.s3_region,
        public=settings.s3_public,
        pool=settings.s3_pool,
        notify=notify,
    )


def connect_state(settings: Settings, notify: Notify = ignore) -> StateStore:
    """Connect to the state store only. notify: as for `connect`. Raises StoreError if it cannot be reached."""
    if settings.state.startswith("file:"):
        return FileState(folder(settings.state))
    from quorate.infra.state_store.redis_state import RedisState  # noqa: PLC0415

    return RedisState(settings.state_url, notify)


def connect_stream(settings: Settings, clock: Clock, notify: Notify = ignore) -> tuple[Stream, StateStore]:
    """Connect to the stream and the state store, which must be on Redis. notify: as for `connect`.

    Raises SettingsError if the settings name no Redis, StoreError.
    """
    if settings.state.startswith("file:"):
        raise SettingsError("a worker needs Redis URLs in QUORATE_BUS and QUORATE_STATE")
    from quorate.infra.state_store.redis_state import RedisState  # noqa: PLC0415
    from quorate.infra.state_store.redis_stream import RedisStream  # noqa: PLC0415

    return RedisStream(settings.state_url, clock, notify), RedisState(settings.state_url, notify)


def connect_worker(settings: Settings, site: str | None) -> tuple[StreamWriter, StateStore]:
    """As `connect_stream`, for a worker. From now on this process uses the proxy and the CA of the settings."""
    proxy.use(settings.proxy)
    tls.trust(settings.ca, pinned=site is not None)
    first = worker_key(site)
    if first is None or settings.state.startswith("file:"):
        return connect_stream(settings, WallClock())
    from quorate.infra.access.worker_stores import Inbox, SiteState  # noqa: PLC0415

    state = SiteState(settings.state_url, site) if site else connect_state(settings)
    return Inbox(settings.state_url, lambda: worker_key(site) or first), state


def worker_key(site: str | None) -> WorkerKey | None:
    """The key that the worker of a site, or of the pool, has now. Raises SettingsError, also for an empty file."""
    text = current_worker_key()
    return None if text is None else WorkerKey.parse(text, site)


def _no_worker(text: str) -> None:
    raise SettingsError(
        "QUORATE_BUS is local:, but this process executes no tasks", hint="set QUORATE_BUS to a Redis URL"
    )
