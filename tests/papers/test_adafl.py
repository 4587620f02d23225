"""AdaFL (arXiv 2108.05765) against its invariants, numbers derived here."""

from collections import Counter
from pathlib import Path
from random import Random
from typing import Any

import pytest
import torch
from hypothesis import given
from hypothesis import strategies as st

from quorate import ConfigError
from quorate.orchestrator.selectors.adafl import AdaFL
from quorate.orchestrator.selectors.uniform import Uniform
from quorate.plugin import Choice
from tests.support.product import load, plan
from tests.support.small_runs import SYNC, small
from tests.support.toys import paint

EQUAL = dict.fromkeys("abcd", 10)


def adafl(sizes: dict[str, int] | None = None, **params: Any) -> AdaFL:
    made: AdaFL = load("quorate.orchestrator.selectors", Choice(name="adafl", params=params))
    made.load({})
    made.meet(EQUAL if sizes is None else sizes)
    return made


def w(*numbers: float) -> dict[str, torch.Tensor]:
    return {"w": torch.tensor(numbers, dtype=torch.float32)}


def test_scores_begin_as_shares_of_images_and_a_newcomer_gets_its_share() -> None:
    made = adafl({"a": 30, "b": 10})
    assert made.scores == {"a": 0.75, "b": 0.25}
    made.meet({"a": 30, "b": 10, "c": 40})
    assert made.scores == pytest.approx({"a": 0.375, "b": 0.125, "c": 0.5})


def test_one_update_of_the_scores_by_hand() -> None:
    # a and b counted, 0.25 each: P = 0.5. Step (1, 0); a's delta (4, 4) is 5 away, b's (1, 0) is 0 away. alpha 0.9:
    # a: 0.225 + 0.1 * 0.5 * 1 = 0.275, b: 0.225 + 0 = 0.225.
    made = adafl()
    made.observe({"a": w(4, 4), "b": w(1, 0)}, w(1, 0))
    assert made.scores == pytest.approx({"a": 0.275, "b": 0.225, "c": 0.25, "d": 0.25})


def test_renormalised_the_others_scores_shrink() -> None:
    # As above with P = 1: a: 0.225 + 0.1 = 0.325, b: 0.225, c and d 0.25; by their sum, 1.05.
    made = adafl(mass="renormalise")
    made.observe({"a": w(4, 4), "b": w(1, 0)}, w(1, 0))
    assert made.scores == pytest.approx({"a": 0.325 / 1.05, "b": 0.225 / 1.05, "c": 0.25 / 1.05, "d": 0.25 / 1.05})
    made.observe({}, {})
    assert sum(made.scores.values()) == pytest.approx(1)


@given(seed=st.integers(0, 10**6), alpha=st.floats(0.1, 0.99))
def test_scores_stay_positive_and_sum_to_one_and_nobody_elses_moves(seed: int, alpha: float) -> None:
    made, draw = adafl({c: 1 + i for i, c in enumerate("abcdefgh")}, alpha=alpha), torch.Generator().manual_seed(seed)
    for _ in range(20):
        before, chosen = dict(made.scores), made.pick(sorted(made.scores), 3, Random(seed))
        made.observe({c: {"w": torch.randn(4, generator=draw)} for c in chosen}, w(0, 0, 0, 0))
        assert sum(made.scores.values()) == pytest.approx(1, abs=1e-9)
        assert all(p > 0 for p in made.scores.values())
        assert all(made.scores[c] == before[c] for c in before if c not in chosen), "bit for bit"


def test_the_farther_the_higher_and_equal_distances_change_nothing() -> None:
    made = adafl()
    made.observe({"a": w(1, 0), "b": w(2, 0), "c": w(3, 0)}, w(0, 0))
    assert made.scores["a"] < made.scores["b"] < made.scores["c"]
    same = adafl()
    same.observe({"a": w(1, 0), "b": w(0, 1), "c": w(-1, 0)}, w(0, 0))
    assert same.scores == pytest.approx(dict.fromkeys("abcd", 0.25))
    # Unequal scores move towards an equal share of what both had, 0.4 and 0.1: by a tenth of the way to 0.25.
    uneven = adafl({"a": 40, "b": 10, "c": 50})
    uneven.observe({"a": w(1, 0), "b": w(0, 1)}, w(0, 0))
    assert uneven.scores == pytest.approx({"a": 0.385, "b": 0.115, "c": 0.5})


def test_with_alpha_1_the_scores_never_move() -> None:
    made = adafl(alpha=1)
    made.observe({"a": w(9, 9), "b": w(0, 0)}, w(0, 0))
    assert made.scores == dict.fromkeys("abcd", 0.25)


def test_the_fraction_grows_in_stages_and_stays_within_the_clients() -> None:
    # 20 clients, 0.1 to 0.5 in 5 stages over 10 versions: 2, 2, 4, 4, 6, 6, 8, 8, 10, 10 and then 10.
    made, found = adafl({f"c{i:02}": 1 for i in range(20)}, over=10), []
    for _ in range(12):
        found.append(made.asked())
        made.observe({}, {})
    assert found == [2, 2, 4, 4, 6, 6, 8, 8, 10, 10, 10, 10]
    assert adafl(start=0.01, end=0.01).asked() == 1
    assert adafl({f"c{i:02}": 1 for i in range(20)}, start=0.13, end=0.13).asked() == 3  # 2.6


def test_with_equal_scores_and_all_clients_it_picks_as_the_uniform_selector_does() -> None:
    made = adafl(start=1, end=1, alpha=1)
    uniform = Uniform(Uniform.Params())
    assert all(made.pick("abcd", 2, Random(s)) == uniform.pick("abcd", 2, Random(s)) for s in range(20))


def test_who_has_a_higher_score_is_asked_more_often() -> None:
    # One of four, scores 1/10, 2/10, 3/10, 4/10: the first draw has exactly these probabilities.
    made = adafl({"a": 10, "b": 20, "c": 30, "d": 40}, start=0.25, end=0.25)
    counts = Counter(made.pick("abcd", 4, Random(s))[0] for s in range(4000))
    for client, share in (("a", 0.1), ("b", 0.2), ("c", 0.3), ("d", 0.4)):
        assert counts[client] / 4000 == pytest.approx(share, abs=4 * (share * (1 - share) / 4000) ** 0.5)


@pytest.fixture(scope="module")
def images(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return paint(tmp_path_factory.mktemp("images"))


CHOICE = {"name": "adafl", "params": {"start": 0.25, "end": 1.0, "stages": 4, "over": 8, "alpha": 0.1}}
ROUNDS = {**SYNC, "versions": 8, "floor": 1, "max_staleness": 0, "keep_latest": False, "min_updates": 0}
"""As in the paper, a version is the mean of its own updates, and only the selector decides who takes part."""


def test_what_cannot_be_is_one_sentence(images: Path) -> None:
    with pytest.raises(ConfigError, match="asks only some owners per round"):
        plan(small(images, selector=CHOICE, rounds={**ROUNDS, "refill": "at_arrival"}))
    with pytest.raises(ConfigError, match="asks only some owners per round, but each variant of method licfl"):
        plan(small(images, selector=CHOICE, method={"name": "licfl"}, rounds=ROUNDS))
    with pytest.raises(ConfigError, match="compares updates with the step of the model"):
        plan(small(images, selector=CHOICE, method={"name": "ridge"}, rounds=ROUNDS))
