"""Free ports on loopback."""

import secrets
import socket


def free_port() -> int:
    """A free loopback port, as `free_ports` finds it."""
    return free_ports(1)[0]


def free_ports(count: int, *, but: int | None = None) -> list[int]:
    """Free loopback ports for which the port 10,000 above is free too, because SeaweedFS uses both.

    They are below 22,000, where the system assigns none to outgoing connections. but: a port to leave out.
    """
    ports: list[int] = []
    while len(ports) < count:
        port = 12_000 + secrets.randbelow(10_000)
        if port not in (but, *ports) and is_free(port) and is_free(port + 10_000):
            ports.append(port)
    return ports


def is_free(port: int) -> bool:
    """Whether no process listens on this loopback port."""
    with socket.socket() as s:
        s.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            s.bind(("127.0.0.1", port))
        except OSError:
            return False
        return True
