"""Watches over a site that has joined: it waits while the coordinator is away, and stops when it has been removed."""

import contextlib
import os
import signal
import threading
from collections.abc import Iterator

import structlog

from quorate.infra.sites import joining
from quorate.infra.sites.invitation import Invitation
from quorate.schemas.advice import joined
from quorate.schemas.errors import DataError, QuorateError

EVERY_S = 10.0
REFUSALS = 4
"""A site stops after so many refusals in a row. Fewer are not enough: Redis may be getting its users back."""
REFUSALS_AFTER_OUTAGE = 60
"""The same if they begin after an outage. After a failover, Redis may lack the user until the relay creates it."""
OUTAGE = 2
"""So many failed checks in a row are an outage. One is not, because removing a site also closes its connections."""

log = structlog.get_logger()


@contextlib.contextmanager
def while_member(credentials: Invitation) -> Iterator[None]:
    """Interrupt the block when the coordinator no longer knows the site's key, and raise KeyRefused then.

    A DataError gets the exit code 1, after which a service starts the site again: its images were in order when it
    joined, and their disk may just not be mounted yet.
    """
    finished, removed = threading.Event(), threading.Event()
    threading.Thread(target=_watch, args=(credentials, finished, removed), name="membership", daemon=True).start()
    try:
        yield
    except DataError as e:
        e.exit_code = 1
        e.hint = joined("; ", filter(None, ("is the disk with the images mounted?", e.hint)))
        raise
    finally:
        finished.set()
        if removed.is_set():
            raise joining.KeyRefused(
                f"{credentials.site} stops, because {credentials.address} has removed it or withdrawn its key",
                hint="everything in this folder stays; to take part again, ask for a new invitation",
            )


def _watch(credentials: Invitation, finished: threading.Event, removed: threading.Event) -> None:
    """Celery would try a refused password for ever, and would not say that a certificate must be renewed."""
    refusals, failures, limit, last_advice = 0, 0, REFUSALS, ""
    while not finished.wait(EVERY_S):
        try:
            refusals, limit = (0, REFUSALS) if joining._is_accepted(credentials) else (refusals + 1, limit)
            failures, last_advice = 0, ""
        except QuorateError as e:
            if e.hint != last_advice:  # once for each kind of outage
                log.warning("no connection to the coordinator, trying again", error=str(e))
            failures, last_advice = failures + 1, e.hint
        if failures >= OUTAGE and not refusals:  # an outage does not explain refusals that began before it
            limit = REFUSALS_AFTER_OUTAGE
        if refusals >= limit:
            removed.set()
            os.kill(os.getpid(), signal.SIGTERM)
            return
