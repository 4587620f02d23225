"""The key holder over HTTP: `GET /public-key`, `POST /check` and `POST /sum`. A refusal has status 422."""

from collections.abc import Callable
from functools import partial
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import structlog
from pydantic import ValidationError

from quorate.infra.disk.files import os_errors
from quorate.protection.key_holder import KeyHolder
from quorate.schemas.errors import MaskRefused, ProtocolMismatch, SettingsError, StoreError
from quorate.schemas.privacy import MaskRequest
from quorate.schemas.protocol import Speaker, require_same

MAX_REQUEST_BYTES = 4 * 1024 * 1024

Answerer = Callable[[KeyHolder, str, bytes], tuple[HTTPStatus, bytes]]
"""A function like `answer`."""

log = structlog.get_logger()


def answer(holder: KeyHolder, path: str, body: bytes) -> tuple[HTTPStatus, bytes]:
    """The status and the body of the answer to a request."""
    try:
        return HTTPStatus.OK, _execute(holder, path, body)
    except ValidationError:
        return HTTPStatus.BAD_REQUEST, b""
    except (MaskRefused, ProtocolMismatch) as e:
        log.warning("request refused", reason=str(e))
        return HTTPStatus.UNPROCESSABLE_ENTITY, str(e).encode()
    except StoreError as e:
        log.error("request failed", error=e.message)
        return HTTPStatus.SERVICE_UNAVAILABLE, b""


def _execute(holder: KeyHolder, path: str, body: bytes) -> bytes:
    if path == "public-key":
        return holder.public_key().encode()
    require_same("the key holder", "the coordinator", Speaker.model_validate_json(body).wire)
    request = MaskRequest.model_validate_json(body)
    if path == "check":
        holder.check(request)
        return b""
    total = holder.sum_masks(request)
    log.info("masks summed", run=request.terms.run, clients=[sealed.client for sealed in request.seeds])
    return total


class KeyHolderServer(ThreadingHTTPServer):
    """Serves one key holder. Port 0 takes a free one. Raises SettingsError."""

    def __init__(self, holder: KeyHolder, host: str, port: int, answer: Answerer = answer) -> None:
        self.holder, self.answer = holder, partial(answer, holder)
        with os_errors(SettingsError, f"cannot listen on {host}:{port}", hint="choose another --host or --port"):
            super().__init__((host, port), _Handler)
        self.url = f"http://{host}:{self.server_port}"


class _Handler(BaseHTTPRequestHandler):
    server: KeyHolderServer
    timeout = 600

    def do_GET(self) -> None:
        if self.path != "/public-key":
            return self._answer(HTTPStatus.NOT_FOUND)
        return self._answer(*self.server.answer("public-key", b""))

    def do_POST(self) -> None:
        length = self.headers.get("Content-Length", "")
        if self.path not in ("/check", "/sum"):
            return self._answer(HTTPStatus.NOT_FOUND)
        if not length.isdecimal() or int(length[:20]) > MAX_REQUEST_BYTES:
            return self._answer(HTTPStatus.REQUEST_ENTITY_TOO_LARGE)
        return self._answer(*self.server.answer(self.path[1:], self.rfile.read(int(length[:20]))))

    def _answer(self, status: HTTPStatus, body: bytes = b"") -> None:
        self.send_response(status)
        self.send_header("Content-Type", "application/octet-stream")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, format: str, *args: object) -> None:
        """Log no line per request."""
