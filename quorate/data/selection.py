"""The column of a table that says how each image came to be labelled.

`quorate label` writes it. A model chooses the images that it finds hard, so a score on them is too low. They may only
train. An empty cell marks a label that existed before, which keeps its role.
"""

from collections import Counter
from collections.abc import Iterable

SELECTION_COLUMN = "selection"
RANDOM = "random"
"""The image came from a random order that was fixed beforehand. It may test, validate and calibrate."""
TEST = "test"
"""The image came from that order too, for the test alone. No model learns from it or from its patient."""
ACTIVE = "active"
"""A model chose the image. It may only train."""
WORDS = (RANDOM, TEST, ACTIVE)

GROUP_COLUMN = "group"
"""The column of the patients in such a table."""


def what_tests(selections: Iterable[str]) -> str:
    """Return how many labels with these selections a run tests on. Groups can move the numbers that Quorate splits."""
    counts = Counter(selections)
    fair = counts[RANDOM] + counts[""]
    split = min(fair // 2, round((fair + counts[ACTIVE]) / 5))
    if counts[TEST]:
        said = f"{counts[TEST]:,} test in every run, and so do about {split:,} of the other labels"
    else:
        said = f"about {split:,} will test, or {fair:,} in a run that cross-validates, which masks can rule out"
    noisy = round(fair / 5)
    if noisy < split:
        said += f"; under noise, {noisy:,} in place of {split:,}"
    return said
