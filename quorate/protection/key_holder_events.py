"""Shows the key holder in Celery Flower: as a worker, and each check and each sum as a task."""

import secrets
import time
from collections.abc import Callable
from http import HTTPStatus

from pydantic import ValidationError

from quorate.protection.key_holder import KeyHolder
from quorate.protection.key_holder_client import GREETING
from quorate.protection.key_holder_server import answer
from quorate.schemas.privacy import MaskRequest


class KeyHolderEvents:
    """Answers for a key holder, and sends events about it. They tell nothing that the caller does not know.

    send: takes the type and the fields of a `SiteEvent`.
    """

    def __init__(self, send: Callable[..., None]) -> None:
        self._send = send
        self._active: set[str] = set()
        self._processed = 0

    def beat(self) -> None:
        """Say that the key holder is online."""
        self._send("worker-heartbeat", active=len(self._active), processed=self._processed)

    def answer(self, holder: KeyHolder, path: str, body: bytes) -> tuple[HTTPStatus, bytes]:
        """As `key_holder_server.answer`. A greeting or a request for the public key is no work, and is not shown."""
        if path == "public-key" or body == GREETING:
            return answer(holder, path, body)
        run, label = _described(path, body)
        uuid, started = f"{run}:{secrets.token_hex(4)}", time.monotonic()
        self._send("task-received", uuid=uuid, args=label)
        self._send("task-started", uuid=uuid)
        self._active.add(uuid)
        self._processed += 1
        status, data = HTTPStatus.INTERNAL_SERVER_ERROR, b""
        try:
            status, data = answer(holder, path, body)
        finally:
            self._active.discard(uuid)
            if status == HTTPStatus.OK:
                self._send("task-succeeded", uuid=uuid, runtime=time.monotonic() - started)
            else:
                cause = f"refused: {data.decode()}" if data else f"{status.phrase}: see the key holder's log"
                self._send("task-failed", uuid=uuid, cause=cause)
        return status, data


def _described(path: str, body: bytes) -> tuple[str, str]:
    """The run of a request, and its label."""
    try:
        request = MaskRequest.model_validate_json(body)
    except ValidationError:
        return "unknown", "unreadable request"
    seeds = request.seeds
    masks = f"mask of {seeds[0].client}" if len(seeds) == 1 else f"{len(seeds)} masks"
    return request.terms.run, f"{'check' if path == 'check' else 'sum'} {masks}"
