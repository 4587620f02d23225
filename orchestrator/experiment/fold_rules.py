"""When a run with `use_all_labels` must do without folds, or without a site that cannot fill them."""

from collections.abc import Iterable, Sequence

from quorate.schemas.experiment import Experiment
from quorate.schemas.messages import Description

MASKS_NEED_FOLDS = "masks hide the sums of a fold only if all owners add to them"
WITHOUT_ALL_LABELS = "a new run with use_all_labels: false can take it"

MOST_MASKED_CLASSES = 12
"""With SigLIP the first update then has 58 MB: below the limit of an invited key holder, and 47 s at 10 Mbit/s."""


def against_folds(experiment: Experiment, sites: Iterable[Description], older: Sequence[str], classes: int) -> str:
    """Return why a run that begins must do without `use_all_labels`; empty if it need not.

    older: the sites whose workers do not know a key of the experiment.
    """
    if older and experiment.use_all_labels:
        return f"{', '.join(older)} must be upgraded for use_all_labels"
    is_large = experiment.sites and experiment.model.inner_blocks and _has_masked_folds(experiment)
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
    return _has_masked_folds(experiment) and any(split.empty_folds or not split.cross_validated for split in training)


def _has_masked_folds(experiment: Experiment) -> bool:
    return bool(experiment.use_all_labels and experiment.secure_aggregation and not experiment.privacy)
