"""Calls from the loop to a party that opens no port: the key holder, if it has joined like a site.

A request goes into the site's queue, and the answer comes through an inbox. Both are signed, and need no other rights
than those of any site.
"""

import contextlib
import secrets
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, NoReturn

import structlog
from pydantic import BaseModel, Field, ValidationError
from redis.client import NEVER_DECODE

from quorate.infra.access.keyring import LiveKeyring
from quorate.infra.access.permissions import inbox
from quorate.infra.access.signatures import WorkerKey
from quorate.infra.access.worker_stores import ATTACHMENT, Inbox
from quorate.infra.queues.bus import KEYS, queue
from quorate.infra.settings import Settings
from quorate.infra.state_store.redis_state import client, connect, key, store_errors
from quorate.infra.state_store.state import claim_name
from quorate.infra.state_store.stream import START
from quorate.schemas.advice import Command, Flag
from quorate.schemas.base import digest
from quorate.schemas.errors import KeyHolderUnavailable, SettingsError, StoreError, StoreUnavailable

MAX_BYTES = 64 * 2**20
"""The longest sum of 32-bit masks; one of 64-bit masks may be twice as long. Redis holds it in memory."""
PATIENCE_S = 120.0
_SLOWEST = 50_000
"""Bytes of an answer per second that a caller waits beyond PATIENCE_S: about 0.5 Mbit/s on the line."""

Answer = tuple[int, bytes]
"""An HTTP status and a body."""

log = structlog.get_logger()


class Request(BaseModel):
    """inbox: where the answer goes."""

    inbox: str = Field(pattern=r"^@[0-9a-f]{32}$")
    path: str
    body: str


class Caller:
    """Calls one site. Its methods raise StoreUnavailable."""

    def __init__(self, settings: Settings, site: str) -> None:
        """Raises SettingsError."""
        keys = LiveKeyring(Path(settings.keys)) if settings.keys else None
        if keys is None or site not in {*keys.current().members, *keys.removed()}:
            hint = "set QUORATE_KEYS, and run " + Command("site invite", site, Flag("key-holder")).quoted
            raise SettingsError(f"the key holder {site} has no key", hint=hint)
        self._site, self._keys = site, keys
        # Without retries, because a request or its answer may be lost with a connection: the run then asks again.
        self._bus: Any = client(settings.bus_url, retries=0)
        self._state: Any = client(settings.state_url, retries=0)

    def call(self, path: str, body: bytes, size: int = 0) -> Answer:
        """The site's answer. size: its expected bytes. It fails at once if the site is offline."""
        request = Request(inbox=f"@{secrets.token_hex(16)}", path=path, body=body.decode())
        text, requests = request.model_dump_json(), KEYS + queue(self._site)
        message = f"{self._keys.current().sign_task(self._site, text)}\n{text}"
        with store_errors("key holder"):
            self._check_online()
            self._bus.lpush(requests, message)
            try:
                fields = self._wait(inbox(self._site, request.inbox), PATIENCE_S + size // _SLOWEST)
            finally:
                self._bus.lrem(requests, 0, message)
                self._state.delete(inbox(self._site, request.inbox))
        texts = (fields.get(name, b"").decode(errors="replace") for name in (b"author", b"body", b"signature"))
        author, answer, signature = texts
        if self._keys.current().accepts_answer(self._site, request.inbox, author, answer, signature):
            with contextlib.suppress(ValueError):
                return _read_answer(answer, fields.get(ATTACHMENT.encode(), b""))
        raise StoreUnavailable(f"an answer of the key holder {self._site} is not valid", hint="is its key retired?")

    def _wait(self, stream: str, patience_s: float) -> dict[bytes, bytes]:
        until = time.monotonic() + patience_s
        while time.monotonic() < until:
            read = ("XREAD", "COUNT", 1, "BLOCK", 1000, "STREAMS", stream, START)
            for entries in dict(self._state.execute_command(*read, **{NEVER_DECODE: True}) or ()).values():
                return dict(entries[0][1])
            self._bus.ping()  # fails if the request has gone to a server that is no longer the primary
            self._check_online()
        raise KeyHolderUnavailable(f"the key holder {self._site} has not answered in {patience_s:g} s")

    def _check_online(self) -> None:
        if self._site in self._keys.removed():
            raise KeyHolderUnavailable(f"the key holder {self._site} was removed")
        if not self._state.exists(key(claim_name(self._site), "lease")):
            hint = Command("join").quoted + " starts it there"
            raise KeyHolderUnavailable(f"the key holder {self._site} is offline", hint=hint)


def serve_calls(settings: Settings, own: WorkerKey, answer: Callable[[str, bytes], Answer]) -> NoReturn:
    """Answer signed requests until a signal arrives, and outlast outages. Raises SettingsError, StoreError at first."""
    requests: Any = connect(settings.bus_url, variable="QUORATE_BUS")
    answers, is_connected = Inbox(settings.state_url, lambda: own), True
    while True:
        try:
            with store_errors("requests"):
                popped = requests.brpop([KEYS + queue(own.member)], timeout=2)
            is_connected = True
            if request := popped and _signed_request(popped[1], own):
                _send_answer(answers, request, *answer(request.path, request.body.encode()))
        except StoreError as e:
            if is_connected:
                log.warning("no connection to the coordinator, trying again", error=e.message)
            is_connected = False
            time.sleep(1)


def _send_answer(answers: Inbox, request: Request, status: int, body: bytes) -> None:
    """The signature covers attached bytes by their digest. To encode and sign megabytes would take a second."""
    answers.append(request.inbox, "manifest", f"{status} {_summary(body)}", attachment=body)


def _read_answer(signed: str, attachment: bytes) -> Answer:
    """Raises ValueError."""
    status, _, summary = signed.partition(" ")
    if summary != _summary(attachment):
        raise ValueError("other bytes were signed")
    return int(status), attachment


def _summary(body: bytes) -> str:
    """What the signature covers of a body. An answer without one is the same in every protocol."""
    return f"sha256:{digest(body)}" if body else ""


def _signed_request(message: str, own: WorkerKey) -> Request | None:
    signatures, _, text = message.partition("\n")
    if own.accepts(text, signatures[:1000]):
        with contextlib.suppress(ValidationError):
            return Request.model_validate_json(text)
    log.warning("discarded a message that is not a signed request")
    return None
