"""Decides who may use the server: anybody with the token, or without a token only programs on this machine."""

import hmac
import ipaddress
import re

from starlette.exceptions import HTTPException
from starlette.requests import Request

from quorate.schemas.errors import ConfigError, SettingsError

VARIABLE = "QUORATE_SERVE_TOKEN"
SHORTEST_TOKEN = 16
NEW_TOKEN = "`openssl rand -hex 24` makes one"


def is_loopback(host: str) -> bool:
    """Whether this is `localhost` or a loopback address. It looks up no name."""
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host.lower() == "localhost"


def check_exposure(host: str, token: str) -> None:
    """Raise ConfigError for a weak token, or if the server would be open to other machines without one."""
    if token and not re.fullmatch(rf"[!-~]{{{SHORTEST_TOKEN},}}", token):
        message = f"{VARIABLE} needs at least {SHORTEST_TOKEN} characters, all ASCII and none a space"
        raise SettingsError(message, hint=NEW_TOKEN)
    if not token and not is_loopback(host):
        message = f"--host {host} would let other machines use the model without a token"
        raise ConfigError(message, hint=f"set {VARIABLE}; {NEW_TOKEN}")


def check_access(request: Request, token: str, *, is_public: bool) -> None:
    """Raise HTTPException if the request may not pass. is_public: its route needs no token."""
    if not token:
        check_local(request, f"without a token, the server answers only as localhost or 127.0.0.1: set {VARIABLE}")
    elif not is_public and not _has_token(request, token):
        message = "the token is missing or wrong: send the header `Authorization: Bearer TOKEN`"
        raise HTTPException(401, message, {"WWW-Authenticate": "Bearer"})


def _has_token(request: Request, token: str) -> bool:
    scheme, _, given = request.headers.get("authorization", "").partition(" ")
    return scheme.lower() == "bearer" and hmac.compare_digest(given.strip().encode(), token.encode())


def check_local(request: Request, other_host: str) -> None:
    """Refuse foreign web pages, which reach loopback through a browser on this machine.

    A page that points its own name at 127.0.0.1 (DNS rebinding) sends that name as Host. Any other sends its Origin.
    The port may be any, as with a tunnel. other_host: the message for a request under another name.
    """
    host = request.headers.get("host", "")
    if not is_loopback(re.sub(r":\d+$", "", host).strip("[]")):
        raise HTTPException(403, other_host)
    if request.headers.get("origin", f"http://{host}") != f"http://{host}":
        raise HTTPException(403, "pages of other sites may not use this server")
