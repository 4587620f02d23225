"""Connections to Redis that go through the proxy of this process, if it has one, and that work on a slow line."""

import socket
from contextlib import suppress
from typing import Any

import redis

from quorate.infra.network import proxy, tls

_PIECE = 64 * 1024
"""Bytes that are sent at a time. The socket's timeout then limits a stall, and not the whole of a long command."""


class Connection(redis.Connection):
    """For `redis://`."""

    def _connect(self) -> socket.socket:
        opened: socket.socket = proxy.tunnel(self.host, self.port) or super()._connect()  # type: ignore[no-untyped-call]
        opened.settimeout(self.socket_timeout)
        with suppress(AttributeError, OSError):  # or the wait for the answer begins with megabytes still to be sent
            opened.setsockopt(socket.IPPROTO_TCP, socket.TCP_NOTSENT_LOWAT, 2 * _PIECE)
        return opened

    def send_packed_command(self, command: Any, check_health: bool = True) -> None:
        """As the library's, in pieces."""
        parts = [memoryview(part) for part in ([command] if isinstance(command, bytes) else command)]
        pieces = [part[start : start + _PIECE] for part in parts for start in range(0, len(part), _PIECE)]
        super().send_packed_command(pieces, check_health)  # type: ignore[no-untyped-call]


class TlsConnection(redis.SSLConnection, Connection):
    """For `rediss://`: SSLConnection wraps the socket that `Connection` opens."""

    def _connect(self) -> socket.socket:
        self.ca_data = tls.trusted() or self.ca_data
        return super()._connect()  # type: ignore[no-untyped-call,no-any-return]


PROXIED: dict[type, type[Connection]] = {redis.Connection: Connection, redis.SSLConnection: TlsConnection}
"""What replaces each of the library's classes."""
