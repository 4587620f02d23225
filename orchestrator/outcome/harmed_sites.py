"""Warns of sites whose noisy counts show a harm that the total of all sites hides."""

from collections.abc import Iterator, Mapping, Sequence

from quorate.infra.terminal.formatting import listed
from quorate.schemas.from_events.decline import RISK, decline_in
from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.from_events.overall import noisy_counts_at
from quorate.schemas.scores.noisy import NoisyCounts, NoisyScores

MOST_NAMED = 4
MOSTLY = 0.5
"""A class with at least this recall counts as found."""
FAR = 0.25
"""A gap between the intervals of two recalls that is worth a warning."""


def warnings(evaluations: Evaluations, version: int) -> Iterator[str]:
    """Yield a warning for each kind of harm at single sites. It reads only the counts that they have released."""
    counts = noisy_counts_at(evaluations, version)
    if len(counts) < 2:
        return
    classes = evaluations.classes
    found = {site: decline_in({site: own}, classes, RISK / len(counts)) for site, own in sorted(counts.items())}
    if harmed := [f"{site} ({decline})" for site, decline in found.items() if decline]:
        where = listed(harmed, MOST_NAMED)
        yield f"the noisy counts show that the model does harm at {where}, so do not use it there"
    lost = {site: _lost_only_at(site, counts, classes) for site in sorted(counts)}
    if named := [f"{listed(names, MOST_NAMED)} at {site}" for site, names in lost.items() if names]:
        yield (
            f"the model finds {listed(named, MOST_NAMED)} far less often than at the other sites; their images differ "
            "or their labels contradict each other, so compare a few images of these classes between the sites"
        )


def _lost_only_at(site: str, counts: Mapping[str, NoisyCounts], classes: Sequence[str]) -> list[str]:
    """Exchanged labels cost two classes. A single one is often chance, so its intervals must be far apart."""
    own = NoisyScores.of({site: counts[site]}, classes)
    others = NoisyScores.of({name: sent for name, sent in counts.items() if name != site}, classes).recall
    found = [name for name in own.recall if name in others and others[name].is_telling and others[name].value >= MOSTLY]
    lost = [name for name in found if name in own.lost]
    return [name for name in found if others[name].low - own.recall[name].high > FAR or (name in lost and lost[1:])]
