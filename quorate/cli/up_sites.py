"""The part of `quorate up` that lets sites join: keys, the gateway, invitations, and what to tell the operator."""

import os
from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from pydantic import TypeAdapter

from quorate.cli.gateway import make_gateway
from quorate.infra.access.key_folder import KeyFolder
from quorate.infra.disk.file_status import exists
from quorate.infra.settings import key_holder_url
from quorate.infra.site_access import SiteAccess, site_access
from quorate.infra.sites.gateway import Gateway
from quorate.infra.sites.invitation import join_command
from quorate.schemas.advice import Command, Flag, advise
from quorate.schemas.base import TypedName
from quorate.schemas.errors import ConfigError


@dataclass(frozen=True)
class Federation:
    """A stack with keys. gateway: None if sites come through SSH. warning: about the certificate's files."""

    keys: KeyFolder
    access: SiteAccess
    gateway: Gateway | None
    warning: str = ""

    @classmethod
    def checked(cls, folder: Path, options: dict[str, str]) -> "Federation":
        """Check the options, which are fields of SiteAccess, without remembering them. Raises ConfigError."""
        earlier = site_access(folder)
        access, gateway, warning = replace(earlier, **options), None, ""  # type: ignore[arg-type]
        if access.public:
            gateway, warning = _gateway(folder, access, earlier)
            gateway.prepare()
        elif needless := sorted(options.keys() & {"listen", "certificate", "key"}):
            raise ConfigError(f"--{needless[0]} needs --public HOST[:PORT]")
        return cls(KeyFolder(folder), access, gateway, warning)

    @classmethod
    def prepare(
        cls, folder: Path, sites: Sequence[str], options: dict[str, str], classes: Sequence[str] = ()
    ) -> "Federation":
        """Make what is missing: keys, certificate, and a file for each new site. Remembers the checked options."""
        federation = cls.checked(folder, options)
        federation.keys.init()
        if classes:
            federation.keys.name_classes(classes)
        federation._add(sites)
        federation.access.save(folder)
        return federation

    def loop_settings(self) -> dict[str, str]:
        """What the orchestrator needs besides the servers."""
        public = {"QUORATE_S3_PUBLIC": f"https://{self.gateway.public}"} if self.gateway else {}
        return {"QUORATE_KEYS": str(self.keys.path.absolute())} | public

    def explain(self, sites: Sequence[str]) -> list[str]:
        """Lines that say how the owner of a site joins."""
        if self.gateway is None:
            site, folder = sites[0] if sites else "NAME", self.keys.path / "sites"
            return [
                advise("Tasks and answers are signed. `{}` adds a site.", Command("site add", "NAME")),
                f"The settings of each site are in {folder}/. On the machine of {site}, with its file:",
                f"  {self.access.tunnel()}",
                f"  . ./{site}.env && " + Command("worker", Flag("site", site), Flag("data", "site.yaml")),
            ]
        invited = {name: site for name, site in self.keys.sites().items() if exists(self.keys.invitation_of(name))}
        lines = [f"Send each owner its invitation from {self.keys.path / 'sites'}/. There they run:"] if invited else []
        lines += [f"  {join_command(name, site.invited_as or 'site')}" for name, site in invited.items()]
        return [
            *lines,
            advise("`{}` invites a site, and `{}` shows all.", Command("site invite", "NAME"), Command("site list")),
        ]

    def _add(self, sites: Sequence[str]) -> None:
        url, known = self.access.redis_url, self.keys.sites()
        holder = self.access.key_holder.removeprefix("site:") if self.access.key_holder.startswith("site:") else ""
        if holder in sites or (holder in known and known[holder].invited_as != "key-holder"):
            raise ConfigError(f"{holder} is a site", hint="give --key-holder a name of its own, even on that machine")
        if holder and holder not in known:
            self.keys.invite(holder, "key-holder", url, url)
        for site in sorted(set(sites) - set(known)):
            if self.gateway:
                self.keys.invite(site, "site", url, url)
            else:
                self.keys.add(site, url, url)


def _gateway(folder: Path, access: SiteAccess, earlier: SiteAccess) -> tuple[Gateway, str]:
    """The gateway, and a warning if it uses its copy of the user's certificate.

    It does so if the files of the last start are gone, as on a new machine that has only the backup of this folder.
    """
    files = certificate, key = [Path(path) if path else None for path in (access.certificate, access.key)]
    gateway = make_gateway(folder, access.public, access.listen, certificate, key)
    copy, missing = gateway.folder / "server.pem", [file for file in files if file and not os.path.exists(file)]
    if missing and exists(copy) and (access.certificate, access.key) == (earlier.certificate, earlier.key):
        warning = f"warning: there is no {missing[0]}, so the gateway keeps the certificate of its last start"
        return replace(gateway, certificate=copy, key=None), f"{warning} (--certificate and --key name new files)"
    return gateway, ""


def key_holder_option(text: str) -> str:
    """The value of QUORATE_KEY_HOLDER for a URL, or for the name of a key holder to invite. Raises ConfigError."""
    try:
        return key_holder_url(text if ":" in text else f"site:{TypeAdapter(TypedName).validate_python(text)}")
    except ValueError:
        raise ConfigError(
            advise("--key-holder takes a name, or the URL that `{}` prints", Command("key-holder serve"))
        ) from None
