"""The first release that knows each feature. No other module compares the releases of two programs.

The comment of a row says what happens without the feature. `worker_needs` has that for the keys of an experiment.
"""

import re
from dataclasses import dataclass

MINORS = 10_000


def release_of(version: str) -> int:
    """Return a number that grows with the release: 37 for 0.37.2, 10000 for 1.0.0, and 0 for any other text."""
    found = re.match(r"(\d{1,4})\.(\d{1,4})\b", version)
    return MINORS * int(found[1]) + int(found[2]) if found else 0


def is_older(version: str, other: str) -> bool:
    """Whether the first version is of an earlier release; False if it is unknown."""
    return 0 < release_of(version) < release_of(other)


@dataclass(frozen=True)
class Since:
    """The first release with a feature. lacked_by: the versions of that release that do not have it yet."""

    release: str
    lacked_by: tuple[str, ...] = ()

    def is_known_to(self, peer: str | int | None) -> bool:
        """peer: a version, or its `release_of`. None is this version, and programs before 0.2 give an empty one."""
        if peer in self.lacked_by:
            return False
        if isinstance(peer, str):
            peer = (release_of(peer) or None) if peer else 0
        return peer is None or peer >= release_of(self.release)


# What a run needs of a worker.
LACKING_SITES = Since("0.36")  # no site is told whom an early model lacks
SHORT_TASKS = Since("0.37")  # the site keeps whole tasks
SECOND_DELIVERY = Since("0.37")  # a resumed run does not send it the model again, which would replace its scores
PACKED_SUMS = Since("0.37")  # split numbers take 96 bits
WIDE_SUMS = Since("0.38")  # the run splits its masked numbers, and warns
NOTICES = Since("0.38")  # the coordinator must tell the owner; an older loop gets no demand and no digests
FULL_PRECISION = Since("0.39")  # the last bits of its masked numbers have a pattern, and the run warns

# What a worker needs of the loop. It leaves these out of its messages to an older one.
UNREADABLE = Since("0.2")
DEVICE = Since("0.3")
PREDICTIONS = Since("0.3", lacked_by=("0.3.0",))
HISTOGRAMS = Since("0.3", lacked_by=("0.3.0", "0.3.0+2"))  # and the baselines
SPLIT_RECORD = Since("0.4")
REFUSALS = Since("0.6")
STACKS = Since("0.7")
COMPARISONS = Since("0.8")
FLAGS = Since("0.9")
GROUPED_DOUBT = Since("0.10")
UNKNOWN_LABELS = LONG_LISTINGS = Since("0.19")
SITE_TESTS = RELABELLED = Since("0.21")
EARLY_SCORES = Since("0.23")
CLIENT_CLASSES = Since("0.25")
TRIAL_SEEDS = Since("0.32")
FOLD_DOUBT = VISITOR_COUNTS = Since("0.33")
TIME_LEFT = SITE_RELEASE = Since("0.36")
POOL_RELEASE = Since("0.37")
RECALLS = Since("0.38")
FILLED_FOLDS = Since("0.39")  # and a site with a rare class keeps its plain split
SHARED_TESTS = Since("0.39")
IMAGE_CHANGES = Since("0.39")
CHOSEN_IMAGES = Since("0.39")  # the scores leave them out all the same

# What a stored run has done. The report of an older one stays as it was.
CONSTANTS_ONCE = Since("0.31")
TWO_CLASS_TEMPERATURE = Since("0.37")
