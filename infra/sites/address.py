"""The address at which sites reach the gateway. The gateway notes it in the folder of keys, for invitations."""

import contextlib
import ipaddress
import re
from pathlib import Path
from typing import NamedTuple
from urllib.parse import urlsplit

from pydantic import ValidationError

from quorate.infra.disk.files import read_whole, write_whole
from quorate.infra.network.redis_urls import database
from quorate.schemas.base import Frozen
from quorate.schemas.errors import ConfigError

FILE = "public.json"
HTTPS_PORT = 443
_LABEL = r"[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?"


class HostPort(NamedTuple):
    """A host name or an IP address, and a port."""

    host: str
    port: int

    @classmethod
    def parse(cls, text: str, default_port: int = HTTPS_PORT) -> "HostPort":
        """Read `HOST` or `HOST:PORT`, with an IPv6 address in brackets. Raises ValueError."""
        with contextlib.suppress(ValueError):
            parts = urlsplit(f"//{text}")
            host = parts.hostname or ""
            is_host = re.fullmatch(rf"({_LABEL}\.)*{_LABEL}", host) or not ipaddress.IPv6Address(host).scope_id
            if is_host and parts.netloc == text and "@" not in text and parts.port != 0:
                return cls(host, parts.port or default_port)
        raise ValueError("an address looks like HOST or HOST:PORT, without https://")

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


class PublicAddress(Frozen):
    """address: `HOST:PORT`. ca: the certificate that sites trust, as PEM; empty: those of their system."""

    address: str
    ca: str = ""

    @property
    def s3_url(self) -> str:
        """The S3 as sites see it."""
        return f"https://{self.address}"

    def redis_url(self, url: str) -> str:
        """The database of a Redis URL as sites see it."""
        return f"rediss://{self.address}/{database(url)}"

    def save(self, keys: Path) -> None:
        """Note it in a folder of keys."""
        write_whole(keys / FILE, self.model_dump_json(indent=2).encode())


def public_address(keys: Path) -> PublicAddress | None:
    """The address in a folder of keys; None if no gateway has started with it. Raises ConfigError."""
    try:
        return PublicAddress.model_validate_json(read_whole(keys / FILE, 2**20))
    except FileNotFoundError:
        return None
    except ValidationError:
        raise ConfigError(f"{keys / FILE} is damaged", hint="restart the gateway, which writes it again") from None
