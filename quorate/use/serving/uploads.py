"""Receives the body of a request into memory, within limits on size, time and the number of requests."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass

from python_multipart import MultipartParser
from python_multipart.exceptions import FormParserError
from python_multipart.multipart import parse_options_header
from starlette.datastructures import Headers
from starlette.exceptions import HTTPException
from starlette.requests import ClientDisconnect, Request
from starlette.responses import JSONResponse
from starlette.types import Receive, Scope, Send

ONE_FILE = "a form must have exactly one field, the image"

DISCARD_S = 5.0
"""How long the rest of a refused body may take."""


@dataclass(frozen=True)
class Limits:
    """requests: with an upload, in progress at once. upload_s: for a whole body. pause_s: between two of its parts."""

    upload_bytes: int
    requests: int
    upload_s: float
    pause_s: float = 5.0


class Uploads:
    """Admits a limited number of requests. Others are refused before their bodies are read, so memory is bounded."""

    def __init__(self, limits: Limits) -> None:
        self.limits, self.in_progress = limits, 0

    @asynccontextmanager
    async def body(self, request: Request) -> AsyncIterator[bytes]:
        """The whole body. The request counts as in progress until the end of the block. Raises HTTPException."""
        self._check_size(int(request.headers.get("content-length", 0)))
        if request.headers.get("content-encoding", "identity").lower() != "identity":
            raise HTTPException(415, "the body is compressed: send it without Content-Encoding")
        if self.in_progress >= self.limits.requests:
            raise HTTPException(503, "the server is busy: try again in a moment", {"Retry-After": "1"})
        self.in_progress += 1
        try:
            yield await self._receive(request)
        finally:
            self.in_progress -= 1

    async def _receive(self, request: Request) -> bytes:
        body, now, limits = bytearray(), asyncio.get_running_loop().time, self.limits
        end = now() + limits.upload_s
        try:
            async with asyncio.timeout_at(min(end, now() + limits.pause_s)) as timeout:
                async for part in request.stream():
                    self._check_size(len(body) + len(part))
                    body += part
                    timeout.reschedule(min(end, now() + limits.pause_s))
            if not body:
                raise HTTPException(400, "the request has no body: send the image in it")
            return bytes(body)
        except TimeoutError:
            why = f"took more than {limits.upload_s:g} s" if now() >= end else f"stalled for {limits.pause_s:g} s"
            raise HTTPException(408, f"the upload {why}, after {len(body):,} bytes", {"Connection": "close"}) from None
        except ClientDisconnect:
            raise HTTPException(400, f"the upload broke off after {len(body):,} bytes") from None
        finally:
            body.clear()  # the traceback of an error would keep it

    def _check_size(self, size: int) -> None:
        if size > self.limits.upload_bytes:
            most = f"{self.limits.upload_bytes / 1e6:g} MB"
            raise HTTPException(413, f"the upload is larger than {most}: send a smaller file, or raise --max-mb")


class Refusal(JSONResponse):
    """An error, which may be sent while the client is still sending its body.

    uvicorn discards the rest, unless the client asked it to close the connection, as urllib and nginx do. Closing at
    once would reset the connection before such a client has read the cause, so this response discards the rest itself.
    """

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Send the answer."""
        await send({"type": "http.response.start", "status": self.status_code, "headers": self.raw_headers})
        await send({"type": "http.response.body", "body": self.body, "more_body": True})
        if Headers(scope=scope).get("connection", "").lower() == "close":
            with suppress(TimeoutError):
                async with asyncio.timeout(DISCARD_S):
                    while (await receive()).get("more_body"):
                        pass
        await send({"type": "http.response.body"})


def image_in(body: bytes, content_type: str) -> bytes:
    """The only field of a multipart form, or else the body itself. Raises ValueError with the reason.

    Starlette's own parser of forms would write large files to the disk.
    """
    kind, options = parse_options_header(content_type)
    if kind.lower() != b"multipart/form-data":
        return body
    if not options.get(b"boundary"):
        raise ValueError("the Content-Type of the form names no boundary")
    fields, ends = list[bytearray](), list[bool]()

    def begin() -> None:
        if fields:
            raise ValueError(ONE_FILE)
        fields.append(bytearray())

    def add(data: bytes, start: int, end: int) -> None:
        fields[0] += memoryview(data)[start:end]

    try:
        parser = MultipartParser(
            options[b"boundary"], {"on_part_begin": begin, "on_part_data": add, "on_end": lambda: ends.append(True)}
        )
        parser.write(body)
    except FormParserError:
        raise ValueError("the body is not the multipart form that its Content-Type announces") from None
    if not (ends and fields):
        raise ValueError(ONE_FILE if ends else "the form is truncated, or lacks the boundary of its Content-Type")
    return bytes(fields.pop())
