"""Changes the folder QUORATE_KEYS: makes, rotates and retires keys, adds and removes sites.

It holds the keyring, `pool/key` for the workers of the pool, and for each site `sites/<name>.env`, or
`sites/<name>.invitation` until the site has joined. The keyring is written first,
so that no worker has a key that the loop does not know.
"""

import contextlib
import secrets
from collections.abc import Iterator, Sequence
from pathlib import Path
from urllib.parse import urlsplit

from quorate.infra.access.keyring import (
    FILE,
    MAX_GENERATIONS,
    REMOVED,
    Generation,
    Keyring,
    Member,
    Role,
    StreamKey,
    read_keyring,
)
from quorate.infra.access.permissions import user_name
from quorate.infra.access.signatures import POOL, WorkerKey, describe, new_private_key, public_key
from quorate.infra.disk.file_locks import locked
from quorate.infra.disk.file_status import exists
from quorate.infra.disk.files import write_whole
from quorate.infra.network.redis_urls import without_login
from quorate.infra.site_access import write_environment
from quorate.infra.sites.address import PublicAddress, public_address
from quorate.infra.sites.invitation import Invitation, join_command
from quorate.schemas.advice import Command, Flag, advise
from quorate.schemas.base import digest
from quorate.schemas.errors import ConfigError

CLASSES = "classes.txt"

IN_FLIGHT_MS = 30_000
"""How long an entry that a loop has authenticated may be on its way to Redis."""


class KeyFolder:
    """One folder of keys. Its methods raise ConfigError and OSError."""

    def __init__(self, path: Path) -> None:
        self.path = path

    def file_of(self, member: str) -> Path:
        """The file that the workers of a member need."""
        if exists(self.invitation_of(member)):
            return self.invitation_of(member)
        return self.path / "pool/key" if member == POOL else self.path / "sites" / f"{member}.env"

    def invitation_of(self, site: str) -> Path:
        """Where the open invitation of a site is."""
        return self.path / "sites" / f"{site}.invitation"

    def sites(self) -> dict[str, Member]:
        """The sites, sorted by name."""
        return {name: member for name, member in sorted(read_keyring(self.path).members.items()) if name != POOL}

    def init(self) -> bool:
        """Make the keys of the loop and of the pool. Returns False, and changes nothing, if there are keys."""
        self.path.mkdir(mode=0o700, parents=True, exist_ok=True)
        with self._locked():
            if exists(self.path / FILE):
                read_keyring(self.path)
                return False
            self._issue(Keyring(members={}, stream_keys=(_new_stream_key(),)), {POOL: Member()})
        return True

    def add(self, site: str, bus: str, state: str) -> None:
        """Make the keys and the file of a new site. bus, state: the URLs of Redis as the site sees it."""
        with self._locked():
            keyring = read_keyring(self.path)
            for other in keyring.members:
                _check_distinct(site, other)
            self._issue(keyring, {site: Member(bus=_with_user(bus, site), state=_with_user(state, site))})

    def invite(self, site: str, role: Role, bus: str, state: str) -> None:
        """Write an invitation for a new or known site, in place of an open one. bus, state: the operator's URLs."""
        with self._locked():
            keyring, public = read_keyring(self.path), self._public_address()
            for other in keyring.members.keys() - {site}:
                _check_distinct(site, other)
            known = keyring.members.get(site, Member(invited_as=role))
            if (known.invited_as or "site") != role:
                raise ConfigError(f"{site} has another role already", hint="choose another name")
            _check_room({site: _without_invitations(known)})
            bus, state = (_with_user(public.redis_url(url), site) for url in (bus, state))
            self._issue(keyring, {site: known.model_copy(update={"bus": bus, "state": state, "invited_as": role})})

    def accept(self, site: str, invitation: Generation, answer_key: str, password_sha256: str) -> None:
        """Replace the keys of an open invitation by those that the site has made."""
        own = Generation(task_key=invitation.task_key, answer_key=answer_key, password_sha256=password_sha256)
        with self._locked():
            keyring = read_keyring(self.path)
            member = keyring.members.get(site, Member())
            if invitation in member.generations:
                replaced = tuple(own if keys == invitation else keys for keys in member.generations)
                members = keyring.members | {site: member.model_copy(update={"generations": replaced})}
                self._save(keyring.model_copy(update={"members": members}))
                self.invitation_of(site).unlink(missing_ok=True)

    def remove(self, site: str) -> None:
        """Delete the keys and the file of a site, and note its name, so that no run waits for it."""
        with self._locked():
            keyring = read_keyring(self.path)
            removed = _chosen(keyring, [site])
            members = {name: member for name, member in keyring.members.items() if name not in removed}
            (self.path / REMOVED).mkdir(mode=0o700, exist_ok=True)
            (self.path / REMOVED / site).touch()
            self._save(keyring.model_copy(update={"members": members}))
            self.invitation_of(site).unlink(missing_ok=True)
            self.file_of(site).unlink(missing_ok=True)

    def rotate(self, sites: Sequence[str] = ()) -> list[str]:
        """Add new keys for these sites, or else for all members and the streams. Returns the members."""
        with self._locked():
            keyring = read_keyring(self.path)
            chosen = _chosen(keyring, sites)
            _check_room({name: _without_invitations(member) for name, member in chosen.items()})
            if not sites:
                keyring = keyring.model_copy(update={"stream_keys": (*keyring.stream_keys, _new_stream_key())})
            self._issue(keyring, chosen)
        return list(chosen)

    def retire(self, now_ms: int, sites: Sequence[str] = ()) -> list[str]:
        """Keep only the newest keys of these sites, or else of all. Returns the members that had older ones.

        Old keys of the streams stay valid for entries up to `now_ms` of Redis' clock, which a replay may need.
        """
        with self._locked():
            keyring = read_keyring(self.path)
            changed = {
                name: member.model_copy(update={"generations": member.generations[-1:]})
                for name, member in _chosen(keyring, sites).items()
                if len(member.generations) > 1
            }
            *old, newest = keyring.stream_keys
            if not sites:
                old = [StreamKey(secret=key.secret, retired_ms=key.retired_ms or now_ms + IN_FLIGHT_MS) for key in old]
            self._save(Keyring(members=keyring.members | changed, stream_keys=(*old, newest)))
        return list(changed)

    def _issue(self, keyring: Keyring, members: dict[str, Member]) -> None:
        """Give each of these members a new generation of keys, and write its file."""
        issued = {name: _next_generation(name, member) for name, member in members.items()}
        public = self._public_address() if any(member.invited_as for member in members.values()) else None
        for name in issued:
            self.file_of(name).parent.mkdir(mode=0o700, exist_ok=True)
        renewed = {name: member for name, (member, _) in issued.items()}
        self._save(keyring.model_copy(update={"members": keyring.members | renewed}))
        for name, (member, env) in issued.items():
            if name == POOL:
                write_whole(self.file_of(name), f"{env['QUORATE_WORKER_KEY']}\n".encode())
            elif public and member.invited_as:
                self._write_invitation(name, member.invited_as, public, env)
            else:
                write_environment(self.file_of(name), env)

    def _write_invitation(self, site: str, role: Role, public: PublicAddress, env: dict[str, str]) -> None:
        invitation = Invitation(
            invitation=1, site=site, role=role, bus=env["QUORATE_BUS"], state=env["QUORATE_STATE"], s3=public.s3_url,
            ca=public.ca, password=env["QUORATE_REDIS_PASSWORD"], key=env["QUORATE_WORKER_KEY"],
            classes=self.classes(),
        )  # fmt: skip
        invitation.save(self.invitation_of(site), f"Keep this file secret. It works once: {join_command(site, role)}")

    def name_classes(self, classes: Sequence[str]) -> None:
        """Put the classes of the federation into all later invitations."""
        write_whole(self.path / CLASSES, "\n".join(classes).encode())

    def classes(self) -> tuple[str, ...]:
        """Return those of the federation; empty if it has named none."""
        file = self.path / CLASSES
        return tuple(file.read_text(encoding="utf-8").split("\n")) if exists(file) else ()

    def _public_address(self) -> PublicAddress:
        if (public := public_address(self.path)) is None:
            hint = advise(
                "start `{}`, or use `{}` for SSH or your own TLS",
                Command("up", Flag("public", "HOST:PORT")),
                Command("site add"),
            )
            raise ConfigError("an invitation needs a public address, and this coordinator has none", hint=hint)
        return public

    def _save(self, keyring: Keyring) -> None:
        write_whole(self.path / FILE, keyring.model_dump_json(indent=2).encode())

    @contextlib.contextmanager
    def _locked(self) -> Iterator[None]:
        with (self.path / "keyring.lock").open("ab") as lock:
            if not locked(lock):
                raise ConfigError(f"another command is changing {self.path}", hint="try again")
            yield


def _next_generation(name: str, member: Member) -> tuple[Member, dict[str, str]]:
    """The member with one more generation, and the settings of its workers."""
    task_key, answer_key, password = new_private_key(), new_private_key(), secrets.token_hex(24)
    new = Generation(
        task_key=task_key, answer_key=public_key(answer_key), password_sha256=digest(password.encode()),
        is_invitation=member.invited_as is not None,
    )  # fmt: skip
    env = {"QUORATE_BUS": member.bus, "QUORATE_STATE": member.state, "QUORATE_REDIS_PASSWORD": password}
    env["QUORATE_WORKER_KEY"] = WorkerKey(name, answer_key, public_key(task_key)).text()
    return member.model_copy(update={"generations": (*_without_invitations(member).generations, new)}), env


def _without_invitations(member: Member) -> Member:
    own = tuple(keys for keys in member.generations if not keys.is_invitation)
    return member.model_copy(update={"generations": own})


def _check_room(members: dict[str, Member]) -> None:
    if full := [name for name, member in members.items() if len(member.generations) >= MAX_GENERATIONS]:
        hint = advise("run `{}` first", Command("keys retire"))
        raise ConfigError(f"{describe(full[0])} already has {MAX_GENERATIONS} valid keys", hint=hint)


def _new_stream_key() -> StreamKey:
    return StreamKey(secret=secrets.token_hex(32))


def _chosen(keyring: Keyring, sites: Sequence[str]) -> dict[str, Member]:
    if unknown := [site for site in sites if site not in keyring.members]:
        raise ConfigError(f"there is no site {unknown[0]}", hint=Command("site list").quoted + " shows the sites")
    return {name: keyring.members[name] for name in sites or sorted(keyring.members)}


def _check_distinct(site: str, other: str) -> None:
    """Some file systems ignore case, and `a.b` is also the name of a client of site `a`."""
    if site == other:
        hint = Command("keys rotate", site).quoted + " writes a new file for it"
        raise ConfigError(f"site {site} exists already", hint=hint)
    shorter, longer = sorted((f"{site.lower()}.", f"{other.lower()}."), key=len)
    if longer.startswith(shorter):
        raise ConfigError(f"the sites {site} and {other} could be confused", hint="choose another name")


def _with_user(url: str, site: str) -> str:
    """The URL with the site's user, and without the operator's credentials and options."""
    parts = urlsplit(without_login(url))
    return parts._replace(netloc=f"{user_name(site)}@{parts.netloc}").geturl()
