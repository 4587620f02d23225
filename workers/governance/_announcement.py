"""Tells the coordinator a site's classes and its terms for privacy before any run, as far as its policy allows."""

from collections.abc import Sequence
from datetime import UTC, datetime

from quorate.infra.sites._classes import NAMES, announce, announce_terms
from quorate.schemas.base import digest
from quorate.schemas.errors import LedgerError
from quorate.schemas.experiment import SiteData
from quorate.schemas.objective import Objective
from quorate.schemas.policy import Policy
from quorate.schemas.site_records import SentRecord
from quorate.schemas.site_terms import SiteTerms
from quorate.workers.governance.ledger import Ledger

RUN = "join"
"""What the ledger has in place of the name of a run."""


def is_announcing(policy: Policy) -> bool:
    """Whether the names may leave before a run. Otherwise only the runs that the site works for learn them.

    With a `min_count`, a site refuses some runs so as not to show a small class. An empty list allows no run at all.
    """
    allows_runs = () not in (policy.methods, policy.backbones)
    return allows_runs and policy.per_class and policy.min_count == 1 and not policy.approve


def announce_classes(
    url: str, name: str, site: SiteData, classes: Sequence[str], objective: Objective = "single_label"
) -> None:
    """Send the names, and whether an image has several or captions; or else an empty list, which withdraws them.

    classes: those of the data, at the level `masks` without the rare ones. At `noise`, those of site.yaml take their
    place. Raises LedgerError.
    """
    classes = site.classes or () if site.policy.level == "noise" else classes
    names = tuple(classes) if is_announcing(site.policy) else ()
    sent = NAMES.dump_json(names)
    several = {"objective": objective} if is_announcing(site.policy) and objective != "single_label" else {}
    if names or several:
        record = SentRecord(
            time=datetime.now(UTC), run=RUN, what="description", to="stream", bytes=len(sent), sha256=digest(sent),
            protection=site.policy.level, content={"classes": list(names), **several},
        )  # fmt: skip
        Ledger(site.private).append(record)
    announce(url, name, sent, **several)


class TermsAnnouncer:
    """Keeps a site's announced terms up to date. They say nothing of its images, and are not recorded in the ledger."""

    def __init__(self, name: str, site: SiteData) -> None:
        self._name, self._site, self._ledger = name, site, Ledger(site.private)
        self._key_holder = site.key_holder.public_key if site.key_holder else ""
        self._announced: SiteTerms | None = None

    def terms(self) -> SiteTerms:
        """Return today's terms. A site whose ledger is damaged has nothing left."""
        policy = self._site.policy
        try:
            left = self._ledger.spending().left(policy, policy.delta) if policy.epsilon else 0.0
        except LedgerError:
            left = 0.0
        return SiteTerms.of(self._site, left)

    def announce(self, url: str) -> None:
        """Send them if they have changed."""
        if (terms := self.terms()) != self._announced and announce_terms(url, self._name, terms, self._key_holder):
            self._announced = terms
