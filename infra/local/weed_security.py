"""Closes the inner ports of a SeaweedFS to other users of the machine.

Its master, volume server and filer each have a port for HTTP and one for gRPC, and its S3 has one for gRPC. None of
them asks for the keys of the S3. Here they all get mutual TLS, with one certificate that only this user can read. That
also covers the gRPC sockets in /tmp. SeaweedFS's tokens (JWT) would leave gRPC open, and macOS has no network
namespaces.
"""

from pathlib import Path

from quorate.infra.disk.files import write_whole
from quorate.infra.sites.certificates import shared_certificate

CERTIFICATE = "s3.pem"
_SECTIONS = (
    *("grpc", "grpc.master", "grpc.volume", "grpc.filer", "grpc.s3", "grpc.client"),
    *("https.master", "https.volume", "https.filer", "https.client"),
)
_VALUES = f'enabled = true\nca = "{CERTIFICATE}"\ncert = "{CERTIFICATE}"\nkey = "{CERTIFICATE}"\n'
"""Each section reads those of these keys that it knows."""


def require_certificate(folder: Path) -> None:
    """Write a new certificate, and the settings with which a `weed` that runs in this folder shows and demands it."""
    write_whole(folder / CERTIFICATE, shared_certificate("127.0.0.1"))
    write_whole(folder / "security.toml", "\n".join(f"[{section}]\n{_VALUES}" for section in _SECTIONS).encode())
