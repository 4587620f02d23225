"""A comparison goes by the score over all test images. Its intervals cover the seeds and the images."""

import csv
import math

import numpy as np
import pytest

from quorate.reports.comparison import compare
from quorate.reports.comparison_estimates import Score, over_seeds
from quorate.reports.comparison_files import as_csv, as_latex
from quorate.schemas.from_events._image_sets import digests
from quorate.schemas.scores.intervals import wilson
from quorate.schemas.splits import SplitRecord
from tests.support.comparisons import event, shown
from tests.support.product import Experiment

T2 = 4.303
"""Student's t, two-sided 95 %, with two degrees of freedom."""


def run(seed, right, method="fedavg", *, tested="a", central=None, free="z", code=None):
    """Ann has 98 of 100 test images, and gets `right` of them right. Bob has two, and none. tested: names them."""
    choice = {"name": method} if isinstance(method, str) else method
    asked = Experiment(name="toy", seed=seed, sites=("ann", "bob"), method=choice)
    keys = {"train": "".join(8 * c for c in "abcde" if c != tested), "test": 8 * tested, "free": 8 * free}
    clients = {"ann": {"train": 392, "test": 98}, "bob": {"train": 8, "test": 2}}
    held_out = [] if central is None else ["central-test"]
    return [
        event("started", 1.0, 0, experiment=asked.model_dump(mode="json"), plugin_code=code or {}),
        event("described", 1.0, 0, clients=clients, held_out=held_out, **digests(SplitRecord(keys=keys))),
        event("closed", 6.0, 1, lags={}, counted=1, weights={}, without=[], updates=[("ann", 0)]),
        event("evaluated", 7.0, 1, "ann", accuracy=right / 98, examples=98),
        event("evaluated", 7.0, 1, "bob", accuracy=0.0, examples=2),
        *(event("evaluated", 7.0, 1, name, accuracy=central, examples=400) for name in held_out),
        event("finished", 8.0, 1, status="finished", reason=""),
    ]


def test_the_headline_counts_images_and_not_owners():
    found = compare({f"r{seed}": run(seed, right) for seed, right in enumerate((80, 82, 84))})
    (group,) = found.groups
    assert group.estimates["headline"].mean == pytest.approx(0.82) and group.images == {"headline": 100}
    assert group.estimates["mean"].mean == pytest.approx(82 / 98 / 2)
    first_figures = next(line for line in shown(found) if line.startswith("fedavg"))
    assert first_figures.split()[:4] == ["fedavg", "3", "100", "82.0"]


def test_seeds_that_agree_on_the_same_test_images_are_no_surer_than_one():
    one = compare({"x": run(0, 80)}).groups[0].estimates["headline"]
    three = compare({f"r{seed}": run(seed, 80) for seed in range(3)}).groups[0].estimates["headline"]
    assert (one.low, one.high) == pytest.approx(wilson(80, 100)) == (three.low, three.high)


def test_a_difference_is_paired_by_seed_and_has_the_margins_of_seeds_and_images():
    runs = {}
    for seed, (before, after) in enumerate(((40, 59), (50, 70), (60, 81))):
        runs[f"a{seed}"] = run(seed, before, tested="abc"[seed])
        runs[f"b{seed}"] = run(seed, after, "fedclip", tested="abc"[seed])
    found = compare(runs)
    difference = found.differences[0].estimates["headline"]
    of_seeds = T2 * 0.01 / math.sqrt(3)  # of 19, 20 and 21 points
    of_images = 1.96 * math.sqrt((0.5 * 0.5 + 0.7 * 0.3) / 300)  # three seeds have tested 300 of the 500 images
    assert difference.mean == pytest.approx(0.2)
    assert (difference.high - difference.low) / 2 == pytest.approx(math.hypot(of_seeds, of_images), abs=0.004)
    assert shown(found)[0].startswith("fedclip is better than fedavg (+20.0 points")


def test_one_seed_gives_a_difference_with_the_interval_of_its_test_images():
    found = compare({"x": run(0, 80), "y": run(0, 83, "fedclip")})
    difference = found.differences[0].estimates["headline"]
    assert difference.seeds == 1 and difference.low < -0.05 < 0.1 < difference.high
    assert "better" not in " ".join(shown(found)) and "one seed" in " ".join(shown(found))


def test_runs_on_other_test_images_get_no_difference():
    assert not compare({"x": run(0, 50), "y": run(0, 90, "fedclip", tested="b")}).differences


def test_a_central_test_set_is_comparable_although_the_splits_differ():
    first = run(0, 50, central=0.6)
    found = compare({"x": first, "y": run(0, 90, "fedclip", tested="b", central=0.7)})
    assert {test: e.mean for test, e in found.differences[0].estimates.items()} == {"central_test": pytest.approx(0.1)}
    assert "central" in found.notes[0] and "not comparable" not in " ".join(shown(found))
    other = compare({"x": first, "y": run(0, 90, "fedclip", central=0.7, free="y")})
    assert not other.differences and "not comparable" in other.notes[0]


def test_groups_of_one_method_are_named_by_what_differs():
    runs = {f"r{lr}": run(0, 50, {"name": "fedavg", "params": {"lr": lr}}) for lr in (0.1, 0.2)}
    edited = {f"e{code}": run(0, 50, "mine:Mine", code={"mine:Mine": 12 * code}) for code in "ab"}
    assert list(compare(runs | edited).names.values()) == ["fedavg lr=0.1", "fedavg lr=0.2", "Mine 1", "Mine 2"]


def test_names_stay_text_in_csv_and_latex():
    found = compare({"x": run(0, 50), "y": run(0, 40, "fedclip")})
    hostile = found.groups[1].model_copy(update={"name": "=a_b & \\input{x} 5%\n[c]"})
    found = found.model_copy(update={"groups": (found.groups[0], hostile)})
    _, row = csv.DictReader(as_csv(found).splitlines(keepends=True))
    assert row["method"].startswith("'=a_b") and float(row["difference"]) == pytest.approx(-0.1)
    (line,) = [line for line in as_latex(found).splitlines() if line.startswith("=")]
    assert line.startswith(r"=a\_b \& \textbackslash{}input\{x\} 5\% {[}c] & 1 & 100 & 40.0") and "$-$10.0" in line


@pytest.mark.parametrize(
    ("seeds", "pool", "of_training"), [(1, 200, 0.0), (3, 200, 0.0), (3, 200, 0.03), (10, 1000, 0.0)]
)
def test_at_most_one_in_twenty_intervals_misses_the_true_difference(seeds, pool, of_training):
    """Each seed tests on 200 images of a pool. The two methods err independently, which is the hardest case."""
    generator = np.random.default_rng(0)

    def score(right):
        low, high = wilson(right.sum(), 200)
        return Score(right.mean(), right.mean() - low, high - right.mean())

    def misses():
        ease = generator.random((2, pool))
        tests = (ease[:, generator.choice(pool, 200, replace=False)] for _ in range(seeds))
        scores = [score(a < generator.normal(0.8, of_training)).minus(score(b < 0.7)) for a, b in tests]
        found = over_seeds(scores, 200 / pool, lowest=-1)
        return not found.low <= 0.1 <= found.high

    assert sum(misses() for _ in range(1000)) <= 50 + 2 * math.sqrt(1000 * 0.05 * 0.95)
