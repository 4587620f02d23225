"""When folds are worth their cost. A run with exact masked sums has none.

The sites that answer at the start decide this. If a single site keeps its split, its validation images help to choose
the settings, and its test images test the delivered model. After a cross-validated run, only its new images can do so.

With `evaluate.error_rate`, the validation images stay out of the folds, and all of them certify the rate. With
`start_from` half of them do, and the others help to choose the settings.
"""

from collections.abc import Collection

from quorate.protection.choice import protection_of
from quorate.schemas.experiment import Experiment
from quorate.schemas.messages import Split
from quorate.schemas.splits import EarlierRun

PLAIN_SPLIT = "all owners keep the plain split, without folds"

MOST_CROSS_VALIDATED, MOST_CLASSES_IN_FOLDS = 5000, 20
"""More images gain little from cross-validation, and with more classes its updates are large."""

MOST_OWNERS_TIMES_CLASSES = 300
"""With folds and the inner blocks of SigLIP, a round then moves 500 MB."""


def too_large_for_folds(*, images: int, classes: int, owners: int, has_inner_blocks: bool) -> str:
    """Return why folds are not worth their cost; empty if they are. A number that is not known is 0."""
    if images > MOST_CROSS_VALIDATED:
        return f"{images:,} images gain little from folds"
    if classes > MOST_CLASSES_IN_FOLDS:
        return f"the folds of {classes:,} classes are large"
    if has_inner_blocks and owners * classes > MOST_OWNERS_TIMES_CLASSES:
        return f"the folds of {owners:,} owners with {classes} classes are large"
    return ""


def against_auto(experiment: Experiment, owners: Collection[Split], classes: int, earlier: EarlierRun | None) -> str:
    """Return why `use_all_labels: auto` means false for these owners; empty if it means true, or is not set.

    Some protections have no folds to save. After a cross-validated run, only folds can test its images again.
    """
    if not (experiment.chooses_folds and protection_of(experiment).makes_folds) or (earlier and earlier.has_folds):
        return ""
    images, training = sum(split.images for split in owners), sum(split.train > 0 for split in owners)
    inner = experiment.model.inner_blocks
    return too_large_for_folds(images=images, classes=classes, owners=training, has_inner_blocks=inner)
