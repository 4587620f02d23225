"""GET and PUT of presigned URLs, with retries where they are safe. Needs no credentials.

A PUT sends the headers that the grant has signed (`if-none-match: *`), so the store itself prevents a second write.
A transfer can take as long as it needs, but fails if no data is transferred for some time.
"""

import contextlib
import functools
import io
import re
import socket
from collections.abc import Callable
from typing import Any
from urllib.parse import urlsplit

import urllib3
from urllib3.connection import HTTPConnection, HTTPSConnection

from quorate.infra.network.proxy import proxy_error, tunnel
from quorate.infra.network.tls import certificate_error, trusting_context
from quorate.schemas.causes import KEY_EXPIRED
from quorate.schemas.errors import (
    BlobCorrupt,
    BlobError,
    BlobExists,
    BlobMissing,
    BlobUnavailable,
    GrantRefused,
    KeyExpired,
)
from quorate.schemas.messages import Grant

CONNECT_S = 3.0
STILL_S = 30.0
"""Seconds without any data after which a transfer fails."""
BLOCK = 64 * 1024
"""Bytes that are sent or read at a time, each within `STILL_S`."""
UNSENT = 2 * BLOCK
"""Bytes that the kernel buffers. By default it buffers megabytes, which a slow connection could still be sending when
the time for the server's answer is over."""
PROXY_BUFFER, SLOWEST_RATE = 6_000_000, 20_000
"""Bytes that a proxy may take at once, and the bytes per second at which it may pass them on."""

RETRYABLE = frozenset((408, 409, 429, *range(500, 600))) - {501, 505}
"""Status codes after which a retry can succeed. S3 answers 409 during another conditional write to the same key, and
asks to repeat the request."""

_TOO_LARGE = "a proxy in front of the store takes no objects of this size; nginx: client_max_body_size"
WRITE_ONCE = "use a store that honours If-None-Match: AWS S3, MinIO, Silo, Ceph, SeaweedFS 4.17 or newer"
_HINTS = {301: "is the address in QUORATE_S3_PUBLIC in the region of the bucket?", 413: _TOO_LARGE, 501: WRITE_ONCE}
_ERRORS = {403: GrantRefused, 404: BlobMissing, 412: BlobExists}
DEAD_KEY = ("ExpiredToken", "InvalidAccessKeyId", "InvalidToken", "InvalidTokenId", "TokenRefreshRequired")
"""How stores refuse keys that have expired or were revoked. The status is 400 or 403."""

Progress = Callable[[int], None]
"""Called during a transfer with the number of bytes transferred so far. It starts again at 0 if the transfer does."""


@functools.cache
def pool(read_s: float = STILL_S, retries: int = 3, *, redirects: bool = True) -> urllib3.PoolManager:
    """The connection pool of this process. retries: after lost connections and 5xx. redirects: follow them.

    Ignores Retry-After: MinIO and its forks ask for a minute with every 503, and callers have their own limits.
    """
    retry = urllib3.Retry(
        total=retries,
        backoff_factor=0.3,
        status_forcelist=RETRYABLE,
        allowed_methods=None,
        raise_on_status=False,
        respect_retry_after_header=False,
    )
    timeout = urllib3.Timeout(connect=CONNECT_S, read=read_s)
    kind = urllib3.PoolManager if redirects else _WithoutRedirects
    manager = kind(maxsize=8, timeout=timeout, retries=retry, blocksize=BLOCK)
    manager.pool_classes_by_scheme = {"http": _Pool, "https": _TlsPool}
    return manager


def has_token(grant: Grant) -> bool:
    """Whether temporary keys have signed the grant, so that it ends with them."""
    return "&X-Amz-Security-Token=" in grant.url.get_secret_value()


def get(grant: Grant, limit: int, progress: Progress | None = None) -> bytes:
    """The object's bytes, at most `limit`. Raises GrantRefused, BlobMissing, BlobCorrupt, BlobUnavailable, BlobError.

    A lost connection raises BlobUnavailable, so an incomplete body is never returned.
    """
    try:
        answer = pool().request("GET", grant.url.get_secret_value(), headers=grant.headers, preload_content=False)
        try:
            _check(answer, "GET", _code(answer.read(BLOCK)) if answer.status in (400, 403) else "")
            return body(answer, limit, progress)
        except BlobError:
            answer.close()  # as in `body`
            raise
        finally:
            answer.release_conn()
    except urllib3.exceptions.HTTPError as e:
        raise BlobUnavailable(f"GET failed: {_why(e, grant)}") from None
    except ValueError as e:
        raise BlobError(f"GET failed: {type(e).__name__}") from None


def put(grant: Grant, data: bytes, progress: Progress | None = None, patience_s: float = 0.0) -> None:
    """Store the bytes once. Raises BlobExists, GrantRefused, BlobUnavailable, BlobError.

    patience_s: how long the answer may take if a proxy could still be sending the bytes.
    """
    url, headers = grant.url.get_secret_value(), {**grant.headers, "content-length": str(len(data))}
    answer_s = max(STILL_S, min(patience_s, min(len(data), PROXY_BUFFER) / SLOWEST_RATE))
    timeout = urllib3.Timeout(connect=CONNECT_S, read=answer_s)
    try:
        answer = pool().request("PUT", url, body=_Body(data, progress), headers=headers, timeout=timeout)
    except urllib3.exceptions.HTTPError as e:
        raise BlobUnavailable(f"PUT failed: {_why(e, grant)}") from None
    code = _code(answer.data) if answer.status in (400, 403) else ""
    if code == "RequestTimeout":
        raise BlobUnavailable("PUT failed: the store has waited too long for data")
    _check(answer, "PUT", code)


def body(answer: urllib3.BaseHTTPResponse, limit: int, progress: Progress | None = None) -> bytes:
    """Read the body of an answer. Raises BlobCorrupt if it is longer than `limit`; HTTPError."""
    buffer = io.BytesIO()
    try:
        _check_size(int(answer.headers.get("content-length", 0)), limit)
        for block in answer.stream(BLOCK):
            buffer.write(block)
            _check_size(buffer.tell(), limit)
            if progress:
                progress(buffer.tell())
    except BaseException:
        answer.close()  # otherwise the next user of the connection would read the rest
        raise
    return buffer.getvalue()


def _check_size(size: int, limit: int) -> None:
    if size > limit:
        raise BlobCorrupt(f"the object is larger than {limit} bytes")


def _why(error: urllib3.exceptions.HTTPError, grant: Grant) -> str:
    """Why a request had no answer. The messages of urllib3 cannot be shown, because they contain the URL, a secret."""
    cause = (isinstance(error, urllib3.exceptions.MaxRetryError) and error.reason) or error
    if why := certificate_error(error) or proxy_error(error):
        return why
    if isinstance(cause, urllib3.exceptions.ConnectTimeoutError):
        return f"no connection to {urlsplit(grant.url.get_secret_value()).netloc}"
    if isinstance(cause, urllib3.exceptions.ReadTimeoutError) or any(isinstance(a, TimeoutError) for a in cause.args):
        return f"nothing moved for {STILL_S:g} s"
    return "the connection was cut" if isinstance(cause, urllib3.exceptions.ProtocolError) else type(cause).__name__


def _code(error: bytes) -> str:
    """The code in the body of an error. The rest cannot be shown, because AWS repeats the token there."""
    found = re.search(rb"<Code>(\w{1,60})</Code>", error)
    return found[1].decode() if found else ""


def _check(answer: urllib3.BaseHTTPResponse, method: str, code: str) -> None:
    if answer.status >= 300:
        said = f"{method} answered {answer.status}"
        if code in DEAD_KEY:
            raise KeyExpired(f"{said}: {KEY_EXPIRED}")
        default = BlobUnavailable if answer.status in RETRYABLE else BlobError
        is_unwritable = method == "PUT" and answer.status in (500, 507)
        hint = "is the disk of the store full?" if is_unwritable else _HINTS.get(answer.status, "")
        raise _ERRORS.get(answer.status, default)(
            f"{said} {code}" if code and answer.status == 400 else said, hint=hint
        )


class _WithoutRedirects(urllib3.PoolManager):
    """A signature is valid for one host, and no other may see the token."""

    def urlopen(self, method: str, url: str, redirect: bool = True, **options: Any) -> urllib3.BaseHTTPResponse:  # type: ignore[override]
        return super().urlopen(method, url, redirect=False, **options)


class _Body(io.BytesIO):
    """A request body that is sent block by block. urllib3 rewinds it for a retry."""

    def __init__(self, data: bytes, progress: Progress | None) -> None:
        super().__init__(data)
        self.progress = progress

    def read(self, size: int | None = -1, /) -> bytes:
        """The next block. All blocks before it have been sent."""
        if self.progress:
            self.progress(self.tell())
        block = super().read(size)
        if not block:
            self.seek(0)  # for a redirected request
        return block


class _Connection(HTTPConnection):
    def _new_conn(self) -> socket.socket:
        return tunnel(self.host, self.port) or super()._new_conn()

    def send(self, data: Any) -> None:
        """Send block by block, each within `STILL_S`: urllib3 would apply the connect timeout to the whole body."""
        if self.sock is None:
            self.connect()
        assert self.sock is not None, "connect raises otherwise"
        with contextlib.suppress(AttributeError, OSError):  # not available on every system
            self.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NOTSENT_LOWAT, UNSENT)
        self.sock.settimeout(STILL_S)
        view = memoryview(data)
        for start in range(0, len(view), BLOCK):
            super().send(view[start : start + BLOCK])


class _TlsConnection(HTTPSConnection, _Connection):
    def connect(self) -> None:
        self.ssl_context = trusting_context()
        super().connect()


class _Pool(urllib3.HTTPConnectionPool):
    ConnectionCls = _Connection


class _TlsPool(urllib3.HTTPSConnectionPool):
    ConnectionCls = _TlsConnection
