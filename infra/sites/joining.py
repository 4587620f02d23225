"""A site's side of an invitation: it tests the connection, and replaces the invitation's key and password by its own.

The site makes both, and sends only the public key and a hash, signed with the invitation's key. So an invitation works
once, and the coordinator never has the site's private key.
"""

import contextlib
import secrets
import time
from pathlib import Path

import redis
import urllib3
from redis.exceptions import NoPermissionError

from quorate.infra.access.keyring import Key
from quorate.infra.access.signatures import WorkerKey, new_private_key, public_key
from quorate.infra.access.worker_stores import Inbox, SiteState
from quorate.infra.disk.file_status import exists
from quorate.infra.network import proxy, tls
from quorate.infra.object_store import presigned
from quorate.infra.settings import Settings
from quorate.infra.sites.gateway import HEALTH
from quorate.infra.sites.invitation import Invitation, read_invitation
from quorate.infra.state_store.redis_state import client, key, refusal, store_errors
from quorate.infra.state_store.state import claim_name, hung_sites, site_beat
from quorate.schemas.advice import Command, advise
from quorate.schemas.base import Frozen, Sha256, digest
from quorate.schemas.errors import ConfigError, StoreUnavailable

CREDENTIALS = Path(".quorate/credentials.yaml")
JOIN = "@join"
"""The inbox for new keys. No run has an @ in its name."""
PATIENCE_S = 60.0
_WAIT = "a site that has joined connects again by itself"


class KeyRefused(ConfigError):
    """The coordinator does not know the password of an invitation, or of a site."""


class NewKey(Frozen):
    """What a site sends to accept an invitation."""

    answer_key: Key
    password_sha256: Sha256


def stored_credentials(path: Path = CREDENTIALS) -> Invitation | None:
    """The credentials of the site that has joined in this folder, or None. Raises ConfigError."""
    return read_invitation(path) if exists(path) else None


def check_connection(credentials: Invitation) -> None:
    """Reach Redis and the S3 as a worker would. Raises StoreUnavailable, and ConfigError if waiting cannot help."""
    tls.trust(credentials.ca, pinned=True)
    if not _is_accepted(credentials):
        why = f"it was used elsewhere or withdrawn, or {credentials.site} was removed"
        hint = advise(
            "tell the coordinator, who runs `{}` and retires any stolen key", Command("site invite", credentials.site)
        )
        raise KeyRefused(f"{credentials.address} refuses this key: {why}", hint=hint)
    try:
        status = presigned.pool(retries=0).request("GET", credentials.s3 + HEALTH).status
    except urllib3.exceptions.HTTPError:
        status = 0
    if status != 200:
        raise StoreUnavailable(f"the storage behind {credentials.address} does not answer", hint="tell the coordinator")


def own_credentials(invitation: Invitation, path: Path = CREDENTIALS) -> Invitation | None:
    """The credentials for which this invitation was exchanged here; None if it was not. Raises as check_connection."""
    if _stored_for(invitation, path) is None and (draft := _stored_for(invitation, _draft(path))):
        tls.trust(invitation.ca, pinned=True)
        if _is_accepted(draft):  # the last attempt was interrupted just after the exchange
            _draft(path).replace(path)
    return _stored_for(invitation, path)


def accept(invitation: Invitation, path: Path = CREDENTIALS) -> Invitation:
    """Exchange an invitation for new credentials, and store them. Raises StoreError, SettingsError, OSError."""
    own = _stored_for(invitation, _draft(path)) or _with_new_secrets(invitation)
    own.save(_draft(path), advise("The secret credentials of {}. `{}` uses them.", own.site, Command("join")))
    new = NewKey(answer_key=public_key(own.worker_key.answer_key), password_sha256=digest(own.password.encode()))
    with contextlib.suppress(StoreUnavailable):  # the coordinator closes the connection when it has taken the key
        Inbox(_url(invitation), lambda: invitation.worker_key).append(JOIN, "manifest", new.model_dump_json())
    until = time.monotonic() + PATIENCE_S
    while time.monotonic() < until:
        with contextlib.suppress(StoreUnavailable):
            if _is_accepted(own):
                _draft(path).replace(path)
                return own
        time.sleep(0.25)
    hint = advise("ask whether `{}` runs there, and try again", Command("relay"))
    raise StoreUnavailable(f"the coordinator has not taken the site's key in {PATIENCE_S:g} s", hint=hint)


def is_online(credentials: Invitation) -> bool:
    """Whether the coordinator sees a worker of this site. Raises StoreError."""
    with store_errors("lease"), client(_url(credentials), retries=0) as connection:
        return connection.get(key(claim_name(credentials.site), "lease")) is not None


def is_hung(credentials: Invitation) -> bool:
    """Whether a worker of this site says that a task hangs. Raises StoreError."""
    return bool(hung_sites(SiteState(_url(credentials), credentials.site), [credentials.site]))


def _is_accepted(credentials: Invitation) -> bool:
    try:
        with client(_url(credentials), retries=0) as connection:
            connection.ping()
            with contextlib.suppress(NoPermissionError):  # a server that refuses only writes would answer a ping
                connection.set(key(JOIN, "beat", site_beat(credentials.site, "probe")), "1", px=1)
    except redis.AuthenticationError:
        return False
    except redis.RedisError as e:
        if cause := refusal(e):
            message = f"the coordinator at {credentials.address} cannot work now: {cause}"
            raise StoreUnavailable(message, hint=f"tell the coordinator; {_WAIT}") from None
        if tls._is_out_of_date(e):
            advice = "If that clock is right, the coordinator must renew it. This site needs no new invitation"
            raise StoreUnavailable(f"{credentials.address}: {tls.certificate_error(e)}. {advice}", hint=_WAIT) from None
        if why := tls.certificate_error(e):
            hint = "ask for a new invitation; a proxy that inspects TLS must exempt this address"
            raise ConfigError(f"{credentials.address}: {why}", hint=hint) from None
        why = proxy.proxy_error(e) or str(e).rpartition(". ")[2].rstrip(".")[:200]
        hint = "is the coordinator up, and does the firewall allow this port? QUORATE_PROXY names an HTTP proxy"
        raise StoreUnavailable(f"cannot reach the coordinator at {credentials.address}: {why}", hint=hint) from None
    return True


def _url(credentials: Invitation) -> str:
    given = {"bus": credentials.bus, "state": credentials.state, "redis_password": credentials.password}
    return Settings.model_validate(given).state_url


def _with_new_secrets(invitation: Invitation) -> Invitation:
    own = WorkerKey(invitation.site, new_private_key(), invitation.worker_key.task_key)
    return invitation.model_copy(update={"key": own.text(), "password": secrets.token_hex(24)})


def _stored_for(invitation: Invitation, path: Path) -> Invitation | None:
    stored = stored_credentials(path)
    return stored if stored and stored.worker_key.task_key == invitation.worker_key.task_key else None


def _draft(path: Path) -> Path:
    return path.with_suffix(".new")
