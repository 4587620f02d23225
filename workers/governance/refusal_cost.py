"""Tells the owner of a site what a refusal can reveal, before the owner decides."""

from pathlib import Path

from quorate.schemas.exposure import MOST_NAMED
from quorate.schemas.names import joined
from quorate.workers.governance.ledger import Ledger


def refusal_cost(private: Path) -> str:
    """Return what a run without this site reveals; empty if the site was in no masked sum without noise."""
    updates = (record for record in Ledger(private).records(lambda _: None) if record.masked)
    runs = list(dict.fromkeys(record.run for record in updates if not record.noise_multiplier))
    if not runs:
        return ""
    named = f"run{'s' if runs[1:] else ''} {joined(runs[::-1], MOST_NAMED)}"
    return (
        f"a refusal can expose this site. It was in the masked sums of {named}. If a run goes on without it, the "
        "coordinator can compare the sums, and work out this site's class counts and mean feature. Ask the coordinator "
        "to cancel the run instead"
    )
