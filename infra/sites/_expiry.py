"""When the gateway's certificate ends, and what to tell the coordinator about that."""

from datetime import UTC, datetime, timedelta
from pathlib import Path

from cryptography import x509

from quorate.infra.disk.files import read_whole

WARN_AHEAD = timedelta(days=30)
RENEW = "renew it and restart the coordinator; under the same CA, sites need no new invitation"
_MAX_BYTES = 4 * 2**20


def end_of(pem: bytes) -> datetime:
    """When the first certificate of a chain ends. Raises ValueError."""
    return min(link.not_valid_after_utc for link in x509.load_pem_x509_certificates(pem))


def served_until(keys: Path) -> datetime | None:
    """When the certificate of the gateway with this folder of keys ends; None if there is none that can be read."""
    try:
        return end_of(read_whole(keys / "gateway/server.pem", _MAX_BYTES))
    except OSError, ValueError:
        return None


def validity(end: datetime) -> str:
    """For example `ends on 2027-01-15 09:30 UTC, in 19 days`."""
    left, moment = end - datetime.now(UTC), f"{end:%Y-%m-%d %H:%M} UTC"
    if left <= timedelta():
        return f"expired on {moment}"
    if left > WARN_AHEAD:
        return f"ends on {moment}"
    return f"ends on {moment}, in " + {0: "less than a day", 1: "1 day"}.get(left.days, f"{left.days} days")


def expiry_warning(keys: Path) -> str:
    """A warning if the certificate ends soon or has ended; otherwise empty."""
    end = served_until(keys)
    if end is None or end - datetime.now(UTC) > WARN_AHEAD:
        return ""
    return f"warning: the certificate {validity(end)} ({RENEW})"
