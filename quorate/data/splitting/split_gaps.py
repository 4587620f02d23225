"""What weakens the test of some owners: classes and owners that it cannot cover, and the changes of a review."""

from collections.abc import Iterable
from itertools import compress

import numpy as np

from quorate.data.images import Images, Indices
from quorate.data.splitting.group_split import units_of
from quorate.data.splitting.owners import Owner, Owners
from quorate.schemas.experiment import Experiment
from quorate.schemas.scores.review import Review, ReviewCounts
from quorate.schemas.scores.untested import Cause, Gaps, SiteTest
from quorate.schemas.splits import FOLDS


def site_test(owners: Owners, experiment: Experiment) -> SiteTest:
    """Describe the test images of these owners. A run that only scores a model has no split, and so no gaps."""
    only_scores = experiment.evaluate.all_images
    is_private = bool(experiment.privacy and experiment.privacy.is_per_unit)
    gaps = None if only_scores else find_gaps(owners, has_earlier=bool(experiment.start_from), is_private=is_private)
    tested = [(owner.images, owner.parts.tested) for owner in (owners.clients | owners.held_out).values()]
    return SiteTest(classes=owners.classes, review=review_counts(tested, ignores_split=only_scores), gaps=gaps)


def review_counts(tested: Iterable[tuple[Images, Indices]], *, ignores_split: bool) -> ReviewCounts:
    """Count what a review has done. tested: parts of one data set, with their tests.

    ignores_split: images that a given split keeps for training are tested too.
    """
    count = changed = left_out = 0
    uncounted = False
    for images, indices in tested:
        uncounted |= images.has_uncounted_review
        count += len(indices)
        changed += sum(images.corrected[i] for i in indices.tolist()) if images.corrected else 0
        left_out = images.dropped - (0 if ignores_split else images.dropped_from_training)  # the same in all parts
    return ReviewCounts(tested=count, changed=changed, left_out=left_out, uncounted=uncounted)


def review_of(images: Images, scored: Indices) -> Review | None:
    """Return what a review has done to images that are scored whatever their split; None if nothing."""
    review = Review(**dict(review_counts([(images, scored)], ignores_split=True)))
    return review if review.has_shaped_the_test else None


def find_gaps(owners: Owners, *, has_earlier: bool = False, is_private: bool = False) -> Gaps:
    """Find what the split lacks. has_earlier: it follows that of an earlier run. is_private: chance draws each part."""
    everyone, clients = list((owners.clients | owners.held_out).values()), list(owners.clients.values())
    causes: dict[str, Cause] = {name: "learned" for name, own in owners.held_out.items() if not len(own.parts.test)}
    for owner in (owner for owner in clients if not len(owner.parts.tested)):
        causes[owner.name] = _cause(owner, owners, has_earlier=has_earlier, is_private=is_private)

    def counts(parts: Iterable[tuple[Owner, Indices]]) -> Indices:
        zeros = np.zeros(len(owners.classes), dtype=np.int64)
        return sum((_class_counts(owner.images, part) for owner, part in parts), zeros)

    trained = counts((owner, owner.parts.train) for owner in clients)
    turns = [(owner, turn) for owner in clients for turn in owner.parts.scored_turns]
    one_fold: dict[str, int] = {}
    for fold in range(FOLDS):
        inside = counts((owner, turn.whole) for owner, turn in turns if fold in turn.left_out)
        one_fold |= dict.fromkeys(compress(owners.classes, (inside == trained) & (trained > 0)), fold)
    return Gaps(
        owners=causes,
        without_test=tuple(compress(owners.classes, counts((owner, owner.parts.tested) for owner in everyone) == 0)),
        without_training=tuple(compress(owners.classes, trained == 0)),
        one_fold=one_fold,
        chosen=tuple(owner.name for owner in everyone if owner.images.has_chosen and not owner.images.may_test.any()),
    )


def _class_counts(images: Images, part: Indices) -> Indices:
    if images.objective == "single_label":  # `take` would copy all paths
        return np.bincount(images.labels[part], minlength=len(images.classes))
    return images.take(part).class_counts()


def _cause(owner: Owner, owners: Owners, *, has_earlier: bool, is_private: bool) -> Cause:
    is_given = owners.has_given_split
    if is_given and "test" not in owner.images.parts:
        return "given"
    if is_given and owners.not_tested:
        return "learned"
    if len(set(units_of(owner.images))) < 2 and not is_given:
        return "few"
    return "start_from" if has_earlier else "privacy" if is_private else "few"
