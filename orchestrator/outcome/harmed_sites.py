"""Warns of sites whose noisy counts show a harm that the total of all sites hides."""

from collections.abc import Iterator, Mapping, Sequence

from quorate.infra.terminal.formatting import listed
from quorate.schemas.from_events.decline import RISK, decline_in
from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.from_events.overall import noisy_counts_at
from quorate.schemas.scores.noisy import RARELY, NoisyCounts, NoisyScores

MOST_NAMED = 4
MOSTLY = 0.5
"""A class with at least this recall counts as found."""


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
            f"the model hardly finds {listed(named, MOST_NAMED)}, but it does at the other sites; their images differ "
            "or their labels contradict each other, so compare a few images of these classes between the sites"
        )


def _lost_only_at(site: str, counts: Mapping[str, NoisyCounts], classes: Sequence[str]) -> list[str]:
    """Exchanged labels cost two classes. A single one needs stronger evidence, because it is often chance."""
    own = NoisyScores.of({site: counts[site]}, classes)
    if not own.lost:
        return []
    others = NoisyScores.of({name: sent for name, sent in counts.items() if name != site}, classes).recall
    lost = [name for name in own.lost if name in others and others[name].is_telling and others[name].value >= MOSTLY]
    return lost if len(lost) > 1 or any(own.recall[name].high < RARELY for name in lost) else []
