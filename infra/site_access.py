"""The addresses and secrets of `quorate up` with keys, whose servers listen on loopback only.

Sites come through the gateway. Or they forward two ports through SSH, and use the same addresses as this machine.
"""

import json
import os
import secrets
import shlex
from collections.abc import Mapping
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path

from quorate.infra.disk.file_status import exists
from quorate.infra.disk.files import write_whole
from quorate.infra.local.free_ports import free_ports, is_free
from quorate.infra.settings import PREFIX, Settings, read
from quorate.schemas.base import canonical
from quorate.schemas.errors import ConfigError

UP_FOLDER = Path(".quorate/up")
FILE = "access.json"


@dataclass(frozen=True)
class SiteAccess:
    """The ports and secrets of the stack, which stay the same when it starts again. password: of Valkey.

    public, listen, certificate, key: the options of the gateway. key_holder: the address of an outside one.
    """

    redis_port: int
    s3_port: int
    password: str = field(repr=False)
    key_holder_port: int = 0
    s3_secret: str = field(default_factory=lambda: secrets.token_hex(24), repr=False)
    flower_password: str = field(default_factory=lambda: secrets.token_urlsafe(12), repr=False)
    public: str = ""
    listen: str = ""
    certificate: str = ""
    key: str = ""
    key_holder: str = ""
    s3_access_key: str = field(default_factory=lambda: secrets.token_hex(10), repr=False)

    def save(self, folder: Path) -> None:
        """Write `<folder>/access.json`."""
        write_whole(folder / FILE, canonical(asdict(self)))

    @property
    def redis_url(self) -> str:
        """Valkey's address, here and at the other end of a tunnel."""
        return f"redis://127.0.0.1:{self.redis_port}/0"

    def tunnel(self) -> str:
        """The command that connects a site's machine. HOST is the machine of the stack."""
        forwards = " ".join(f"-L {port}:127.0.0.1:{port}" for port in (self.redis_port, self.s3_port))
        return f"ssh -N {forwards} HOST"


def site_access(folder: Path) -> SiteAccess:
    """What `<folder>/access.json` holds, or a new one. Raises ConfigError if another program uses a port of it."""
    path = folder / FILE
    if exists(path):
        access = SiteAccess(**json.loads(path.read_text(encoding="utf-8")))
    else:
        redis_port, s3_port = free_ports(2)
        access = SiteAccess(redis_port, s3_port, secrets.token_hex(24))
    for port in (access.redis_port, access.s3_port):
        if not is_free(port):
            hint = f"stop it, or delete {path} for new ports, and then remove and add each site"
            raise ConfigError(f"another program uses port {port}, to which the sites connect", hint=hint)
    if not access.key_holder_port or not is_free(access.key_holder_port):  # no site connects to it
        access = replace(access, key_holder_port=min(set(free_ports(3)) - {access.redis_port, access.s3_port}))
    access.save(folder)  # a stored file may lack some fields
    return access


def is_public(folder: Path) -> bool:
    """Whether the stack of this folder has been started with a public address."""
    return exists(folder / FILE) and bool(json.loads((folder / FILE).read_text(encoding="utf-8")).get("public"))


def coordinator_settings() -> dict[str, str]:
    """The variables of a public coordinator that runs in the current folder; none if servers are set already."""
    is_set = any(os.environ.get(f"QUORATE_{name}{end}") for name in ("BUS", "STATE", "BLOBS") for end in ("", "_FILE"))
    if not is_set and os.access(UP_FOLDER / "env", os.R_OK) and is_public(UP_FOLDER):
        return read_environment(UP_FOLDER / "env")
    return {}


def load_coordinator_settings() -> None:
    """Put the `coordinator_settings` into the environment."""
    os.environ.update(coordinator_settings())


def read_environment(path: Path) -> dict[str, str]:
    """The variables in a file that `write_environment` has written. Raises OSError."""
    words = shlex.split(path.read_text(encoding="utf-8"))
    return {name: value for name, _, value in (word.partition("=") for word in words if word != "export")}


def write_environment(path: Path, env: Mapping[str, str]) -> None:
    """Write a file for the shell that exports these variables. Only its owner can read it."""
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    write_whole(path, "".join(f"export {name}={shlex.quote(value)}\n" for name, value in env.items()).encode())


def keyed_settings() -> Settings | None:
    """The settings if they name keys; otherwise those of a `quorate up` with keys in this folder; otherwise None."""
    settings = read()
    if not settings.keys and exists(UP_FOLDER / "env"):
        env = read_environment(UP_FOLDER / "env")
        settings = Settings(**{name.removeprefix(PREFIX).lower(): value for name, value in env.items()})
    return settings if settings.keys else None
