"""The routes of the page, and who may use them.

Every path begins with the secret. There is no cookie, because a browser would send it to the other ports of this
machine too. Requests name images only by number.
"""

import asyncio
import hmac
import json
from collections.abc import Callable
from typing import TypeVar

from pydantic import BaseModel, ConfigDict, ValidationError
from starlette.applications import Starlette
from starlette.concurrency import run_in_threadpool
from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import JSONResponse, RedirectResponse, Response
from starlette.routing import Route

from quorate.infra.terminal.formatting import one_line
from quorate.infra.terminal.host_commands import spelled
from quorate.schemas.errors import DataError, QuorateError
from quorate.use.labelling.own_browser import is_own_connection
from quorate.use.labelling.page_state import SKIP, Document, PageState
from quorate.use.serving.access import check_local
from quorate.use.serving.responses import HEADERS, Handler, page_file, refusal
from quorate.use.serving.uploads import Limits, Uploads

FILES = ("page.css", "page.js", "page_keys.js", "page_link.js", "page_pictures.js")

ISOLATION = {"Cross-Origin-Resource-Policy": "same-origin", "Cross-Origin-Opener-Policy": "same-origin"}
"""No other page may embed a picture, or keep a handle on the window."""

LIMITS = Limits(upload_bytes=1000, requests=32, upload_s=30)

DECODED_AT_ONCE = 2
"""A huge image takes hundreds of megabytes."""

WRONG_ADDRESS = "this address is incomplete or out of date: open the one that the terminal shows"


class _Undo(BaseModel):
    model_config = ConfigDict(strict=True, extra="forbid")

    image: int


class _Answer(_Undo):
    answer: int
    before: int | None


Change = TypeVar("Change", bound=_Undo)


def make_app(state: PageState, secret: str, ticket: str = "") -> Starlette:
    """The application. ticket: /open/TICKET leads this user's browser to the page, once; empty if none is opened."""
    handlers = _Handlers(state, secret, ticket)

    def route(path: str, handler: Handler, method: str = "GET") -> Route:
        async def endpoint(request: Request) -> Response:
            _check_access(request, secret)
            return await handler(request)

        return Route("/{secret}" + path, _with_headers(endpoint), methods=[method])

    routes = [
        Route("/open/{ticket}", _with_headers(handlers.open)),
        route("", handlers.to_page),
        route("/", page_file(__package__, "page.html")),
        *(route(f"/{name}", page_file(__package__, name)) for name in FILES),
        route("/state", handlers.current),
        route("/pictures/{image}", handlers.picture),
        route("/answer", handlers.answer, "POST"),
        route("/undo", handlers.undo, "POST"),
    ]
    app = Starlette(routes=routes, exception_handlers={404: _unknown, HTTPException: refusal, Exception: refusal})
    app.router.redirect_slashes = False
    return app


def _with_headers(handler: Handler) -> Handler:
    async def endpoint(request: Request) -> Response:
        response = await handler(request)
        response.headers.update(HEADERS | ISOLATION)
        return response

    return endpoint


def _unknown(request: Request, _: Exception) -> Response:
    return refusal(request, HTTPException(404, WRONG_ADDRESS))


def _check_access(request: Request, secret: str) -> None:
    """Raise HTTPException unless the request has the secret, and comes from the page, the user or a link."""
    _check_host(request)
    if not _is_same(request.path_params["secret"], secret):
        raise HTTPException(403, WRONG_ADDRESS)
    is_foreign = request.headers.get("sec-fetch-site", "none") not in ("none", "same-origin")
    is_link = request.method == "GET" and request.headers.get("sec-fetch-dest") == "document"
    if is_foreign and not is_link:
        raise HTTPException(403, "pages of other sites may not use this server")


def _check_host(request: Request) -> None:
    check_local(request, "this server answers only as 127.0.0.1 or localhost: from another machine, use ssh -L")


def _is_same(given: str, secret: str) -> bool:
    return bool(secret) and hmac.compare_digest(given.encode(errors="replace"), secret.encode())


class _Handlers:
    def __init__(self, state: PageState, secret: str, ticket: str) -> None:
        self._state = state
        self._secret = secret
        self._ticket = ticket
        self._uploads = Uploads(LIMITS)
        self._decoders = asyncio.Semaphore(DECODED_AT_ONCE)

    async def open(self, request: Request) -> Response:
        _check_host(request)
        ports = request.scope["client"][1], request.scope["server"][1]
        if not (_is_same(request.path_params["ticket"], self._ticket) and is_own_connection(*ports)):
            raise HTTPException(403, WRONG_ADDRESS)
        self._ticket = ""
        return await self.to_page(request)

    async def to_page(self, _: Request) -> Response:
        return RedirectResponse(f"/{self._secret}/", 303)

    async def current(self, _: Request) -> Response:
        return await _state_after(self._state.current)

    async def answer(self, request: Request) -> Response:
        change = await self._change(request, _Answer)
        if not SKIP <= change.answer < len(self._state.session.classes):
            raise HTTPException(400, f"there is no class with the number {change.answer}")
        return await _state_after(lambda: self._state.answer(change.image, change.answer, change.before))

    async def undo(self, request: Request) -> Response:
        change = await self._change(request, _Undo)
        return await _state_after(lambda: self._state.undo(change.image))

    async def picture(self, request: Request) -> Response:
        number = request.path_params["image"]
        if not (number.isdecimal() and len(number) < 12):
            raise HTTPException(404)
        try:
            async with self._decoders:
                picture = await run_in_threadpool(self._state.picture, int(number))
        except DataError as e:
            raise HTTPException(422, one_line(e)) from None
        if picture is None:
            raise HTTPException(404)
        header = picture.header
        about = {"width": header.width, "height": header.height, "frames": header.frames, "crop": picture.crop}
        return Response(picture.content, 200, {"Quorate-Picture": json.dumps(about)}, picture.media_type)

    async def _change(self, request: Request, kind: type[Change]) -> Change:
        if request.headers.get("content-type") != "application/json":  # which no form of another page can send
            raise HTTPException(415, "send application/json")
        fields = f"send whole numbers for {', '.join(kind.model_fields)}"
        try:
            async with self._uploads.body(request) as body:
                return kind.model_validate_json(body)
        except ValidationError:
            raise HTTPException(400, fields) from None
        except HTTPException as e:
            if e.status_code != 413:
                raise
            raise HTTPException(413, f"the request has over {LIMITS.upload_bytes:,} bytes: {fields}") from None


async def _state_after(work: Callable[[], Document]) -> Response:
    try:
        return JSONResponse(await run_in_threadpool(work))
    except QuorateError as e:
        raise HTTPException(503, one_line(spelled(e))) from None
