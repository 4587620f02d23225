"""Tells the coordinator the names of a site's classes before any run, as far as the site's policy allows."""

from collections.abc import Sequence
from datetime import UTC, datetime

from quorate.infra.sites._classes import NAMES, announce
from quorate.schemas.base import digest
from quorate.schemas.experiment import SiteData
from quorate.schemas.site_records import SentRecord
from quorate.workers.governance.ledger import Ledger

RUN = "join"
"""What the ledger has in place of the name of a run."""


def announce_classes(url: str, name: str, site: SiteData, classes: Sequence[str]) -> None:
    """Send the names, or else an empty list, which withdraws earlier ones. Raises LedgerError.

    A site that approves each experiment, or keeps its scores per class, names its classes only to the runs that it
    works for.
    """
    names = tuple(classes) if site.policy.per_class and not site.policy.approve else ()
    sent = NAMES.dump_json(names)
    if names:
        record = SentRecord(
            time=datetime.now(UTC), run=RUN, what="description", to="stream", bytes=len(sent), sha256=digest(sent),
            content={"classes": list(names)},
        )  # fmt: skip
        Ledger(site.private).append(record)
    announce(url, name, sent)
