"""Runs the application on a socket until the process is told to stop."""

import asyncio
import socket
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager

import uvicorn
from starlette.applications import Starlette
from uvicorn.protocols.http.h11_impl import H11Protocol

from quorate.infra.disk.files import os_errors
from quorate.schemas.errors import ConfigError

MOST_CONNECTIONS = 512
"""Further ones get 503. Each may hold some hundred kilobytes in buffers."""

IDLE_S = 10.0
"""A connection without a request in progress is closed after once to twice this time."""

STOP_S = 20
"""How long requests in progress may take after the signal to stop."""


@contextmanager
def bound_socket(host: str, port: int) -> Iterator[socket.socket]:
    """A socket that has the address, but does not listen yet. Raises ConfigError."""
    try:
        found = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM, proto=socket.IPPROTO_TCP)
    except OSError, UnicodeError:
        raise ConfigError(f"--host {host} is not an address", hint="name one of this machine") from None
    family, kind, protocol, _, address = min(found, key=lambda entry: entry[0] != socket.AF_INET)
    with socket.socket(family, kind, protocol) as bound:  # asyncio turns Nagle's delay off only with this protocol
        bound.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        with _explained(host, port):
            bound.bind(address)
        yield bound


def listen(bound: socket.socket) -> None:
    """Raises ConfigError if another server, which started at the same time, has been quicker."""
    with _explained(*bound.getsockname()[:2]):
        bound.listen()


def _explained(host: str, port: int) -> AbstractContextManager[None]:
    return os_errors(ConfigError, f"cannot listen on {host}, port {port}", hint="choose another --port or --host")


def url_of(bound: socket.socket) -> str:
    """The URL of a server on this socket."""
    host, port = bound.getsockname()[:2]
    return f"http://[{host}]:{port}" if ":" in host else f"http://{host}:{port}"


def make_server(app: Starlette) -> uvicorn.Server:
    """A server that logs no requests. At SIGINT or SIGTERM, its `run` finishes those in progress."""
    config = uvicorn.Config(
        app,
        http=_Connection,
        loop="asyncio",
        ws="none",
        lifespan="off",
        log_config=None,
        log_level="error",
        access_log=False,
        proxy_headers=False,
        server_header=False,
        limit_concurrency=MOST_CONNECTIONS,
        timeout_graceful_shutdown=STOP_S,
    )
    return uvicorn.Server(config)


class _Connection(H11Protocol):
    """uvicorn would wait forever for the headers of a request, and for the end of a body that was refused."""

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        super().connection_made(transport)
        self._watch = self.loop.call_later(IDLE_S, self._close_if_idle, None)

    def connection_lost(self, exc: Exception | None) -> None:
        self._watch.cancel()
        super().connection_lost(exc)

    def _close_if_idle(self, finished_before: object) -> None:
        """finished_before: the request that was finished at the last look; True if it was still in progress."""
        is_busy = self.cycle is not None and not self.cycle.response_complete
        if self.cycle is finished_before:
            self.transport.abort()
        else:
            self._watch = self.loop.call_later(IDLE_S, self._close_if_idle, is_busy or self.cycle)
