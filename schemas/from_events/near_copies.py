"""The near copies that the owners have found on both sides of their splits."""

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
