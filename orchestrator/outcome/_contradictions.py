"""Finds owners whose labels contradict each other, from the scores that they have reported anyway.

One model, the joint one or zero-shot, is scored by all owners. If it takes the cats of some owners for dogs and their
dogs for cats, and gets both right at the others, the two sides label differently. Another camera does not do that: it
makes a model guess, or prefer one class. The joint model follows the side with more images, so it cannot say which side
is right.

If the owners' images look different, the joint model can learn each owner's labels separately. An exchange is then
found only if zero-shot knows the classes, or if there are just two. It is also missed if two equally large sides
exchange two of many classes that zero-shot does not know.
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from math import log, sqrt
from statistics import fmean

from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.scores._paired import Paired, quantile
from quorate.schemas.scores._trust import Contradiction
from quorate.schemas.scores.class_scores import Predictions
from quorate.schemas.scores.intervals import effective_size

RISK = 0.01
"""The chance of a false alarm that each of the two tests allows itself."""

CLEAR = 0.75
"""An owner is on one side if this share of its images of the exchanged classes says so."""

FEWEST = 4
"""Test images of the exchanged classes that an owner needs to be on a side."""

GUESSING = 0.6
"""A joint model that is right less often than this, on average over two sides, cannot serve both."""

Cycle = tuple[int, ...]
"""Classes of which each is taken for the next, and the last for the first. The smallest comes first."""


@dataclass(frozen=True)
class Votes:
    """An owner's images of a cycle that a model gets right, and that it takes for the next class, in patients."""

    straight: float
    crossed: float

    @property
    def side(self) -> int:
        """1 if the model agrees with the owner, -1 if it clearly has the classes the other way round, else 0."""
        votes = self.straight + self.crossed
        if votes < FEWEST or max(self.straight, self.crossed) < CLEAR * votes:
            return 0
        return 1 if self.straight > self.crossed else -1


class Matrix:
    """The confusion matrix of one model at one owner."""

    def __init__(self, predictions: Predictions, classes: int) -> None:
        self.rows = defaultdict[int, Counter[int]](Counter)
        for true, taken, count in predictions.cells:
            if count and max(true, taken) < classes:
                self.rows[true][taken] += count
        self.weights = {
            c: effective_size(row.total(), predictions.grouped_pairs.get(c, 0)) / row.total()
            for c, row in self.rows.items()
        }
        self.cycles = self._cycles()

    def votes(self, cycle: Cycle) -> Votes:
        """What its images of these classes say."""
        pairs = [(c, after) for c, after in zip(cycle, (*cycle[1:], cycle[0]), strict=True) if c in self.rows]
        return Votes(
            straight=sum(self.weights[c] * self.rows[c][c] for c, _ in pairs),
            crossed=sum(self.weights[c] * self.rows[c][after] for c, after in pairs),
        )

    def _cycles(self) -> set[Cycle]:
        """Follow each class to the one that most of its images are taken for. Keep the cycles that are clear."""
        taken_for = {c: other for c, row in self.rows.items() for other, n in row.items() if 2 * n > row.total()}
        cycles = set[Cycle]()
        while taken_for:
            path = [next(iter(taken_for))]
            while path[-1] in taken_for:
                path.append(taken_for.pop(path[-1]))
            if len(cycle := path[path.index(path[-1]) : -1]) > 1:
                start = cycle.index(min(cycle))
                cycles.add((*cycle[start:], *cycle[:start]))
        return {cycle for cycle in cycles if self.votes(cycle).side < 0}


def contradictions(evaluations: Evaluations, version: int) -> tuple[Contradiction, ...]:
    """The contradictions that the features have shown at version 0, or else those that a version's scores show."""
    simulated = {} if evaluations.sites else evaluations.facts.get(0, {})
    reported = (facts.get("exchanges", ()) for facts in simulated.values())
    by_features = tuple(Contradiction.model_validate(found) for own in reported for found in own)
    return by_features or _among(evaluations, version, *_matrices(evaluations, version))


def exchanges(evaluations: Evaluations, version: int, trained: Collection[str]) -> list[Contradiction]:
    """The contradictions that are sure enough to stop a run. trained: the owners that the version has learned from.

    A model may cross two classes on a kind of image that it does not know. So either the joint model must have failed
    to learn both sides, or zero-shot must get the other classes right at both.
    """
    joint, zero_shot = (
        {owner: matrix for owner, matrix in matrices.items() if owner in trained}
        for matrices in _matrices(evaluations, version)
    )
    sure = []
    for found in _among(evaluations, version, joint, zero_shot):
        cycle = tuple(map(evaluations.classes.index, found.classes))
        sides = (found.fewer, found.more) if found.more else [(owner,) for owner in found.fewer]
        shares = [_share_right(joint, side, cycle, among=cycle) for side in sides]
        is_unlearned = all(share is not None for share in shares) and fmean(s or 0 for s in shares) < GUESSING
        others = set(range(len(evaluations.classes))) - set(cycle)
        knows_others = len(others) > 1 and all((_share_right(zero_shot, s, others) or 0) >= CLEAR for s in sides)
        if cycle and len(sides) > 1 and (is_unlearned or (knows_others and found.zero_shot_agrees_with)):
            sure.append(found)
    return sure


def _share_right(
    matrices: Mapping[str, Matrix], owners: Iterable[str], classes: Collection[int], among: Collection[int] = ()
) -> float | None:
    """Of these owners' images of the classes; None if there are none. among: count only these answers."""
    rows = [(c, matrices[o].rows.get(c, Counter())) for o in owners if o in matrices for c in classes]
    images = sum(row[taken] for _, row in rows for taken in among or row)
    return sum(row[c] for c, row in rows) / images if images else None


def _matrices(evaluations: Evaluations, version: int) -> list[dict[str, Matrix]]:
    """Those of the joint model and those of zero-shot, by owner."""
    return [
        {owner: Matrix(p, len(evaluations.classes)) for owner, p in sorted(reported.items()) if p.cells}
        for reported in (evaluations.predictions.get(version, {}), evaluations.zero_shot_predictions)
    ]


def _among(
    evaluations: Evaluations, version: int, joint: Mapping[str, Matrix], zero_shot: Mapping[str, Matrix]
) -> tuple[Contradiction, ...]:
    names = evaluations.classes
    found: dict[frozenset[int], Contradiction] = {}
    for matrices in (joint, zero_shot):
        for cycle in sorted({cycle for matrix in matrices.values() for cycle in matrix.cycles}):
            if frozenset(cycle) not in found and (sides := _sides(matrices, cycle, len(names))):
                found[frozenset(cycle)] = _contradiction(sides, cycle, names, zero_shot)
    return tuple(found.values()) or tuple(_by_own_models(evaluations, version, joint))


def _sides(matrices: Mapping[str, Matrix], cycle: Cycle, classes: int) -> tuple[list[str], list[str]] | None:
    """The owners at which a model crosses these classes, and those at which it does not. None if chance explains it."""
    votes = {owner: matrix.votes(cycle) for owner, matrix in matrices.items()}
    crossed = [owner for owner, matrix in matrices.items() if cycle in matrix.cycles]
    straight = [owner for owner, v in votes.items() if v.side > 0]
    rest = [votes[owner] for owner in votes.keys() - set(crossed)]
    elsewhere = Votes(sum(v.straight for v in rest), sum(v.crossed for v in rest))
    if not (crossed and straight and elsewhere.side > 0):
        return None
    tests = len(matrices) * classes * (classes - 1) / 2
    is_sure = max(_evidence(votes[owner], elsewhere) for owner in crossed) > log(tests / RISK)
    return (crossed, straight) if is_sure else None


def _evidence(one: Votes, other: Votes) -> float:
    """The log of how much likelier these votes are with a share of crossed images each than with a common one."""

    def likelihood(*counts: float) -> float:
        return sum(count * log(count / sum(counts)) for count in counts if count)

    together = likelihood(one.straight + other.straight, one.crossed + other.crossed)
    return likelihood(one.straight, one.crossed) + likelihood(other.straight, other.crossed) - together


def _contradiction(
    sides: tuple[list[str], list[str]], cycle: Cycle, names: Sequence[str], zero_shot: Mapping[str, Matrix]
) -> Contradiction:
    fewer, more = sorted(sides, key=len)

    def side_of_zero_shot(owners: list[str]) -> int:
        """Whether it agrees with these owners. It crosses a longer cycle in either direction."""
        found = [[zero_shot[o].votes(c) for o in owners if o in zero_shot] for c in (cycle, cycle[::-1])]
        return min(Votes(sum(v.straight for v in votes), sum(v.crossed for v in votes)).side for votes in found)

    agrees = {(1, -1): "fewer", (-1, 1): "more"}.get((side_of_zero_shot(fewer), side_of_zero_shot(more)))
    classes = [names[c] for c in cycle]
    return Contradiction.model_validate(
        {"classes": classes, "fewer": fewer, "more": more, "zero_shot_agrees_with": agrees}
    )


def _by_own_models(evaluations: Evaluations, version: int, joint: Mapping[str, Matrix]) -> Iterator[Contradiction]:
    """Owners on whose images the others' own models do clearly worse than any constant answer.

    This still works if two sides have equally many images, so that the joint model only guesses.
    """
    answers = evaluations.reported(version, "comparisons")
    pairs = {o: Paired.model_validate(a["other_owners"]) for o, a in answers.items() if "other_owners" in a}
    z, names, opposed = quantile(RISK, len(pairs)), evaluations.classes, []
    for owner in sorted(pairs.keys() & joint.keys()):
        counts = [joint[owner].rows.get(c, Counter()).total() for c in range(len(names))]
        images = effective_size(sum(counts), evaluations.grouped_pairs(version, owner))
        rarest = min(counts, default=0) / max(1, sum(counts))
        if images and pairs[owner].before < rarest - z * sqrt(rarest * (1 - rarest) / images):
            opposed.append(owner)
    if opposed:
        others = [owner for owner in sorted(pairs) if owner not in opposed]
        more = others if len(others) > len(opposed) else []
        classes = names if len(names) == 2 else ()
        yield Contradiction(classes=classes, fewer=tuple(opposed if more else sorted(pairs)), more=tuple(more))
