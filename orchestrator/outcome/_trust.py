"""Collects the reasons to distrust the scores of a run, and puts them into words."""

from collections.abc import Iterator

from quorate.infra.terminal.formatting import listed
from quorate.orchestrator.outcome._contradictions import contradictions
from quorate.orchestrator.outcome._sentences import MOST_NAMED, Detail
from quorate.schemas.advice import Command, Flag, advise
from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.from_events.near_copies import near_copies_at
from quorate.schemas.scores._trust import Contradiction, NearCopies, Trust
from quorate.schemas.scores.headline import Measure

MOST_CONTRADICTIONS = 3

NEAR_COPIES = (
    "A near copy is a training image that is much closer to a test image than independent images are to each other, "
    "such as another frame of the same video. The model may recognise the picture instead of its content."
)
_COMPARE = advise(
    "compare a few images of these classes between the owners; {} finds single wrong labels", Command("review")
)


def trust_at(evaluations: Evaluations, version: int) -> Trust | None:
    """The findings at a version; None if nothing was found and nobody has searched for near copies."""
    trust = Trust(
        near_copies=near_copies_at(evaluations, version),
        contradictions=contradictions(evaluations, version),
        left_out=sum(test.left_out for test in evaluations.tests.values()),
    )
    return trust if trust != Trust() else None


def why_no_score(trust: Trust) -> str:
    """The reason and the cure, for a run with too many near copies."""
    assert trust.near_copies is not None, "it has too many"
    counts = f"{trust.near_copies.found:,} of {trust.near_copies.searched:,} test images have a near copy in training"
    return advise(
        "{}; name the video, patient or original of each image with {} of {}, and train again",
        counts, Flag("role", {"group": "FIELD"}), Command("init"),
    )  # fmt: skip


def sentences(trust: Trust, measure: Measure = "accuracy") -> Iterator[str]:
    """What is wrong, and what to do about it. The short report has only the first sentence of each finding."""
    for contradiction in trust.contradictions[:MOST_CONTRADICTIONS]:
        yield from _of_contradiction(contradiction)
    if (more := len(trust.contradictions) - MOST_CONTRADICTIONS) > 0:
        yield f"report.json has {more:,} more of these contradictions"
    if trust.contradictions:
        yield Detail(_COMPARE)
    if trust.near_copies and trust.has_too_many_near_copies:
        yield advise("the run states no {}: {}", measure, why_no_score(trust))
        yield from _where(trust.near_copies)


def _where(copies: NearCopies) -> Iterator[str]:
    if 0 < sum(c.searched for c in copies.owners.values()) < copies.searched:
        named = [f"{name} ({c.found:,} of {c.searched:,})" for name, c in copies.owners.items()]
        yield Detail(f"near copies are most common at {listed(named, MOST_NAMED)}")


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
