"""The near copies that the owners have found on both sides of their splits."""

from copy import copy

from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.scores._trust import FOUND, SEARCHED, CopyCounts, NearCopies

MOST_IMAGES = 2**53


def near_copies_at(evaluations: Evaluations, version: int) -> NearCopies | None:
    """Return the counts, which hold for all versions; None if nobody has searched. Those of this version come first."""
    owners: dict[str, CopyCounts] = {}
    for at in sorted(evaluations.facts, key=lambda at: (at == version, at)):
        for owner, facts in evaluations.facts[at].items():
            searched = facts.get(SEARCHED, 0)
            found = facts.get(FOUND, 0)
            if 0 <= found <= searched and 1 <= searched <= MOST_IMAGES:
                owners[owner] = CopyCounts(searched=int(searched), found=int(found))
    return NearCopies.of(owners) if owners else None


def stated(evaluations: Evaluations, version: int = 0) -> Evaluations:
    """Return the evaluations, or a copy without any score of a trained model if near copies inflate these."""
    copies = near_copies_at(evaluations, version)
    if not (copies and copies.is_inflated):
        return evaluations
    shown = copy(evaluations)
    shown.accuracies = {at: dict.fromkeys(owners) for at, owners in evaluations.accuracies.items()}
    shown.facts = {at: {owner: {} for owner in owners} for at, owners in evaluations.facts.items()}
    shown.predictions = {}
    return shown
