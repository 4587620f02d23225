"""Warns of a masked run whose folds could isolate a rare class. Only stored runs are like that."""

from collections.abc import Iterator

from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.migrations import behaviours
from quorate.schemas.names import first_names, reading
from quorate.schemas.scores.untested import Gaps, SiteTest
from quorate.schemas.splits import FOLDS_ISOLATE

_MOST_NAMED = 6


def warnings(evaluations: Evaluations) -> Iterator[str]:
    """Yield a warning if the journal shows such a class. It does not show one that is in two to four folds."""
    experiment = evaluations.experiment
    has_folds = any(split.get("cross_validated") for split in evaluations.clients.values())
    is_unchecked = behaviours.ignores_unfilled_folds(evaluations.code_version)
    if not (has_folds and is_unchecked and experiment.get("secure_aggregation")) or evaluations.early_start.is_own_copy:
        return
    noun, sites_per_test = ("sites", 1) if experiment.get("sites") else ("owners", len(evaluations.clients))
    tests = evaluations.tests.values()
    trained = set[str]().union(*map(_trained, tests))
    spread = [_trained(test) - set(map(reading, (test.gaps or Gaps()).one_fold)) for test in tests]
    rare = {key for key in trained if sites_per_test * sum(key in keys for keys in spread) < 3}
    if names := [name for name in evaluations.classes if reading(name) in rare]:
        yield (
            f"this run keeps its folds, but a new one would have none: fewer than three {noun} have images of "
            f"{first_names(names, _MOST_NAMED)} in every fold, so {FOLDS_ISOLATE}"
        )


def _trained(test: SiteTest) -> set[str]:
    return set(map(reading, test.classes)) - set(map(reading, (test.gaps or Gaps()).without_training))
