"""How the orchestrator reaches the key holder."""

from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from contextvars import ContextVar
from http import HTTPStatus

import urllib3

from quorate.infra.network import tls
from quorate.infra.settings import folder, read
from quorate.protection.key_holder import KeyHolder
from quorate.schemas.advice import Command, Flag, advise
from quorate.schemas.base import canonical, set_to
from quorate.schemas.errors import (
    ConfigError,
    KeyHolderUnavailable,
    MaskRefused,
    ProtocolMismatch,
    SettingsError,
    StoreUnavailable,
)
from quorate.schemas.privacy import MaskRequest, Terms
from quorate.schemas.protocol import UNNAMED, mismatch

TIMEOUT = urllib3.Timeout(connect=3, read=120)
HINT = advise("set QUORATE_KEY_HOLDER to the address that `{}` prints", Command("key-holder serve"))
NAME_ONE = advise("invite one with `{}`, or ", Command("up", Flag("key-holder", "NAME"))) + HINT

GREETING = canonical(MaskRequest(terms=Terms(run="any", length=0, threshold=2), seeds=()))
"""A check of no seeds, which a key holder refuses only if it speaks another protocol."""

_LISTENER: ContextVar[Callable[[bool], None]] = ContextVar("listener", default=lambda _: None)
_CONTEXT: ContextVar[Callable[[], AbstractContextManager[None]]] = ContextVar("context", default=nullcontext)


def waits_announced_to(listener: Callable[[bool], None]) -> AbstractContextManager[None]:
    """In this block and this thread, call the listener with True when a long wait begins, and with False when it ends.

    A sum of masks may take minutes. A key holder that does not answer begins a wait too, which has no end here.
    """
    return set_to(_LISTENER, listener)


def calls_within(context: Callable[[], AbstractContextManager[None]]) -> AbstractContextManager[None]:
    """In this block and this thread, wait for each answer of a remote key holder within such a context."""
    return set_to(_CONTEXT, context)


class RemoteKeyHolder:
    """A key holder in another process. All methods raise StoreUnavailable and SettingsError."""

    def __init__(self, url: str) -> None:
        self.url = url.rstrip("/")

    def public_key(self) -> str:
        """As KeyHolder. A run asks for it first, so it also raises ProtocolMismatch."""
        try:
            self._call("check", GREETING, size=0)
        except MaskRefused as e:
            raise ProtocolMismatch(e.message) from None
        return self._call("public-key", None, size=64).decode(errors="replace")

    def check(self, request: MaskRequest) -> None:
        """As KeyHolder."""
        try:
            self._call("check", canonical(request), size=0)
        except StoreUnavailable:
            _LISTENER.get()(True)
            raise

    def sum_masks(self, request: MaskRequest) -> bytes:
        """As KeyHolder."""
        _LISTENER.get()(True)
        masks = self._call("sum", canonical(request), size=request.terms.length * request.terms.bits // 8)
        _LISTENER.get()(False)
        return masks

    def _call(self, path: str, body: bytes | None, *, size: int) -> bytes:
        """The answer, which must have `size` bytes."""
        with _CONTEXT.get()():
            status, data = self._request(path, body, size)
        if body and status == HTTPStatus.BAD_REQUEST:
            raise mismatch("the coordinator", "the key holder", UNNAMED)  # any other would have named its protocol
        self._check_answer(status, data, size)
        return data

    def _check_answer(self, status: int, data: bytes, size: int) -> None:
        if status == HTTPStatus.UNPROCESSABLE_ENTITY:
            raise MaskRefused(data[:300].decode(errors="replace"))
        if status >= HTTPStatus.INTERNAL_SERVER_ERROR:
            raise KeyHolderUnavailable(f"the key holder at {self.url} answers with status {status}")
        if status != HTTPStatus.OK or len(data) != size:
            raise SettingsError(f"{self.url} is not a key holder (status {status})", hint=HINT)

    def _request(self, path: str, body: bytes | None, size: int) -> tuple[int, bytes]:
        try:
            with urllib3.PoolManager(timeout=TIMEOUT, retries=False) as http:
                answer = http.request("POST" if body else "GET", f"{self.url}/{path}", body=body)
        except urllib3.exceptions.HTTPError as e:
            if reason := tls.certificate_error(e):
                raise SettingsError(f"the key holder at {self.url}: {reason}", hint=tls.HINT) from None
            raise KeyHolderUnavailable(f"the key holder at {self.url} does not answer", hint=HINT) from None
        return answer.status, answer.data


class InvitedKeyHolder(RemoteKeyHolder):
    """A key holder that has joined like a site, and is reached through Redis. url: `site:NAME`."""

    def __init__(self, url: str) -> None:
        from quorate.infra.sites import calls  # noqa: PLC0415  it imports the Redis client

        super().__init__(url)
        self._caller = calls.Caller(read(), url.removeprefix("site:"))

    def check(self, request: MaskRequest) -> None:
        """As KeyHolder. Raises ConfigError at the first update if the sum would be too long."""
        limit = invited_limit(request.terms.bits)
        if request.terms.length * request.terms.bits // 8 > limit:
            message = f"an invited key holder takes updates of at most {limit >> 20} MiB"
            hint = advise(
                "train a smaller adapter, set model.inner_blocks: false, or use `{}`", Command("key-holder serve")
            )
            raise ConfigError(message, hint=hint)
        super().check(request)

    def _request(self, path: str, body: bytes | None, size: int) -> tuple[int, bytes]:
        return self._caller.call(path, body or b"", size)


def invited_limit(bits: int) -> int:
    """The most bytes of a sum that an invited key holder sends. That is as many integers at either width."""
    from quorate.infra.sites.calls import MAX_BYTES  # noqa: PLC0415  it imports the Redis client

    return MAX_BYTES * bits // 32


def connect(url: str) -> KeyHolder | RemoteKeyHolder:
    """The key holder at a URL. A `file:` URL plays it in this process, for simulations. Raises SettingsError."""
    if not url:
        raise SettingsError("secure_aggregation needs a key holder", hint=NAME_ONE)
    if url.startswith("site:"):
        return InvitedKeyHolder(url)
    return KeyHolder(folder(url)) if url.startswith("file:") else RemoteKeyHolder(url)
