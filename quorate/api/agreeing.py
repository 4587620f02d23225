"""Lets an operator agree that a run singles sites out, for `quorate agree` and `submit`. Never imports torch."""

import re
from collections.abc import Collection, Sequence

from quorate.infra import settings
from quorate.infra.runtime import connect_blobs
from quorate.infra.site_access import keyed_settings
from quorate.orchestrator.storage import sum_members
from quorate.schemas.base import NAME
from quorate.schemas.errors import BlobError, ConfigError, SettingsError
from quorate.schemas.run_sums import RunSums
from quorate.schemas.validation_errors import suggestion


def stored_sums() -> list[RunSums] | None:
    """Return the records of the coordinator's runs; None if the store cannot be read from here."""
    try:
        return sum_members.read_all(connect_blobs(keyed_settings() or settings.read()))
    except (BlobError, SettingsError):
        return None


def check_agreement(sites: Collection[str], listed: Collection[str], records: Sequence[RunSums] | None) -> None:
    """Raise ConfigError for a site that no run has had, or that demands the same members. listed: the run's sites."""
    for site in sites:
        if not re.fullmatch(NAME, site):
            raise ConfigError(f"{site!r} is not the name of a site", hint="name each site by itself")
    if records is None:
        return
    known = sorted(set(listed).union(*(record.sites for record in records)))
    demanding = sum_members.demanding_sites(records)
    for site in sites:
        if site not in known:
            raise ConfigError(f"neither this run nor an earlier one has a site {site!r}", hint=suggestion(site, known))
        if site in demanding:
            message = f"{site} has policy.same_members, which no agreement overrides"
            raise ConfigError(message, hint="ask its owner to take part, or to change that policy")
