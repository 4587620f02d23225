"""Which sites still have an earlier address or CA of the coordinator, and so need a new invitation.

A site knows what its newest invitation said. When the address changes, the old one is noted for that invitation. The
note stops counting when the site is invited again, or when the coordinator moves back.
"""

from pathlib import Path

from pydantic import TypeAdapter, ValidationError

from quorate.infra.access.keyring import FILE as KEYRING
from quorate.infra.access.keyring import Member, read_keyring
from quorate.infra.disk.file_status import exists
from quorate.infra.disk.files import read_whole, write_whole
from quorate.infra.sites.address import PublicAddress, public_address
from quorate.schemas.advice import Command, joined
from quorate.schemas.base import digest
from quorate.schemas.errors import ConfigError

FILE = "earlier_addresses.json"
_NOTES = TypeAdapter(dict[str, PublicAddress])
_MAX_BYTES = 16 * 2**20


def move_to(keys: Path, address: PublicAddress) -> None:
    """Save the coordinator's address in its folder of keys, and note which sites have another. Raises ConfigError."""
    try:
        earlier = public_address(keys)
    except ConfigError:  # this replaces the damaged file
        earlier = None
    if earlier and earlier != address:
        notes = _read(keys)
        invited = [site for site in _members(keys).values() if site.invited_as or f"@{earlier.address}/" in site.bus]
        write_whole(keys / FILE, _NOTES.dump_json({_id(site): notes.get(_id(site), earlier) for site in invited}))
    address.save(keys)


def move_warning(keys: Path) -> str:
    """A warning that names the sites to invite again; empty if there are none. Raises ConfigError."""
    if not (notes := _read(keys)) or (address := public_address(keys)) is None:
        return ""
    known = {name: notes.get(_id(site), address) for name, site in sorted(_members(keys).items())}
    stale = {name: old for name, old in known.items() if old != address}
    if not stale:
        return ""
    what = "CA" if {old.address for old in stale.values()} == {address.address} else "address"
    commands = joined("", ("\n  " + Command("site invite", name) for name in stale))
    return f"warning: the coordinator's {what} has changed. Send a new invitation to each of these:" + commands


def _members(keys: Path) -> dict[str, Member]:
    return dict(read_keyring(keys).members) if exists(keys / KEYRING) else {}


def _id(site: Member) -> str:
    """Identifies the newest invitation of a site, also after the site has accepted it."""
    return digest("".join(keys.task_key for keys in site.generations[-1:]).encode())


def _read(keys: Path) -> dict[str, PublicAddress]:
    try:
        return _NOTES.validate_json(read_whole(keys / FILE, _MAX_BYTES))
    except FileNotFoundError, ValidationError:  # the notes only serve a warning
        return {}
