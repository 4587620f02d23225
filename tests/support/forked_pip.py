"""Makes `python -m pip` in a test's venv a fork of a process that has imported pip, which is most of its time.

This file is both that server and the venv's `pip.py`. They meet at a socket in their working folder.
"""

import gc
import json
import os
import socket
import sys

ADDRESS = "pip.socket"


def serve() -> None:
    """Run the real pip for each caller, with its arguments, environment and output."""
    with socket.create_server(ADDRESS, family=socket.AF_UNIX) as server:
        print(flush=True)
        while True:
            with server.accept()[0] as caller:
                caller.sendall(bytes([_run_pip(caller)]))


def _run_pip(caller: socket.socket) -> int:
    from pip._internal.cli.main import main
    from pip._internal.commands import install, uninstall  # noqa: F401
    from pip._internal.resolution.resolvelib import resolver  # noqa: F401
    from pip._vendor import distro

    distro.version()  # it starts programs, and keeps the answer
    gc.freeze()
    request, streams, *_ = socket.recv_fds(caller, 1 << 16, 2)
    if not (child := os.fork()):
        words, variables = json.loads(request)
        os.environ.update(variables)
        for number, stream in enumerate(streams, 1):
            os.dup2(stream, number)
        os._exit(main(words))
    for stream in streams:
        os.close(stream)
    return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])


def ask() -> int:
    """Let the server run this command, and return its exit status."""
    with socket.socket(socket.AF_UNIX) as server:
        server.connect(ADDRESS)
        socket.send_fds(server, [json.dumps([sys.argv[1:], dict(os.environ)]).encode()], [1, 2])
        return server.recv(1)[0]


if __name__ == "__main__":
    sys.exit(ask() if sys.argv[1:] else serve())
