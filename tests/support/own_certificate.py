"""A certificate as a coordinator gets it from its organisation's CA, with any end."""

from datetime import timedelta
from pathlib import Path
from unittest.mock import patch

from quorate.infra.sites import certificates


def issue(folder: Path, host: str, days: float) -> Path:
    """Write chain.pem and key.pem, and return the first. It ends in so many days, or has ended if they are negative.

    The CA is that of the folder, so a second call is a renewal.
    """
    folder.mkdir(parents=True, exist_ok=True)
    certificates.private_certificate(folder / "ca", host)  # makes a CA that lasts
    with patch.object(certificates, "VALID", timedelta(days=days)):
        pem, ca = certificates.private_certificate(folder / "ca", host)
    leaf, marker, key = pem.partition(b"-----BEGIN PRIVATE")
    (folder / "chain.pem").write_bytes(leaf + ca.encode())
    (folder / "key.pem").write_bytes(marker + key)
    return folder / "chain.pem"
