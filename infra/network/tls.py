"""The CA that this process trusts for Redis and S3, and the certificate errors in the errors of any client library.

A retry cannot solve such an error, unless the certificate is only out of date.
"""

import ssl
from datetime import UTC, datetime
from functools import lru_cache

_TIMES = (9, 10)
"""OpenSSL's codes for certificates that are not valid yet, and that have expired."""
HINT = "SSL_CERT_FILE may name the file of its CA"
_RENEW = "if the clock is right, the server's operator must renew the certificate"

_ca: str | None = None
_is_pinned = False


def trust(ca: str, *, pinned: bool = False) -> None:
    """Trust this CA (PEM) on all further connections to Redis and S3, and on no others. Empty: only the system's.

    pinned: trust it in place of the system's CAs, and not beside them.
    """
    global _ca, _is_pinned
    _ca, _is_pinned = ca or None, pinned


def trusted() -> str | None:
    """The CA that `trust` has set."""
    return _ca


def is_pinned() -> bool:
    """Whether that CA replaces those of the system."""
    return _is_pinned and _ca is not None


def trusting_context() -> ssl.SSLContext:
    """A client's context that trusts what `trust` has set."""
    made = ssl.create_default_context(cadata=_ca)
    if _ca and not _is_pinned:
        made.load_default_certs()
    return made


@lru_cache(maxsize=1)  # a worker reads its settings for every task
def ca_certificate(text: str) -> str:
    """The text, if it is empty or a certificate in PEM format. Raises ValueError."""
    try:
        if text:
            ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(cadata=text)
    except ssl.SSLError, TypeError:
        raise ValueError("must be a certificate in PEM format; QUORATE_CA_FILE names a file with one") from None
    return text


def certificate_error(error: BaseException | None) -> str:
    """Why a certificate was refused, if that caused the error; otherwise empty."""
    if (refusal := _refusal(error)) is None:
        return ""
    clock = f" (by this machine's clock, {datetime.now(UTC):%Y-%m-%d %H:%M} UTC)" if _is_out_of_date(error) else ""
    return f"the server's certificate is not trusted: {refusal.verify_message}{clock}"


def _is_out_of_date(error: BaseException | None) -> bool:
    """Whether the cause is a certificate that has expired or is not valid yet. A renewal or a set clock ends that."""
    refusal = _refusal(error)
    return refusal is not None and refusal.verify_code in _TIMES


def _refusal(error: BaseException | None) -> ssl.SSLCertVerificationError | None:
    while error is not None and not isinstance(error, ssl.SSLCertVerificationError):
        inner = next((a for a in error.args if isinstance(a, BaseException)), None)  # as urllib3 nests them
        error = inner or error.__cause__ or error.__context__
    return error
