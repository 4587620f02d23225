"""Robust rules against their definitions and their breakdown, with numbers derived here."""

from pathlib import Path
from typing import Any

import pytest
import torch
from hypothesis import given
from hypothesis import strategies as st

from quorate import AggregationError, ConfigError
from quorate.learning.pipeline import encode_update, of_method, transformed
from quorate.plugin import Choice, Codec, Tensors, Update
from tests.support.product import load, plan
from tests.support.small_runs import SYNC, small
from tests.support.toys import client, experiment, paint, setting

ROBUST = {
    "median": {"hostile": 2}, "trimmed_mean": {"hostile": 2}, "krum": {"hostile": 2}, "geometric_median": {},
    "centered_clipping": {"tau": 1.0, "steps": 10}, "norm_bound": {"bound": 2.0},
}  # fmt: skip


def rule(name: str, **params: Any) -> Any:
    return load("quorate.orchestrator.aggregators", Choice(name=name, params=params))


def folded(made: Any, rows: list[list[float]], weights: list[float] | None = None, kept: Tensors | None = None) -> Any:
    fold = made.fold(kept)
    for i, row in enumerate(rows):
        fold.add(f"client-{i}", {"w": torch.tensor(row)}, (weights or [1.0] * len(rows))[i], 1.0)
    return fold


def of(made: Any, rows: list[list[float]], weights: list[float] | None = None) -> list[float]:
    found: list[float] = folded(made, rows, weights).result()["w"].tolist()
    return found


def test_the_median_takes_the_middle_and_of_two_their_mean() -> None:
    assert of(rule("median"), [[1.0, 5.0], [9.0, 4.0], [2.0, 100.0]]) == [2.0, 5.0]
    assert of(rule("median"), [[1.0], [2.0], [4.0], [100.0]]) == [3.0]


def test_the_trimmed_mean_drops_the_ends_of_each_number() -> None:
    rows = [[0.0, 1.0], [1.0, -50.0], [2.0, 2.0], [3.0, 3.0], [90.0, 4.0]]
    assert of(rule("trimmed_mean", hostile=1), rows) == [2.0, 2.0]  # (1 + 2 + 3) / 3 and (1 + 2 + 3) / 3
    assert of(rule("trimmed_mean", hostile=0), rows) == pytest.approx([19.2, -8.0])


def test_krum_sums_squared_distances_to_its_nearest() -> None:
    # n = 5, f = 1: two nearest each, at 0, 1, 3, 4 and 100. Squares: 0: 1 + 9 = 10; 1: 1 + 4 = 5; 3: 1 + 4 = 5;
    # 4: 1 + 9 = 10; 100: 96^2 + 97^2. Of the equal 1 and 3 the first client counts. Of 0, 2, 3 and 5.2 the second wins:
    # 4 + 9, 1 + 4, 1 + 4.84, 4.84 + 10.24. Fourth powers would put them 97, 17, 24, 128.
    assert of(rule("krum"), [[0.0], [1.0], [3.0], [4.0], [100.0]]) == [1.0]
    scores = rule("krum").scores(torch.tensor([[0.0], [2.0], [3.0], [5.2], [100.0]], dtype=torch.float64))
    assert scores[:4].tolist() == pytest.approx([13.0, 5.0, 5.84, 15.08], rel=1e-6)


def test_multi_krum_is_the_mean_of_the_best() -> None:
    rows = [[0.0], [1.0], [3.0], [4.0], [100.0], [2.0]]
    # n = 6, f = 1: three nearest. 0: 1+4+9 = 14, 1: 1+1+4 = 6, 3: 1+1+4 = 6, 4: 1+4+9 = 14, 2: 1+1+4 = 6.
    assert of(rule("krum", multi=3), rows) == [2.0]


def test_the_geometric_median_of_three_corners_is_the_point_that_sees_them_at_120_degrees() -> None:
    # (0, 0), (1, 0), (0, 1): Fermat's point is (t, t) with t = (3 - sqrt 3) / 6.
    t = (3 - 3**0.5) / 6
    assert of(rule("geometric_median", steps=500), [[0.0, 0.0], [1.0, 0.0], [0.0, 1.0]]) == pytest.approx(
        [t, t], abs=1e-4
    )


def test_with_most_of_the_weight_one_update_is_the_geometric_median() -> None:
    rows = [[0.0, 0.0], [1.0, 0.0], [0.0, 1.0]]
    assert of(rule("geometric_median", steps=500), rows, [10.0, 1.0, 1.0]) == pytest.approx([0.0, 0.0], abs=1e-3)


def test_no_update_is_longer_than_the_norm_bound() -> None:
    # (3, 4) has length 5 and is shortened to 1: (0.6, 0.8). Mean with (0, 0.5).
    assert of(rule("norm_bound", bound=1.0), [[3.0, 4.0], [0.0, 0.5]]) == pytest.approx([0.6 / 2, (0.8 + 0.5) / 2])


def test_centred_clipping_by_hand_and_its_centre_is_kept() -> None:
    # tau 1, one step from 0: (10 -> 1, 0.5, -0.5) / 3 = 1/3. Then from 1/3: (1, 1/6, -5/6) / 3 + 1/3 = 4/9.
    made, rows = rule("centered_clipping", tau=1.0, steps=1), [[10.0], [0.5], [-0.5]]
    first = folded(made, rows)
    assert first.result()["w"].tolist() == pytest.approx([1 / 3])
    second = folded(made, rows, kept=first.kept)
    assert second.result()["w"].tolist() == pytest.approx([4 / 9])
    # Two steps from 0 are one step from where one step ends.
    assert of(rule("centered_clipping", tau=1.0, steps=2), rows) == pytest.approx([4 / 9])


@pytest.mark.parametrize("name", ["median", "trimmed_mean", "krum", "centered_clipping", "norm_bound"])
def test_who_claims_a_great_weight_has_no_more_say(name: str) -> None:
    rows = [[1.0, 0.0], [0.0, 1.0], [1.0, 1.0], [0.5, 0.5], [0.4, 0.1], [0.2, 0.9], [-3.0, 2.0]]
    assert of(rule(name), rows, [1.0] * 6 + [1e12]) == of(rule(name), rows)


@pytest.mark.parametrize("name", ROBUST)
def test_equal_updates_are_what_comes_out(name: str) -> None:
    # Centred clipping from 0 gets there within tau * steps = 10, and the norm bound of 2 lets it be.
    update = [0.5, -1.0, 0.25]
    assert of(rule(name, **ROBUST[name]), [update] * 7) == pytest.approx(update, abs=1e-6)


@pytest.mark.parametrize("name", [name for name in ROBUST if name != "norm_bound"])
@given(seed=st.integers(0, 10**6))
def test_what_is_added_to_all_updates_is_added_to_the_outcome(name: str, seed: int) -> None:
    draw = torch.Generator().manual_seed(seed)
    rows, shift = torch.randn(9, 3, generator=draw), 10 * torch.randn(3, generator=draw)
    made = rule(name, **ROBUST[name])
    # The centre that clipping begins from moves along; the others know none.
    here, there = (folded(made, r.tolist(), kept={"centre": c}) for r, c in ((rows, 0 * shift), (rows + shift, shift)))
    assert torch.allclose(here.result()["w"] + shift, there.result()["w"], atol=1e-3)


@pytest.mark.parametrize(("name", "params"), [("trimmed_mean", {"hostile": 0}), ("norm_bound", {"bound": 1e9}),
    ("centered_clipping", {"tau": 1e9, "steps": 1})])  # fmt: skip
def test_without_bounds_a_rule_is_the_mean(name: str, params: dict[str, float]) -> None:
    rows = torch.randn(6, 4, generator=torch.Generator().manual_seed(2)).tolist()
    assert of(rule(name, **params), rows) == pytest.approx(of(rule("mean"), rows), abs=1e-6)


def test_along_a_line_the_geometric_median_is_the_median() -> None:
    rows = [[-4.0], [0.0], [1.0], [3.0], [50.0]]
    assert of(rule("geometric_median", steps=500, tolerance=1e-12), rows) == pytest.approx([1.0], abs=1e-3)


def test_a_step_of_weiszfeld_leaves_a_quarter_of_what_two_of_ten_pull() -> None:
    # Eight at 0 and two at 1e6 sides away: from v = t * 1e6 on, b is 1 / t for each honest and 1 / (1 - t) for each
    # hostile one, so t becomes 2t / (8 (1 - t) + 2t). The mean is at 0.2.
    rows, t = [[0.0]] * 8 + [[1e6]] * 2, 0.2
    for steps in range(1, 6):
        t = 2 * t / (8 * (1 - t) + 2 * t)
        assert of(rule("geometric_median", steps=steps), rows) == pytest.approx([t * 1e6], rel=1e-5)
    assert of(rule("geometric_median"), [[0.0]] * 8 + [[1e9]] * 2) == pytest.approx([0.0], abs=1e-3)


def test_tensors_belong_together_by_name_in_whatever_order_they_come() -> None:
    fold = rule("median").fold()
    for who, (a, b) in {"x": (1.0, 10.0), "y": (2.0, 20.0), "z": (3.0, 30.0)}.items():
        named = {"a": torch.tensor([a, a]), "b": torch.tensor(b)}
        fold.add(who, named if who == "y" else dict(reversed(named.items())), 1.0, 1.0)
    assert {name: t.tolist() for name, t in fold.result().items()} == {"a": [2.0, 2.0], "b": 20.0}


def sent(momentum: Any, updates: list[torch.Tensor], codec: str = "raw") -> list[torch.Tensor]:
    """What a client's updates become on their way, one after the other."""
    one, private, found = client(setting(), "a", {}), Tensors(), []
    coder: Codec = load("quorate.learning.codecs", Choice(name=codec))
    for x in updates:
        update = transformed(one, Update({"w": x}, 1.0), private, [momentum])
        encoded = encode_update(one, update, private=private, codec=coder)
        private = encoded.private
        assert of_method(private) == {}, "no method sees it"
        found.append(coder.decode(encoded.packed)["w"])
    return found


def momentum(beta: float) -> Any:
    return load("quorate.learning.transforms", Choice(name="momentum", params={"beta": beta}))


def test_momentum_by_hand() -> None:
    # beta 3/4: 4, then 3/4 * 4 + 1/4 * 8 = 5, then 3/4 * 5 + 1/4 * 1 = 4. With fp16 too: what it kept back comes after.
    updates = [torch.tensor([x]) for x in (4.0, 8.0, 1.0)]
    assert torch.cat(sent(momentum(0.75), updates)).tolist() == [4.0, 5.0, 4.0]
    assert torch.cat(sent(momentum(0.75), updates, "fp16")).tolist() == [4.0, 5.0, 4.0]
    assert torch.cat(sent(momentum(0.0), updates)).tolist() == [4.0, 8.0, 1.0]


def test_momentum_leaves_less_room_to_push_a_little_in_every_version() -> None:
    # Updates of eight owners are noise of variance 1 around 0; two push, always the same way, no further than the noise
    # reaches, which is what tau allows for. A mean with weights (1 - beta) beta^k has the variance (1 - beta)^2 / (1 -
    # beta^2) = (1 - beta) / (1 + beta): with 0.9 a nineteenth, so the noise reaches 4.36 times less far.
    beta, numbers, versions, draw = 0.9, 200, 60, torch.Generator().manual_seed(4)
    noise = [list(torch.randn(versions, numbers, generator=draw)) for _ in range(8)]
    pushed = torch.ones(numbers) / numbers**0.5

    def drift(rate: float) -> float:
        honest = [sent(momentum(rate), updates)[versions // 2 :] for updates in noise]
        reach = float(torch.stack([torch.stack(h) for h in honest]).norm(dim=2).mean())
        moved, kept = torch.zeros(numbers), Tensors()
        for updates in zip(*honest, strict=True):
            rows = [u.tolist() for u in updates] + [(reach * pushed).tolist()] * 2
            fold = folded(rule("centered_clipping", tau=reach), rows, kept=kept)
            moved, kept = moved + fold.result()["w"], fold.kept
        return float(moved @ pushed)

    assert drift(0.0) / drift(beta) == pytest.approx(((1 + beta) / (1 - beta)) ** 0.5, rel=0.25)


def test_what_momentum_mixes_is_refused_where_single_updates_count(images: Path) -> None:
    transforms = [{"name": "momentum"}]
    with pytest.raises(ConfigError, match="needs each update by itself, but transform momentum mixes it with earlier"):
        plan(small(images, method={"name": "licfl"}, transforms=transforms))
    with pytest.raises(ConfigError, match=r"but transform momentum mixes that with .*; use rounds.apply: delta"):
        plan(small(images, transforms=transforms, rounds={**SYNC, "apply": "mix"}))


@pytest.mark.parametrize("name", ["median", "trimmed_mean", "krum", "geometric_median", "norm_bound"])
def test_an_owner_whose_late_update_comes_beside_its_newer_one_counts_once(name: str) -> None:
    rows = [[1.0, 0.0], [0.0, 1.0], [1.0, 1.0], [0.5, 0.5], [-9.0, 9.0]]
    fold, made = folded(rule(name), rows[:4]), rule(name)
    for update in ([7.0, 7.0], rows[4]):  # in the order of their bases
        fold.add("client-4", {"w": torch.tensor(update)}, 1.0, 1.0)
    assert fold.result()["w"].tolist() == of(made, rows)


def test_the_discount_of_a_late_update_comes_before_the_rule() -> None:
    fold = rule("median").fold()
    for name, value, discount in (("a", 4.0, 0.5), ("b", 1.0, 1.0), ("c", 9.0, 1.0)):
        fold.add(name, {"w": torch.tensor([value])}, 1.0, discount)
    assert fold.result()["w"].tolist() == [2.0]


@pytest.mark.parametrize("name", ROBUST)
@given(seed=st.integers(0, 10**6), size=st.floats(10, 1e9))
def test_two_of_ten_hostile_updates_cannot_move_it_far_and_the_order_does_not_matter(
    name: str, seed: int, size: float
) -> None:
    # Eight honest updates of length about 1 around (1, 0, 0, 0), two blows of any size in one direction.
    draw = torch.Generator().manual_seed(seed)
    honest = torch.tensor([1.0, 0, 0, 0]) + 0.1 * torch.randn(8, 4, generator=draw)
    blow = torch.randn(4, generator=draw)
    rows = torch.cat([honest, (size * blow / blow.norm()).expand(2, 4)])
    order = torch.randperm(10, generator=draw)
    straight, shuffled = (torch.tensor(of(rule(name, **ROBUST[name]), r.tolist())) for r in (rows, rows[order]))
    assert torch.allclose(straight, shuffled, atol=1e-5)
    away = float((straight - honest.mean(dim=0)).norm())
    assert away < 1.2, "the mean is moved by a fifth of the blow"
    mean = torch.tensor(of(rule("mean"), rows.tolist()))
    assert float((mean - honest.mean(dim=0)).norm()) > 0.19 * size - 2


@pytest.mark.parametrize(("name", "params", "least"), [("krum", {"hostile": 2}, 7), ("krum", {"multi": 4}, 7),
    ("trimmed_mean", {"hostile": 2}, 5), ("median", {"hostile": 2}, 5), ("geometric_median", {}, 3)])  # fmt: skip
def test_fewer_updates_than_a_rule_needs_are_refused(name: str, params: dict[str, int], least: int) -> None:
    rows = [[float(i)] for i in range(least)]
    of(rule(name, **params), rows)
    with pytest.raises(AggregationError, match=f"at least {least}"):
        of(rule(name, **params), rows[1:])
    rounds, chosen = {**SYNC, "in_flight": 9, "quorum": 9}, {"aggregator": {"name": name, "params": params}}
    plan(experiment(rounds={**rounds, "floor": least}, **chosen))
    with pytest.raises(ConfigError, match=f"needs at least {least} updates; use rounds.floor: {least}"):
        plan(experiment(rounds={**rounds, "floor": least - 1}, **chosen))


# --- plans


@pytest.fixture(scope="module")
def images(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return paint(tmp_path_factory.mktemp("images"))


def test_a_rule_that_needs_several_updates_is_refused_with_groups_which_may_have_fewer(images: Path) -> None:
    with pytest.raises(ConfigError, match="needs at least 3 updates, but a variant of method licfl may have fewer"):
        plan(small(images, method={"name": "licfl"}, aggregator={"name": "median"}))
