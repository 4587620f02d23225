"""A site's slow line, as the HTTP proxy of QUORATE_PROXY. All connections of the site share its rate."""

import contextlib
import math
import socket
import threading
import time

from tests.stack.proxy import Door

PACKET_BYTES = 16_384
BURST_S = 0.025
"""How far a direction may catch up, so that a thread that wakes late does not lower the rate."""


class Direction:
    """One direction of a line, which carries one packet at a time."""

    def __init__(self) -> None:
        self._free_at, self._lock = -math.inf, threading.Lock()

    def book(self, seconds: float, now: float) -> float:
        """Take the line for so long. Returns the seconds until the packet is through."""
        with self._lock:
            self._free_at = max(self._free_at, now - BURST_S) + seconds
            return max(0.0, self._free_at - now)


class Line(Door):
    """Every tunnel leads to this one port of loopback. There is no limit until `bits_per_s` is set."""

    def __init__(self, gateway_port: int) -> None:
        self.gateway_port, self.bits_per_s = gateway_port, math.inf
        self._up, self._down = Direction(), Direction()
        super().__init__()

    def serve(self, client: socket.socket) -> None:
        head = b""
        while not head.endswith(b"\r\n\r\n") and (byte := client.recv(1)):
            head += byte
        with socket.create_connection(("127.0.0.1", self.gateway_port)) as server:
            server.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            client.sendall(b"HTTP/1.1 200 Connection established\r\n\r\n")
            back = threading.Thread(target=self._carry, args=(server, client, self._down), daemon=True)
            back.start()
            self._carry(client, server, self._up)
            back.join()

    def _carry(self, source: socket.socket, target: socket.socket, direction: Direction) -> None:
        with contextlib.suppress(OSError):
            while packet := source.recv(PACKET_BYTES):
                time.sleep(direction.book(8 * len(packet) / self.bits_per_s, time.monotonic()))
                target.sendall(packet)
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_WR)
