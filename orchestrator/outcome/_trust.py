"""Collects the reasons to distrust the scores of a run, and puts them into words."""

from collections.abc import Iterator

from quorate.infra.terminal.formatting import listed, percent
from quorate.orchestrator.outcome._contradictions import contradictions
from quorate.orchestrator.outcome._sentences import MOST_NAMED, Detail
from quorate.schemas.advice import Command, advise
from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.from_events.measure import Measure
from quorate.schemas.scores import _trust
from quorate.schemas.scores._trust import Contradiction, CopyCounts, NearCopies, Trust

MOST_CONTRADICTIONS = 3
MOST_IMAGES = 2**53

NEAR_COPIES = (
    "A near copy is a training image that is much closer to a test image than independent images are to each other, "
    "such as another frame of the same video. The model may recognise the picture instead of its content."
)
_COMPARE = advise(
    "compare a few images of these classes between the owners; {} finds single wrong labels", Command("review")
)


def trust_at(evaluations: Evaluations, version: int) -> Trust | None:
    """The findings at a version; None if nothing was found and nobody has searched for near copies."""
    trust = Trust(near_copies=_near_copies(evaluations, version), contradictions=contradictions(evaluations, version))
    return trust if trust.near_copies or trust.contradictions else None


def sentences(trust: Trust, measure: Measure = "accuracy") -> Iterator[str]:
    """What is wrong, and what to do about it. The short report has only the first sentence of each finding."""
    for contradiction in trust.contradictions[:MOST_CONTRADICTIONS]:
        yield from _of_contradiction(contradiction)
    if (more := len(trust.contradictions) - MOST_CONTRADICTIONS) > 0:
        yield f"report.json has {more:,} more of these contradictions"
    if trust.contradictions:
        yield Detail(_COMPARE)
    if trust.near_copies and trust.near_copies.is_inflated:
        yield from _of_near_copies(trust.near_copies, measure)


def _near_copies(evaluations: Evaluations, version: int) -> NearCopies | None:
    """The counts hold for all versions, and the accuracy only for the one that was scored."""
    owners: dict[str, CopyCounts] = {}
    for at in sorted(evaluations.facts, key=lambda at: (at == version, at)):
        for owner, facts in evaluations.facts[at].items():
            searched, found = facts.get(_trust.SEARCHED, 0), facts.get(_trust.FOUND, 0)
            accuracy = facts.get(_trust.ACCURACY_OF_OTHERS) if at == version else None
            if 0 <= found <= searched and 1 <= searched <= MOST_IMAGES and 0 <= (accuracy or 0) <= 1:
                owners[owner] = CopyCounts(searched=int(searched), found=int(found), accuracy_of_others=accuracy)
    return NearCopies.of(owners) if owners else None


def _of_near_copies(copies: NearCopies, measure: Measure) -> Iterator[str]:
    counts = f"{copies.found:,} of {copies.searched:,} test images have a near copy in training"
    yield f"the {measure} is probably too high: {counts}"
    if 0 < sum(c.searched for c in copies.owners.values()) < copies.searched:
        named = [f"{name} ({c.found:,} of {c.searched:,})" for name, c in copies.owners.items()]
        yield Detail(f"near copies are most common at {listed(named, MOST_NAMED)}")
    others = copies.searched - copies.found
    if measure == "accuracy" and copies.accuracy_of_others is not None and others >= 30:  # fewer say next to nothing
        yield Detail(f"on the other {others:,} test images, the joint model has {percent(copies.accuracy_of_others)}")
    yield Detail("give the images of one video, patient or original a group, and run again")


def _of_contradiction(found: Contradiction) -> Iterator[str]:
    fewer, more = listed(found.fewer, MOST_NAMED), listed(found.more, MOST_NAMED)
    *others, last = found.classes or ("",)
    what = f"{listed(others, MOST_NAMED)} and {last} seem to be exchanged" if others else "their models disagree"
    if len(found.fewer) < len(found.more):
        yield f"the labels of {fewer} contradict those of {more}: {what}"
    elif found.more:
        yield f"the labels of {fewer} and those of {more} contradict each other: {what}"
    else:
        yield f"the labels of {fewer} contradict each other: {what}"
    if found.zero_shot_agrees_with:
        side = fewer if found.zero_shot_agrees_with == "fewer" else more
        yield Detail(f"zero-shot, which goes by the names of the classes, agrees with {side}")
    elif len(found.fewer) >= len(found.more):
        yield Detail("neither side has a clear majority, so the run cannot tell which one is right")
