"""The headers, static files and errors that the servers of `serve` and `label` share."""

from collections.abc import Awaitable, Callable
from importlib.resources import files

import structlog
from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import JSONResponse, Response

from quorate.infra.memory import CURE, is_out_of_memory
from quorate.use.serving.uploads import Refusal

Handler = Callable[[Request], Awaitable[Response]]

HEADERS = {
    "Cache-Control": "no-store",
    "X-Content-Type-Options": "nosniff",
    "Referrer-Policy": "same-origin",
    "Content-Security-Policy": (
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src blob: data:; connect-src 'self'; "
        "base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
    ),
}
"""Of every response. The page may load nothing from elsewhere, and no other page may show it in a frame."""

MEDIA_TYPES = {"html": "text/html", "js": "text/javascript", "css": "text/css"}

log = structlog.get_logger()


def page_file(package: str, name: str) -> Handler:
    """A handler that answers with a file of this package. A style sheet gets the colours of all pages."""
    content = files(package).joinpath(name).read_bytes()
    kind = name.rpartition(".")[2]
    if kind == "css":
        content = files(__package__).joinpath("theme.css").read_bytes() + content

    async def handler(_: Request) -> Response:
        return Response(content, media_type=MEDIA_TYPES[kind])

    return handler


def refusal(_: Request, error: Exception) -> Response:
    """Every error is a JSON object with the cause, as the Open Inference Protocol demands."""
    if is_out_of_memory(error):
        log.error("out of memory", hint=CURE)
        error = HTTPException(503, "the server is out of memory: try again later", {"Retry-After": "1"})
    if isinstance(error, HTTPException):
        return Refusal({"error": error.detail}, error.status_code, {**HEADERS, **(error.headers or {})})
    return JSONResponse({"error": "the server failed: its log has the cause"}, 500, HEADERS)
