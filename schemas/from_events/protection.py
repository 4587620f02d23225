"""Names the sites' levels, and says whether masks make them wait. Experiments are given as a journal has them."""

from collections.abc import Mapping
from typing import Any, get_args

from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.method_profile import profile_of
from quorate.schemas.names import joined
from quorate.schemas.policy import Level


def by_level(levels: Mapping[str, Level], most: int | None = 8) -> str:
    """Return e.g. `noise at east and north; none at south`. most: the sites to name for each level."""
    sites = {level: sorted(site for site in levels if levels[site] == level) for level in get_args(Level)}
    return "; ".join(f"{level} at {joined(names, most)}" for level, names in sites.items() if names)


def why_all_wait(experiment: Mapping[str, Any], known: Evaluations | None = None) -> str:
    """Return why three masked sites wait for each other, with the cure if a fourth site is one; empty for other runs.

    known: the run so far. Before it has owners, a site counts as one, unless `in_flight` suggests more.
    """
    rounds, sites = experiment.get("rounds", {}), len(experiment.get("sites") or ())
    owners = rounds.get("in_flight")
    if known and known.clients:
        sites, owners = len(known.sites), len(known.clients) + len(known.silent_sites())
    if not (experiment.get("secure_aggregation") and sites == owners == rounds.get("floor") == 3):
        return ""
    reason = (
        "all three sites wait for the slowest, because in a masked sum of two each could work out the other's update"
    )
    profile = profile_of(experiment.get("method", {}).get("name", ""))
    needs_all = profile.sends_sums or experiment.get("model", {}).get("standardise")
    if needs_all or experiment.get("privacy") or not rounds.get("max_staleness"):
        return reason  # four sites would wait too
    return f"{reason}; a fourth site lifts this, but the sums single out a newcomer"
