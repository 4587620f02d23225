"""Where a process that a test has started accepts connections, as Linux tells it."""

import os
import re
import sys
from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path

Address = tuple[str, int] | str
"""A host and a port, or the path of a unix socket."""


def listeners(pid: int) -> list[Address]:
    """All addresses of the process."""
    own = set()
    for link in Path(f"/proc/{pid}/fd").iterdir():
        with suppress(FileNotFoundError):  # it has closed that one meanwhile
            own.add(os.readlink(link))
    ports = [row[1] for row in (*_rows("tcp"), *_rows("tcp6")) if row[3] == "0A" and f"socket:[{row[9]}]" in own]
    paths = [row[7] for row in _rows("unix") if row[3] == "00010000" and f"socket:[{row[6]}]" in own]
    return [*map(_host_and_port, ports), *paths]


def _rows(table: str) -> list[list[str]]:
    return [line.split() for line in Path("/proc/net", table).read_text().splitlines()]


def _host_and_port(digits: str) -> tuple[str, int]:
    host, port = digits.split(":")
    packed = b"".join(int(word, 16).to_bytes(4, sys.byteorder) for word in re.findall(".{8}", host))
    return str(ip_address(packed)), int(port, 16)
