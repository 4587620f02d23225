"""Runs a command in a fork of a waiting process that has loaded its libraries already.

`quorate submit` then needs 0.3 s of processor time instead of 3.0 s, and a whole run at four sites takes only 7 s
(AMD EPYC).

The fork gets the command's arguments, variables and standard streams. It is used only on Linux, and only by the same
user with the same folder, files and installation. Any other caller finds no such process, and does the work itself.

Imports nothing slow.
"""

import hashlib
import json
import os
import runpy
import select
import socket
import struct
import sys
import threading
import traceback
from contextlib import ExitStack, suppress
from typing import Any

from quorate import __version__

STREAMS = (0, 1, 2)
ANSWERS_WITHIN_S = 2.0
OWN_FILES = ("/dev/fd/", "/proc/self/")
"""Only the caller can open these, such as a shell's `<(...)`."""


def run_warm() -> int | None:
    """Let a waiting process run this program. Returns its exit code, or None if no process has taken it.

    Raises OSError if that process ends without an exit code.
    """
    if any(own in text for text in (*sys.argv, *os.environ.values()) for own in OWN_FILES):
        return None
    with ExitStack() as cleanup:
        try:
            connection = cleanup.enter_context(_socket())
            _hand_over(connection)
        except OSError:
            return None
        if code := connection.recv(16):
            return int(code)
    raise OSError("the service has stopped in the middle of this command (repeat it)")


def _hand_over(connection: socket.socket) -> None:
    """Nothing is sent until a fork waits for it, so a caller that gives up leaves nothing to be run later."""
    connection.settimeout(ANSWERS_WITHIN_S)
    connection.connect(_address())
    _require_own(connection)
    if not connection.recv(1):
        raise ConnectionResetError
    connection.settimeout(None)
    request = {"argv": sys.argv, "path": sys.path, "environ": dict(os.environ), "umask": _umask()}
    request["encoding"] = getattr(sys.stdout, "encoding", None)
    socket.send_fds(connection, [b"\n"], STREAMS)
    connection.sendall(json.dumps(request).encode() + b"\n")


def serve_until_input() -> None:
    """Be that process until there is something to read on stdin. No other thread may run."""
    with suppress(OSError), _socket() as listener:
        listener.bind(_address())
        listener.listen()
        while 0 not in select.select([0, listener.fileno()], [], [])[0]:
            with suppress(OSError), listener.accept()[0] as connection:
                _require_own(connection)
                _fork(listener, connection)


def _socket() -> socket.socket:
    if sys.platform != "linux":
        raise OSError("only Linux has sockets without files, and tells who is at their other end")
    return socket.socket(socket.AF_UNIX)


def _address() -> str:
    """The same for two processes only if a command would do the same in both."""
    user, files = (os.geteuid(), os.getegid(), sorted(os.getgroups())), _files_of("self")
    facts = [user, files, os.getcwd(), sys.executable, __file__, __version__, sys.getfilesystemencoding()]
    return f"\0quorate-{hashlib.sha256(json.dumps(facts).encode()).hexdigest()}"


def _require_own(connection: socket.socket) -> None:
    """Anybody can bind such an address or connect to it, even a container that shares the network."""
    peer = connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, struct.calcsize("iII"))
    pid, user, _ = struct.unpack("iII", peer)
    if user != os.geteuid() or _files_of(pid) != _files_of("self"):
        raise PermissionError("the socket is another user's or another container's")


def _files_of(process: int | str) -> str:
    """Its mount namespace. Raises OSError if this process cannot see it."""
    return os.readlink(f"/proc/{process}/ns/mnt")


def _umask() -> int:
    os.umask(mask := os.umask(0o077))
    return mask


def _fork(listener: socket.socket, connection: socket.socket) -> None:
    """The command runs in a grandchild, so this process need not wait for it."""
    if child := os.fork():
        os.waitpid(child, 0)
        return
    try:
        if not os.fork():
            listener.close()
            connection.sendall(b"\n")
            _become_caller(connection)
            threading.Thread(target=_end_with_caller, args=(connection,), daemon=True).start()
            connection.sendall(str(_run_program()).encode())
    finally:
        os._exit(0)


def _become_caller(connection: socket.socket) -> None:
    for number, stream in zip(STREAMS, socket.recv_fds(connection, 1, len(STREAMS))[1], strict=True):
        os.dup2(stream, number)
    with connection.makefile("rb") as lines:
        request: dict[str, Any] = json.loads(lines.readline())
    sys.argv[:], sys.path[:] = request["argv"], request["path"]
    os.environ.clear()
    os.environ.update(request["environ"])
    os.umask(request["umask"])
    sys.stdout = open(1, "w", buffering=1, encoding=request["encoding"], closefd=False)  # noqa: SIM115
    sys.stderr = open(2, "w", buffering=1, encoding=request["encoding"], closefd=False)  # noqa: SIM115


def _end_with_caller(connection: socket.socket) -> None:
    """As after Ctrl-C."""
    with suppress(OSError):
        connection.recv(1)
    os._exit(1)


def _run_program() -> int:
    try:
        runpy.run_module("quorate", run_name="__main__")
    except SystemExit as e:
        return int(e.code or 0)
    except Exception:
        traceback.print_exc()
        return 1
    finally:
        for stream in (sys.stdout, sys.stderr):
            with suppress(OSError):  # as on a full disk, which the command has reported
                stream.flush()
    return 0
