"""The names of a site's classes, which it announces when its worker starts. `check` and `submit` compare them."""

from collections.abc import Iterable
from typing import Any
from urllib.parse import urlsplit

import redis
import structlog
from pydantic import TypeAdapter, ValidationError

from quorate.infra.access.permissions import inbox
from quorate.infra.redis_state import client
from quorate.infra.settings import REDIS, Settings
from quorate.schemas.base import Label

CLASSES = "@classes"
"""The inbox for them. No run has an @ in its name."""

LONGEST = 200_000
"""Characters of the longest announcement that is read."""

NAMES = TypeAdapter(tuple[Label, ...])

log = structlog.get_logger()


def announce(url: str, site: str, names: bytes) -> None:
    """Replace the announcement of a site, if Redis answers. names: a list in JSON."""
    try:
        with client(url, retries=1) as state:
            state.xadd(inbox(site, CLASSES), {"names": names}, maxlen=1, approximate=False)
    except redis.RedisError as e:  # a run asks for the classes anyway
        log.warning("classes were not announced", error=type(e).__name__)


def announced(settings: Settings, sites: Iterable[str]) -> dict[str, tuple[str, ...]]:
    """The classes of those sites that have announced some; none if Redis does not answer."""
    if urlsplit(settings.state).scheme not in REDIS:
        return {}
    try:
        with client(settings.state_url, retries=0) as state:
            return {site: names for site in sites if (names := _read(state, site))}
    except redis.RedisError:
        return {}


def _read(state: Any, site: str) -> tuple[str, ...]:
    try:
        entries = state.xrevrange(inbox(site, CLASSES), count=1)
        return NAMES.validate_json(entries[0][1].get("names", "")[:LONGEST]) if entries else ()
    except (ValidationError, UnicodeError, redis.ResponseError):
        return ()
