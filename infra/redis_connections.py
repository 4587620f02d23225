"""Connections to Redis that go through the proxy of this process, if it has one."""

import socket

import redis

from quorate.infra import proxy, tls


class Connection(redis.Connection):
    """For `redis://`."""

    def _connect(self) -> socket.socket:
        opened: socket.socket = proxy.tunnel(self.host, self.port) or super()._connect()  # type: ignore[no-untyped-call]
        opened.settimeout(self.socket_timeout)
        return opened


class TlsConnection(redis.SSLConnection, Connection):
    """For `rediss://`: SSLConnection wraps the socket that `Connection` opens."""

    def _connect(self) -> socket.socket:
        self.ca_data = tls.trusted() or self.ca_data
        return super()._connect()  # type: ignore[no-untyped-call,no-any-return]


PROXIED: dict[type, type[Connection]] = {redis.Connection: Connection, redis.SSLConnection: TlsConnection}
"""What replaces each of the library's classes."""
