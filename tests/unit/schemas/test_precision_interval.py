"""The interval of an average precision."""

import pytest

from quorate.schemas.scores.class_scores import LabelCounts, Predictions
from quorate.schemas.scores.histograms import Histogram
from quorate.schemas.scores.intervals import wilson
from quorate.schemas.scores.tally import Tally


@pytest.mark.parametrize(("own", "others"), [(5, 100), (100, 5)])
def test_a_perfect_ranking_is_only_as_sure_as_its_smaller_side(own, others):
    predictions = Predictions(
        images=own + others,
        labels={0: LabelCounts(images=own, taken=own, right=own, average_precision=1)},
        auc={0: 1},
        histograms={0: Histogram(own={1: own}, others={-1: others})},
    )
    found = Tally(["a"], [(predictions, 0)], has_labels=True).average_precision(0)
    assert (found.value, found.low) == pytest.approx((1, wilson(5, 5)[0]))


def test_the_lower_bound_does_not_count_a_hit_in_its_own_precision():
    histogram = Histogram(own={3: 1, 1: 1}, others={4: 1, 2: 1, -1: 98})
    value, without_itself = (1 / 2 + 2 / 4) / 2, (0 / 1 + 1 / 3) / 2
    counts = LabelCounts(images=2, taken=4, right=2, average_precision=value)
    predictions = Predictions(images=102, labels={0: counts}, auc={0: 0.985}, histograms={0: histogram})
    found = Tally(["a"], [(predictions, 0)], has_labels=True).average_precision(0)
    assert (found.value, found.low) == pytest.approx((value, wilson(2 * without_itself, 2)[0]))
