"""Connections to Redis that follow a failover, go through the proxy of this process, and work on a slow line."""

import socket
from contextlib import suppress
from typing import Any, Protocol

import redis
from redis.exceptions import MasterDownError, ReadOnlyError

from quorate.infra.network import proxy, tls

_PIECE = 64 * 1024
"""Bytes that are sent at a time. The socket's timeout then limits a stall, and not the whole of a long command."""

Address = tuple[str, int]


class Finder(Protocol):
    """Knows where the primary is."""

    def find(self) -> Address:
        """Its address now. Raises redis.ConnectionError."""

    def has_left(self, address: Address) -> bool:
        """Whether it is known to be elsewhere."""


class Demoted(redis.ConnectionError):
    """The server is not the primary, or no longer. A new connection may reach the primary."""


class Connection(redis.Connection):
    """For `redis://`. primary: finds the address for each new socket, in place of the host and the port."""

    def __init__(self, *arguments: Any, primary: Finder | None = None, **options: Any) -> None:
        super().__init__(*arguments, **options)  # type: ignore[no-untyped-call]
        self._primary = primary

    def _connect(self) -> socket.socket:
        if self._primary:
            self.host, self.port = self._primary.find()
        opened: socket.socket = proxy.tunnel(self.host, self.port) or super()._connect()  # type: ignore[no-untyped-call]
        opened.settimeout(self.socket_timeout)
        with suppress(AttributeError, OSError):  # or the wait for the answer begins with megabytes still to be sent
            opened.setsockopt(socket.IPPROTO_TCP, socket.TCP_NOTSENT_LOWAT, 2 * _PIECE)
        return opened

    def send_packed_command(self, command: Any, check_health: bool = True) -> None:
        """As the library's, in pieces."""
        if self._primary and self._sock and self._primary.has_left((self.host, self.port)):
            self._give_up("Sentinel has chosen another primary")
        parts = [memoryview(part) for part in ([command] if isinstance(command, bytes) else command)]
        pieces = [part[start : start + _PIECE] for part in parts for start in range(0, len(part), _PIECE)]
        super().send_packed_command(pieces, check_health)  # type: ignore[no-untyped-call]

    def read_response(self, *arguments: Any, **options: Any) -> Any:
        """As the library's. A former primary keeps its connections open, so this closes one that it refuses."""
        try:
            return super().read_response(*arguments, **options)
        except redis.ResponseError as e:
            if isinstance(e, ReadOnlyError | MasterDownError) or str(e).startswith("UNBLOCKED"):
                self._give_up(str(e))
            raise

    def _give_up(self, reason: str) -> None:
        self.disconnect()  # type: ignore[no-untyped-call]
        raise Demoted(reason) from None


class TlsConnection(redis.SSLConnection, Connection):
    """For `rediss://`: SSLConnection wraps the socket that `Connection` opens."""

    def _connect(self) -> socket.socket:
        self.ca_data = tls.trusted() or self.ca_data
        return super()._connect()  # type: ignore[no-untyped-call,no-any-return]

    def _wrap_socket_with_ssl(self, sock: socket.socket) -> socket.socket:
        """The library always trusts the system's CAs too. That is right unless one CA is pinned."""
        if not tls.is_pinned() or self.certfile or self.ca_certs or self.ca_path:  # a URL's own files come first
            return super()._wrap_socket_with_ssl(sock)  # type: ignore[no-untyped-call,no-any-return]
        context = tls.trusting_context()
        context.check_hostname = self.check_hostname
        return context.wrap_socket(sock, server_hostname=self.host)


PROXIED: dict[type, type[Connection]] = {redis.Connection: Connection, redis.SSLConnection: TlsConnection}
"""What replaces each of the library's classes."""


def with_own_connections(client: redis.Redis) -> redis.Redis:
    """The client, which from now on uses these classes."""
    pool = client.connection_pool
    pool.connection_class = PROXIED.get(pool.connection_class, pool.connection_class)
    return client
