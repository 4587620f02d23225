"""Serves the page of `quorate label` on 127.0.0.1, until the user presses Ctrl-C."""

import secrets
import socket
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from typing import TYPE_CHECKING

from quorate.infra.terminal.formatting import echo
from quorate.schemas.advice import Flag
from quorate.schemas.errors import ConfigError
from quorate.use.labelling.own_browser import has_browser, open_browser
from quorate.use.serving.server import bound_socket, listen, make_server, url_of

if TYPE_CHECKING:
    from quorate.use.labelling.next_step import NextStep
    from quorate.use.labelling.session import Session

USUAL_PORT = 8765
"""It is tried first, so that a tunnel can stay the same from day to day."""


@contextmanager
def page_socket(port: int | None) -> Iterator[socket.socket]:
    """Yield a listening socket. port: None takes the usual one, or else any. Raises ConfigError if it is taken."""
    with ExitStack() as stack:
        yield _listening(stack, (USUAL_PORT, 0) if port is None else (port,))


def _listening(stack: ExitStack, ports: Sequence[int]) -> socket.socket:
    for port in ports:
        try:
            bound = stack.enter_context(bound_socket("127.0.0.1", port))
            listen(bound)  # at once, because a second server could still bind to a socket that does not listen
        except ConfigError as e:
            message = e.message
        else:
            return bound
    raise ConfigError(message, hint="choose another " + Flag("port") + ", or leave it out")


def serve_page(session: "Session", bound: socket.socket, step: "NextStep", opens_browser: bool) -> None:
    """Print the page's address, and serve it until Ctrl-C. step: the page names it for afterwards."""
    from quorate.use.labelling.page_state import PageState  # noqa: PLC0415  these load torch
    from quorate.use.labelling.routes import make_app  # noqa: PLC0415

    secret = secrets.token_hex(16)
    ticket = secrets.token_hex(16) if opens_browser and has_browser() else ""
    server = make_server(make_app(PageState(session, step), secret, ticket))
    port = bound.getsockname()[1]
    with suppress(KeyboardInterrupt):
        echo(f"label at {url_of(bound)}/{secret}/")
        echo("Keep this address to yourself. Each answer is saved at once, and Ctrl-C ends.")
        if ticket:
            open_browser(f"{url_of(bound)}/open/{ticket}")
        else:
            echo(f"From another computer, first run there: ssh -L {port}:127.0.0.1:{port} {socket.gethostname()}")
        server.run([bound])
