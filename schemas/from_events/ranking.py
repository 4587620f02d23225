"""How well a version ranks the images of several labels, with intervals that count patients."""

from collections.abc import Collection, Sequence
from statistics import fmean

from quorate.schemas.from_events._questions import Answers
from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.objective import THRESHOLD
from quorate.schemas.scores._scored import ScoresOfClass
from quorate.schemas.scores.class_scores import ClassScores, class_scores, class_totals
from quorate.schemas.scores.intervals import Estimate, auc_interval, effective_size, mean_auc_interval, share_interval
from quorate.schemas.scores.ranking import AUC, AUC_VARIANCE, ZERO_SHOT_AUC, OwnerRanking, Ranking
from quorate.schemas.scores.thresholds import Decisions


def ranking_at(evaluations: Evaluations, version: int) -> Ranking | None:
    """Return None if no training owner has reported an AUC."""
    if not (owners := _of_owners(evaluations, version, evaluations.clients)):
        return None
    questions = Answers(evaluations, version, by_auc=True)
    auc, zero_shot = mean_auc_at(evaluations, version)
    return Ranking(
        auc=auc,
        zero_shot=zero_shot,
        owners=owners,
        held_out=_of_owners(evaluations, version, evaluations.held_out),
        labels=ClassIntervals(evaluations, version).of_classes(),
        own_images=questions.question("own_images"),
        other_owners=questions.question("other_owners"),
        personal=questions.question("personal") if evaluations.spec.get("personal") else None,
        earlier=questions.earlier(),
    )


def mean_auc_at(evaluations: Evaluations, version: int) -> tuple[Estimate, float | None]:
    """Return the mean AUC over all test images, and that without training. A training owner must have reported one."""
    owners = _of_owners(evaluations, version, evaluations.clients)
    variance = _variance(evaluations, version, owners)
    if (pooled := evaluations.scores(version).auc) is not None:
        auc = ClassIntervals(evaluations, version).mean_auc(pooled, variance)
        return auc, evaluations.zero_shot_scores(version).auc
    before = [owner.zero_shot for owner in owners.values() if owner.zero_shot is not None]
    zero_shot = fmean(before) if len(before) == len(owners) else None
    return _without_classes(evaluations, version, owners, variance), zero_shot


class ClassIntervals:
    """The scores of each class with intervals, over the owners that report counts per class."""

    def __init__(self, evaluations: Evaluations, version: int) -> None:
        reported = evaluations.predictions.get(version, {})
        self._evaluations = evaluations
        self._version = version
        self._predictions = {owner: own for owner, own in reported.items() if owner in evaluations.clients}
        self._classes = class_scores(evaluations.classes, list(self._predictions.values()))
        self._images = sum(own.total for own in self._predictions.values())
        self._pairs = sum(evaluations.grouped_pairs(version, owner) for owner in self._predictions)
        self._has_labels = evaluations.objective == "multi_label"

    def of_classes(self) -> tuple[ScoresOfClass, ...]:
        """Return them in the order of the classes. Several labels are decided by their thresholds."""
        return tuple(map(self._of_class, self._classes, self._decisions(), strict=False))

    def mean_auc(self, value: float, variance: float) -> Estimate:
        """Return the mean over the labels with its interval."""
        sizes = [self._sizes(c) for c in self._classes if c.auc is not None and all(self._sizes(c))] or [(1.0, 1.0)]
        return mean_auc_interval(value, sizes, variance)

    def _decisions(self) -> list[Decisions]:
        _, taken, right = class_totals(self._predictions.values())
        at_one_half = [
            Decisions(THRESHOLD, c.images, self._others(c), right[place], taken[place] - right[place])
            for place, c in enumerate(self._classes)
        ]
        chosen = (self._has_labels and self._evaluations.decisions(self._version)) or at_one_half
        return [  # the counts at one half need no histograms, which policies may withhold
            plain if own.probability == THRESHOLD and not own.own + own.others else own
            for own, plain in zip(chosen, at_one_half, strict=False)
        ]

    def _of_class(self, scores: ClassScores, decided: Decisions) -> ScoresOfClass:
        """Where sites do not say how many pairs of images in one group a score rests on, all may count."""
        sizes, other_pairs = self._sizes(scores), self._pairs - scores.grouped_pairs
        return ScoresOfClass(
            name=scores.name,
            images=scores.images,
            sensitivity=share_interval(decided.right, decided.own, scores.grouped_pairs),
            specificity=share_interval(decided.others - decided.wrong, decided.others, other_pairs),
            precision=share_interval(decided.right, decided.right + decided.wrong, self._pairs),
            auc=auc_interval(scores.auc, *sizes) if scores.auc is not None and all(sizes) else None,
            threshold=decided.probability if self._has_labels else None,
            unknown=scores.unknown,
        )

    def _others(self, scores: ClassScores) -> int:
        return self._images - scores.images - scores.unknown

    def _sizes(self, scores: ClassScores) -> tuple[float, float]:
        """How many independent images those of a class and the others are worth."""
        other_pairs = self._pairs - scores.grouped_pairs
        return effective_size(scores.images, scores.grouped_pairs), effective_size(self._others(scores), other_pairs)


def _of_owners(evaluations: Evaluations, version: int, names: Collection[str]) -> dict[str, OwnerRanking]:
    facts, first = evaluations.facts.get(version, {}), evaluations.facts.get(0, {})
    return {
        name: OwnerRanking(zero_shot={**first.get(name, {}), **own}.get(ZERO_SHOT_AUC), final=own[AUC])
        for name, own in sorted(facts.items())
        if name in names and AUC in own
    }


def _variance(evaluations: Evaluations, version: int, owners: Collection[str]) -> float:
    """That of an AUC over all test images, from those of the owners. It covers labels that go together, and groups."""
    variances, sharing = (evaluations.reported(version, fact) for fact in (AUC_VARIANCE, "owners_per_group"))
    parts = [sharing.get(name, 1) * variances.get(name, 0.0) for name in owners]
    return float(sum(share**2 * part for share, part in zip(_shares(evaluations, owners), parts, strict=True)))


def _without_classes(
    evaluations: Evaluations, version: int, owners: dict[str, OwnerRanking], variance: float
) -> Estimate:
    """The mean of the owners by their numbers of test images, as if half of these had each label."""
    shares = _shares(evaluations, owners)
    value = sum(share * owner.final for share, owner in zip(shares, owners.values(), strict=True))
    units = sum(
        effective_size(evaluations.examples.get(name, 0), evaluations.grouped_pairs(version, name)) for name in owners
    )
    return auc_interval(min(1.0, value), max(1.0, units / 2), max(1.0, units / 2), variance)


def _shares(evaluations: Evaluations, owners: Collection[str]) -> Sequence[float]:
    images = [max(1.0, evaluations.examples.get(name, 0)) for name in owners]
    return [own / sum(images) for own in images]
