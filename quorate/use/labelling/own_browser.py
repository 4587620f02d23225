"""Opens the page in the user's browser, without showing its secret to other users of the machine.

Anybody can read the command line of a browser. So the browser gets a ticket, which the server exchanges for the
secret address: only once, and on Linux only for a program of the same user.
"""

import os
import sys
import threading
import webbrowser
from contextlib import suppress
from pathlib import Path

SOCKETS = Path("/proc/net/tcp")
"""Linux lists each socket here, with its user."""


def has_browser() -> bool:
    """Whether a browser with a window may open here. Without a screen, Python would start one in the terminal."""
    if os.environ.get("BROWSER") or os.environ.get("DISPLAY") or os.environ.get("WAYLAND_DISPLAY"):
        return True
    return sys.platform in ("darwin", "win32") and not os.environ.get("SSH_CONNECTION")


def open_browser(url: str) -> None:
    """Open an address in the background, because some browsers return only when they are closed."""

    def open_quietly() -> None:
        with suppress(webbrowser.Error, OSError):  # the terminal shows the address
            webbrowser.open(url)

    threading.Thread(target=open_quietly, daemon=True).start()


def is_own_connection(client_port: int, server_port: int) -> bool:
    """Whether this user or root has made a connection within 127.0.0.1. True on systems other than Linux."""
    if sys.platform != "linux":
        return True
    ends = [
        f"{int.from_bytes(bytes((127, 0, 0, 1)), sys.byteorder):08X}:{port:04X}" for port in (client_port, server_port)
    ]
    with suppress(OSError):
        for fields in map(str.split, SOCKETS.read_text(encoding="ascii").splitlines()):
            if fields[1:4] == [*ends, "01"]:  # established; a closed socket is listed as root's
                return int(fields[7]) in (os.getuid(), 0)
    return False
