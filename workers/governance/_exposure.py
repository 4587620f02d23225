"""Tells the owner of a site what may leave it, and what the sums of `logistic` and `cca` show of its images."""

from collections.abc import Collection, Iterator

from quorate.schemas.disclosure import MOST_REVEALING, ExperimentJson, in_words, kinds
from quorate.schemas.experiment import Experiment, SiteData
from quorate.schemas.objective import DEFAULT_METHODS
from quorate.schemas.policy import Policy
from quorate.schemas.privacy import NOISY_UPDATES

SHOWS = "show whether an image was trained on, and its label, to anybody who has the sums and that image"

MASKS_DO_NOT_HELP = "masks do not prevent that: they only add the images of other sites to the sum"

CLEAN_CAPTIONS = "privacy per image does not work with captions, so remove names and other secrets from them"


CERTAIN_UP_TO = 1000
LABELS_READ = {2000: 95, 5000: 75}
"""By the training images in a sum, the most labels in percent that `benchmarks.photos.membership` has read.

docs/privacy.md has the whole table.
"""

LABELS_READ_FROM_FOLDS = 85
"""The same for 5,000 images with cross-validation. docs/privacy.md has it too."""


def may_leave(site: SiteData, *, has_captions: bool) -> list[str]:
    """What leaves in the most revealing run that the site works for, without what it withholds there."""
    return in_words(_most_revealing(site, has_captions=has_captions), site.policy)


def may_leave_in_brief(site: SiteData, *, has_captions: bool) -> str:
    """The same by kind."""
    return ", ".join(kinds(_most_revealing(site, has_captions=has_captions), site.policy))


def _most_revealing(site: SiteData, *, has_captions: bool) -> ExperimentJson:
    policy = site.policy
    required = {
        "privacy": {"unit": policy.unit} if policy.epsilon else None,
        "secure_aggregation": policy.needs_masks or site.key_holder,
    }
    # Such a site refuses other objectives, and this one allows no thresholds and no other score.
    captions = {"objective": "captions", "evaluate": {"noisy_scores": True}} if has_captions else {}
    return {**MOST_REVEALING, **required, **captions}


def of_updates(experiment: Experiment, sends: str) -> str:
    """What the updates of a run hold. sends: the method's own text, which tells of noise only in a private form."""
    return NOISY_UPDATES if experiment.unit_privacy and not experiment.method_profile.private_form_of else sends


def of_policy(policy: Policy, counts: Collection[int], unit: str) -> Iterator[str]:
    """The sentences for any run that the policy allows. counts: each client's training images. unit: in words."""
    if policy.level == "noise":
        yield f"this site's policy requires privacy per {unit}, which limits what updates show"
        return
    yield f"the updates of the default method, logistic, are sums: they {SHOWS}"
    if policy.methods is not None and DEFAULT_METHODS["single_label"] not in policy.methods:
        yield "this site's policy does not allow logistic, but no method hides its images without privacy"
    else:
        yield from of_sums(counts)
        yield from of_folds(policy)


def of_captions(policy: Policy) -> Iterator[str]:
    """The same for a site with captions. The figures are those of `benchmarks.photos.captions`."""
    if policy.level == "noise":
        yield "this site's policy does not allow cca, the default method for captions, because its sums have no noise"
        return
    yield (
        "the updates of cca, the default method for captions, are sums: anybody who has them and an image can tell "
        "whether it was used for training or validation, and can pick its caption from a list"
    )
    is_unlisted = policy.methods and DEFAULT_METHODS["captions"] not in policy.methods
    if not policy.cross_validation or is_unlisted:
        yield "this site's policy does not allow cca, but no method hides its images and captions without privacy"
        return
    yield "in a trial, sums of up to 1,900 images gave away nearly every image and caption"
    yield MASKS_DO_NOT_HELP
    yield CLEAN_CAPTIONS


def of_sums(counts: Collection[int]) -> Iterator[str]:
    """How much the sums show, and what helps. counts: as above; empty if they are unknown."""
    if counts:
        who = "this site" if len(counts) == 1 else "the smallest owner at this site"
        yield f"{who} has {min(counts):,} training image{'s' * (min(counts) != 1)}; {_trial(min(counts))}"
    yield MASKS_DO_NOT_HELP
    yield "privacy per image or patient limits it, and a small epsilon protects more; `policy: {epsilon: 3}` demands it"


def of_folds(policy: Policy) -> Iterator[str]:
    """What changes in a run with `use_all_labels`."""
    if not policy.allows_folds:
        yield "this site keeps its validation and test images out of the sums, also in a run with use_all_labels"
        return
    yield (
        "with use_all_labels, the test images enter the sums too, and the sums of each fifth of the images can be "
        f"worked out; in the trial, 5,000 images then gave away {LABELS_READ_FROM_FOLDS} % of their labels instead of "
        f"{LABELS_READ[5000]} %. `policy: {{cross_validation: false}}` prevents that"
    )


def _trial(count: int) -> str:
    """The trial with the next larger sum, so that a site is not alarmed by the figure of a smaller one."""
    if count <= CERTAIN_UP_TO:
        return f"in a trial with SigLIP, sums of up to {CERTAIN_UP_TO:,} gave away nearly every image and label"
    images = min((size for size in LABELS_READ if size >= count), default=max(LABELS_READ))
    return (
        f"the leak fades with more images, but does not end: in a trial with SigLIP, a sum of {images:,} gave away up "
        f"to {LABELS_READ[images]} % of the labels, where guessing gets 25 %"
    )
