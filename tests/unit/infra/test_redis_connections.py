"""A long command reaches Redis on a line that needs longer for it than the socket's timeout."""

import pytest

from quorate.infra.state_store.redis_connections import Connection, TlsConnection


class SlowSocket:
    """Like a line of 1 Mbit/s with a timeout of five seconds for each call."""

    def __init__(self):
        self.received = b""

    def sendall(self, data):
        if len(data) > 5 * 1_000_000 // 8:
            raise TimeoutError
        self.received += bytes(data)


@pytest.mark.parametrize("kind", [Connection, TlsConnection])
def test_a_long_command_arrives_whole_on_a_slow_line(kind):
    connection, line = kind(), SlowSocket()
    command = connection.pack_command("XADD", "inbox", "*", "body", "x" * 2_000_000)
    connection._sock = line
    try:
        connection.send_packed_command(command, check_health=False)
    finally:
        connection._sock = None
    assert line.received == b"".join(command)
