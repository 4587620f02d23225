"""Tells the coordinator the names of a site's classes before any run, as far as the site's policy allows."""

from collections.abc import Sequence
from datetime import UTC, datetime

from quorate.infra.sites._classes import NAMES, announce
from quorate.schemas.base import digest
from quorate.schemas.experiment import SiteData
from quorate.schemas.objective import Objective
from quorate.schemas.policy import Policy
from quorate.schemas.site_records import SentRecord
from quorate.workers.governance.ledger import Ledger

RUN = "join"
"""What the ledger has in place of the name of a run."""


def is_announcing(policy: Policy) -> bool:
    """Whether the names may leave before a run. Otherwise only the runs that the site works for learn them.

    With a `min_count`, a site refuses some runs so as not to show a small class. An empty list allows no run at all.
    """
    allows_runs = () not in (policy.methods, policy.backbones)
    return allows_runs and policy.allows_all_counts and not policy.approve


def announce_classes(
    url: str, name: str, site: SiteData, classes: Sequence[str], objective: Objective = "single_label"
) -> None:
    """Send the names, and whether an image has several of them; or else an empty list, which withdraws them.

    Raises LedgerError.
    """
    names = tuple(classes) if is_announcing(site.policy) else ()
    sent = NAMES.dump_json(names)
    several = {"objective": objective} if names and objective == "multi_label" else {}
    if names:
        record = SentRecord(
            time=datetime.now(UTC), run=RUN, what="description", to="stream", bytes=len(sent), sha256=digest(sent),
            content={"classes": list(names), **several},
        )  # fmt: skip
        Ledger(site.private).append(record)
    announce(url, name, sent, **several)
