"""Tells a site's gate of the images that a method is about to send to a black box."""

from collections.abc import Callable
from contextlib import AbstractContextManager
from contextvars import ContextVar

from quorate.schemas.base import set_to

Listener = Callable[[str, bytes, int], None]
"""Gets the URL, the body of the request and its number of images. It may raise to prevent the request."""

_listener: ContextVar[Listener | None] = ContextVar("black_box_listener", default=None)


def queries_announced_to(listener: Listener | None) -> AbstractContextManager[None]:
    """Pass the requests of the block to a listener first."""
    return set_to(_listener, listener)


def announce_query(url: str, body: bytes, images: int) -> None:
    """Call before each request."""
    if listener := _listener.get():
        listener(url, body, images)
