"""When folds are worth their cost, and when a run must do without them, or without a site that cannot fill them.

The sites that answer at the start decide this. If a single site keeps its split, its validation images help to choose
the settings, and its test images test the delivered model. After a cross-validated run, only its new images can do so.

With `evaluate.error_rate`, the validation images stay out of the folds, and all of them certify the rate. With
`start_from` half of them do, and the others help to choose the settings. `masked_folds` has the rule on rare classes.
"""

from collections.abc import Collection, Iterable

from quorate.schemas.experiment import Experiment
from quorate.schemas.messages import Description, Split
from quorate.schemas.splits import EarlierRun

MASKS_NEED_FOLDS = "masks hide the sums of a fold only if all owners add to them"
PLAIN_SPLIT = "all owners keep the plain split, without folds"
WITHOUT_ALL_LABELS = "a new run with use_all_labels: false can take it"

MOST_MASKED_CLASSES = 12
"""With SigLIP the first update then has 39 MB, which an invited key holder still takes."""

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

    With privacy there are no folds to save. After a cross-validated run, only folds can test its images again.
    """
    if not experiment.chooses_folds or experiment.privacy or (earlier and earlier.has_folds):
        return ""
    images, training = sum(split.images for split in owners), sum(split.train > 0 for split in owners)
    inner = experiment.model.inner_blocks
    return too_large_for_folds(images=images, classes=classes, owners=training, has_inner_blocks=inner)


def against_folds(experiment: Experiment, sites: Iterable[Description], classes: int) -> str:
    """Return why a run that begins must do without `use_all_labels`; empty if it need not."""
    is_large = experiment.sites and experiment.model.inner_blocks and has_masked_folds(experiment)
    if is_large and classes > MOST_MASKED_CLASSES:
        return f"with masks and inner blocks, the folds of more than {MOST_MASKED_CLASSES} classes are too large"
    unfit = [site.site or "the pool" for site in sites if _lacks_folds(experiment, site)]
    return f"{', '.join(unfit)} cannot fill all folds, and {MASKS_NEED_FOLDS}" if unfit else ""


def against_late_site(experiment: Experiment, site: Description) -> str:
    """Return why a site cannot join a run that has begun; empty if it can."""
    if _lacks_folds(experiment, site):
        return f"it cannot fill all folds, and {MASKS_NEED_FOLDS}; {WITHOUT_ALL_LABELS}"
    return ""


def _lacks_folds(experiment: Experiment, site: Description) -> bool:
    """Whether a client would add nothing to the sums of some fold, so that masks would not hide those of others."""
    training = (split for split in site.clients.values() if split.train)
    return has_masked_folds(experiment) and any(split.empty_folds or not split.cross_validated for split in training)


def has_masked_folds(experiment: Experiment) -> bool:
    """Whether the experiment asks for folds and masks."""
    return bool(experiment.use_all_labels and experiment.secure_aggregation and not experiment.privacy)
