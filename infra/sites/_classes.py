"""What a site announces before any run: its classes, and its terms for privacy. `check` and `submit` compare them."""

from collections.abc import Iterable
from contextlib import suppress
from typing import Any

import redis
import structlog
from pydantic import TypeAdapter, ValidationError

from quorate.infra.access.permissions import inbox
from quorate.infra.settings import Settings
from quorate.infra.state_store.redis_state import client, key
from quorate.infra.state_store.state import claim_name
from quorate.schemas.base import Label
from quorate.schemas.objective import OBJECTIVES, Objective
from quorate.schemas.site_terms import SiteTerms

CLASSES, TERMS = "@classes", "@terms"
"""The inboxes for them. No run has an @ in its name."""

LONGEST = 200_000
"""Characters of the longest announcement that is read."""

NAMES = TypeAdapter(tuple[Label, ...])

log = structlog.get_logger()


def announce(url: str, site: str, names: bytes, objective: Objective = "single_label") -> None:
    """Replace the announcement of a site, if Redis answers. names: a list in JSON."""
    try:
        with client(url, retries=1) as state:
            state.xadd(inbox(site, CLASSES), {"names": names, "objective": objective}, maxlen=1, approximate=False)
    except redis.RedisError as e:  # a run asks for the classes anyway
        log.warning("classes were not announced", error=type(e).__name__)


def announce_terms(url: str, site: str, terms: SiteTerms, key_holder: str = "") -> bool:
    """Replace the terms of a site. Returns whether Redis has taken them. key_holder: the key in its enrolment."""
    fields: dict[Any, Any] = {"terms": terms.model_dump_json(), "key_holder": key_holder}
    try:
        with client(url, retries=1) as state:
            state.xadd(inbox(site, TERMS), fields, maxlen=1, approximate=False)
    except redis.RedisError as e:
        log.warning("the terms for privacy were not announced", error=type(e).__name__)
        return False
    return True


def announced_terms(settings: Settings, sites: Iterable[str]) -> dict[str, SiteTerms]:
    """The terms of those sites that have announced some."""
    found = {}
    latest = _latest(settings, sites, TERMS)
    present = _key_of_key_holder(settings) if any(fields.get("key_holder") for fields in latest.values()) else ""
    for site, fields in latest.items():
        with suppress(ValidationError):
            terms = SiteTerms.model_validate_json(fields.get("terms", "")[:LONGEST])
            is_elsewhere = bool(present) and fields.get("key_holder", "") not in ("", present)
            found[site] = terms.model_copy(update={"is_enrolled_elsewhere": is_elsewhere})
    return found


def _key_of_key_holder(settings: Settings) -> str:
    """The claim of an invited key holder is its public key. Empty if there is none, or if it is offline."""
    if not settings.key_holder.startswith("site:"):
        return ""
    try:
        with client(settings.state_url, retries=0) as state:
            return str(state.get(key(claim_name(settings.key_holder.removeprefix("site:")), "lease")) or "")
    except redis.RedisError, UnicodeError:
        return ""


def announced(settings: Settings, sites: Iterable[str]) -> dict[str, tuple[str, ...]]:
    """The classes of those sites that have announced some; none if Redis does not answer."""
    return {site: names for site, fields in _latest(settings, sites).items() if (names := _names(fields))}


def announced_objective(settings: Settings, sites: Iterable[str]) -> Objective:
    """Several labels or captions if a site has announced them. The default is one class per image."""
    objectives = {fields.get("objective") for fields in _latest(settings, sites).values()}
    return next((objective for objective in OBJECTIVES[1:] if objective in objectives), "single_label")


def announced_objectives(settings: Settings, sites: Iterable[str]) -> dict[str, Objective]:
    """The objective of the data at each site that has told. One that announces nothing sends the default."""
    found: dict[str, Objective] = {}
    for site, fields in _latest(settings, sites).items():
        for objective in OBJECTIVES:
            if fields.get("objective") == objective and (_names(fields) or objective != "single_label"):
                found[site] = objective
    return found


def _latest(settings: Settings, sites: Iterable[str], name: str = CLASSES) -> dict[str, dict[str, str]]:
    if settings.state.startswith("file:"):
        return {}
    try:
        with client(settings.state_url, retries=0) as state:
            return {site: _read(state, site, name) for site in sites}
    except redis.RedisError:
        return {}


def _read(state: Any, site: str, name: str = CLASSES) -> dict[str, str]:
    try:
        entries = state.xrevrange(inbox(site, name), count=1)
    except UnicodeError, redis.ResponseError:
        return {}
    return dict(entries[0][1]) if entries else {}


def _names(fields: dict[str, str]) -> tuple[str, ...]:
    try:
        return NAMES.validate_json(fields.get("names", "")[:LONGEST])
    except ValidationError:
        return ()
