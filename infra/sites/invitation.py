"""An invitation: the one file with which a site joins. A site keeps its own credentials in the same form."""

import operator
from pathlib import Path
from typing import Annotated, Literal

import yaml
from pydantic import AfterValidator, Field, ValidationError

from quorate.infra.access.keyring import Role
from quorate.infra.access.signatures import WorkerKey
from quorate.infra.disk.file_status import is_file
from quorate.infra.disk.files import write_whole
from quorate.infra.formats.yaml_files import read_mapping
from quorate.infra.network.redis_urls import redis_url
from quorate.infra.network.tls import ca_certificate
from quorate.infra.settings import Endpoint
from quorate.schemas.advice import Command, advise
from quorate.schemas.base import Frozen, Label, Name
from quorate.schemas.errors import ConfigError

RedisUrl = Annotated[str, AfterValidator(redis_url)]


class Invitation(Frozen):
    """bus, state, s3: the coordinator's servers. password: of the site's Redis user. key: as QUORATE_WORKER_KEY.

    ca: the certificate of the coordinator's CA; empty if the system knows it. classes: those to label with.
    """

    invitation: Literal[1]
    site: Name
    role: Role
    bus: RedisUrl
    state: RedisUrl
    s3: Endpoint
    ca: Annotated[str, AfterValidator(ca_certificate)]
    password: str = Field(repr=False)
    key: str = Field(repr=False, pattern=r"^[\w.-]{1,64}:[0-9a-f]{64}:[0-9a-f]{64}$")
    classes: tuple[Label, ...] = Field(default=(), exclude_if=operator.not_)

    @property
    def address(self) -> str:
        """The coordinator's `HOST:PORT`."""
        return self.s3.removeprefix("https://")

    @property
    def worker_key(self) -> WorkerKey:
        """The key, parsed."""
        return WorkerKey.parse(self.key, self.site)

    def environment(self) -> dict[str, str]:
        """The settings of a worker."""
        servers = {"QUORATE_BUS": self.bus, "QUORATE_STATE": self.state, "QUORATE_CA": self.ca}
        return servers | {"QUORATE_REDIS_PASSWORD": self.password, "QUORATE_WORKER_KEY": self.key}

    def save(self, path: Path, comment: str) -> None:
        """Write it as YAML that only its owner can read."""
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        text = yaml.safe_dump(self.model_dump(mode="json", exclude={"ca"}), sort_keys=False)
        text += yaml.safe_dump({"ca": self.ca}, default_style="|" if self.ca else None).replace('"ca"', "ca", 1)
        write_whole(path, f"# {comment}\n{text}".encode())


def join_command(site: str, role: Role) -> str:
    """What the owner of an invitation types."""
    return Command("join", f"{site}.invitation") + (" IMAGES" if role == "site" else "")


def read_invitation(path: Path) -> Invitation:
    """The invitation in a file. Raises ConfigError, which shows nothing of the content."""
    if not is_file(path):
        hint = "name the invitation first: " + Command("join", "INVITATION", "IMAGES")
        raise ConfigError(f"there is no file {path}", hint=hint)
    try:
        return Invitation.model_validate(read_mapping(path))
    except ValidationError, ConfigError:
        hint = advise("copy it from the coordinator again; `{}` writes one there", Command("site invite", "NAME"))
        raise ConfigError(f"{path} is not a complete invitation", hint=hint) from None
