"""Posts JSON to a user's HTTP endpoint, with a time-out and retries.

An answer is streamed, to limit its size and time. `urllib3.Retry` would not ask again if such an answer breaks off.
"""

import time

import urllib3
from tenacity import RetryCallState, Retrying, retry_if_exception_type, stop_after_attempt, wait_exponential

from quorate.schemas.errors import ConfigError

TRANSIENT = (408, 429, 500, 502, 503, 504)
FIRST_PAUSE_S, LONGEST_PAUSE_S = 0.25, 30.0


class _Transient(Exception):
    """A failure that may pass. pause_s: how long the server asks us to wait."""

    def __init__(self, reason: str, pause_s: float = 0.0) -> None:
        super().__init__(reason)
        self.pause_s = pause_s


def check_url(url: str) -> None:
    """Raise ValueError unless this is an HTTP URL without secrets."""
    parts = urllib3.util.parse_url(url)
    if parts.scheme not in ("http", "https") or not parts.host:
        raise ValueError("the URL must begin with http:// or https:// and name a host")
    if parts.auth or parts.query:
        raise ValueError("the URL must have no password and no query, because every site and report gets it")


class Endpoint:
    """One URL. Redirects are not followed, because a site consents to this URL only."""

    def __init__(self, url: str, *, timeout_s: float, retries: int) -> None:
        self.url, self.timeout_s, self.retries = url, timeout_s, retries
        self._pool = urllib3.PoolManager(timeout=urllib3.Timeout(total=timeout_s), retries=False)

    def post(self, body: bytes, limit: int) -> bytes:
        """The answer, of at most `limit` bytes. Raises ConfigError."""
        attempts = self.retries + 1
        retrying = Retrying(
            retry=retry_if_exception_type(_Transient), wait=_pause_s, stop=stop_after_attempt(attempts), reraise=True
        )
        try:
            return retrying(self._attempt, body, limit)
        except _Transient as e:
            hint = "check the server, or raise timeout_s or retries"
            raise ConfigError(f"the black box {e} in attempt {attempts} of {attempts}", hint=hint) from None

    def _attempt(self, body: bytes, limit: int) -> bytes:
        until, headers = time.monotonic() + self.timeout_s, {"Content-Type": "application/json"}
        try:
            with self._pool.request(
                "POST", self.url, body=body, headers=headers, redirect=False, preload_content=False
            ) as answer:
                _check_status(answer)
                return _read(answer, limit, until)
        except urllib3.exceptions.SSLError:
            hint = "for your own certificate authority, set SSL_CERT_FILE"
            raise ConfigError("the TLS connection to the black box failed", hint=hint) from None
        except urllib3.exceptions.NewConnectionError:
            raise _Transient("could not be reached") from None
        except urllib3.exceptions.TimeoutError, TimeoutError:
            raise _Transient(f"did not answer within {self.timeout_s:g} s") from None
        except urllib3.exceptions.HTTPError:
            raise _Transient("broke off the connection") from None


def _pause_s(state: RetryCallState) -> float:
    """Twice as long as the pause before, or as long as the server asks."""
    failure = state.outcome and state.outcome.exception()
    asked_s = failure.pause_s if isinstance(failure, _Transient) else 0.0
    return min(LONGEST_PAUSE_S, wait_exponential(FIRST_PAUSE_S, min=asked_s)(state))


def _check_status(answer: urllib3.BaseHTTPResponse) -> None:
    if answer.status in TRANSIENT:
        pause = answer.headers.get("Retry-After", "")
        raise _Transient(f"answered HTTP {answer.status}", float(pause) if pause.isdecimal() else 0.0)
    if answer.status != 200:
        hint = "lower query_batch" if answer.status == 413 else "check the URL; redirects are not followed"
        raise ConfigError(f"the black box answered HTTP {answer.status}", hint=hint)


def _read(answer: urllib3.BaseHTTPResponse, limit: int, until: float) -> bytes:
    data = bytearray()
    while block := answer.read1(65_536):
        data += block
        if len(data) > limit:
            raise ConfigError(f"the black box answered with more than {limit} bytes", hint="send only the scores")
        if time.monotonic() > until:
            raise TimeoutError
    return bytes(data)
