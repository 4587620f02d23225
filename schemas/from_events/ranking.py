"""How well a version ranks the images of several labels, with intervals that count patients."""

from collections.abc import Collection, Sequence
from dataclasses import replace
from statistics import fmean

from quorate.schemas.from_events._questions import Answers
from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.scores._scored import ScoresOfClass
from quorate.schemas.scores.intervals import Estimate, effective_size
from quorate.schemas.scores.ranking import AUC, AUC_VARIANCE, ZERO_SHOT_AUC, OwnerRanking, Ranking
from quorate.schemas.scores.tally import Tally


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
        labels=classes_at(evaluations, version),
        own_images=questions.question("own_images"),
        other_owners=questions.question("other_owners"),
        personal=questions.question("personal") if evaluations.spec.get("personal") else None,
        earlier=questions.earlier(),
    )


def mean_auc_at(evaluations: Evaluations, version: int) -> tuple[Estimate, float | None]:
    """Return the mean AUC over all test images, and that without training. A training owner must have reported one."""
    owners = _of_owners(evaluations, version, evaluations.clients)
    tally = tally_at(evaluations, version)
    if auc := tally.mean_auc:
        return auc, evaluations.zero_shot_scores(version).auc
    before = [owner.zero_shot for owner in owners.values() if owner.zero_shot is not None]
    zero_shot = fmean(before) if len(before) == len(owners) else None
    value = sum(share * own.final for share, own in zip(_shares(evaluations, owners), owners.values(), strict=True))
    images = sum(evaluations.examples.get(owner, 0) for owner in owners)
    units = effective_size(images, sum(evaluations.grouped_pairs(version, owner) for owner in owners))
    return tally.auc_around(value, units), zero_shot


def tally_at(evaluations: Evaluations, version: int) -> Tally:
    """Return the counts of the training owners that report them per class."""
    reported = evaluations.predictions.get(version, {}).items()
    parts = [(own, evaluations.grouped_pairs(version, name)) for name, own in reported if name in evaluations.clients]
    variance = _variance(evaluations, version, sorted(evaluations.reported(version, AUC)))
    return Tally(evaluations.classes, parts, evaluations.objective == "multi_label", variance)


def classes_at(evaluations: Evaluations, version: int) -> tuple[ScoresOfClass, ...]:
    """Return the scores of each class. Several labels are decided by their thresholds."""
    tally = tally_at(evaluations, version)
    return replace(tally, chosen=evaluations.decisions(version) if tally.has_labels else ()).classes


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


def _shares(evaluations: Evaluations, owners: Collection[str]) -> Sequence[float]:
    images = [max(1.0, evaluations.examples.get(name, 0)) for name in owners]
    return [own / sum(images) for own in images]
