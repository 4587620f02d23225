"""The column of a table that says how each image came to be labelled.

`quorate label` writes it. A model chooses the images that it finds hard, so a score on them is too low. They may only
train. An empty cell marks a label that existed before, which keeps its role.
"""

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from quorate.schemas.policy import MASKS_MIN_COUNT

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


@dataclass(frozen=True)
class Tested:
    """How many labels a run tests on. Patients and chance can move all numbers but the first.

    drawn: those for the test. others: of the rest, in a plain split. with_folds, with_noise: the same in such runs.
    """

    drawn: int
    others: int
    with_folds: int
    with_noise: int

    def __str__(self) -> str:
        noisy = f", {self.with_noise:,} under noise" if self.with_noise < self.others else ""
        if 0 < self.drawn + self.others < MASKS_MIN_COUNT:
            noisy += ", none at the level masks"
        if self.drawn:
            return f"{self.drawn:,} test in every run, and so do about {self.others:,} of the others{noisy}"
        return f"about {self.others:,} will test{noisy}, or {self.with_folds:,} if the run can cross-validate"


def labels_tested(selections: Iterable[str]) -> Tested:
    """Return how many labels with these selections test, unless the data give a split."""
    counts = Counter(selections)
    fair = counts[RANDOM] + counts[""]
    others = min(fair // 2, round((fair + counts[ACTIVE]) / 5))
    return Tested(counts[TEST], others, others if counts[TEST] else fair, round(fair / 5))


def tested_with_masks(rows: Sequence[tuple[str, str]], fewest: int) -> tuple[int, list[str]]:
    """Return about how many labels test at a site with the level `masks`, and the classes too rare to learn from.

    rows: the class, empty if it is still open, and the selection of each label. fewest: the site's smallest count.
    """
    whole = labels_tested(selection for _, selection in rows)
    share = whole.others / max(1, sum(selection in (RANDOM, "") for _, selection in rows))
    tests = {ACTIVE: 0, TEST: 1}
    trains = {ACTIVE: 1, TEST: 0}
    total = Counter(name for name, _ in rows if name)
    training = dict.fromkeys(total, 0.0)
    for name, selection in rows:
        if name:
            training[name] += trains.get(selection, 1 - 2 * share)  # as many validate as test
    rare = sorted(name for name in total if (round(training[name]) or total[name]) < fewest)
    drawn = Counter(name for name, selection in rows if selection == TEST)
    tested = round(sum(tests.get(selection, share) for name, selection in rows if name not in rare))
    tested += sum(drawn[name] for name in rare if drawn[name] >= fewest)
    return (tested if tested >= fewest else 0), rare
