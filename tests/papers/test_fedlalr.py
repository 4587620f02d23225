"""FedLALR (arXiv 2309.09719): AMSGrad on clients, whose moments are averaged and sent back; numbers derived here."""

import math
from pathlib import Path
from typing import Any

import pytest
import torch
from torch.nn import functional

from quorate import ConfigError, PluginError
from quorate.compute.tensors import size
from quorate.learning.methods.fedlalr import FIRST, SECOND, AmsGrad, FedLalr, largest_ratio
from quorate.learning.pipeline import encode_update
from quorate.orchestrator.aggregators.mean import Mean
from quorate.orchestrator.engine.effects.update_checks import form_mismatch
from quorate.plugin import Choice, Client, Examples, Setting, State, Tensors, Update
from tests.support.product import ALL, fingerprint, load, names, pack, plan
from tests.support.small_runs import SYNC, small
from tests.support.toys import client, examples, paint, setting

LR, BETA1, BETA2, EPS = 2e-3, 0.9, 0.995, 1e-8
WHOLE = {"batch": 40}
"""All images of a toy client in one batch."""


def method(**params: Any) -> FedLalr:
    return FedLalr(FedLalr.Params.model_validate(WHOLE | params))


def merged(of: FedLalr, state: State, updates: dict[str, Update]) -> State:
    fold = of.fold(Mean(Mean.Params()), state, ALL)
    for name, update in updates.items():
        fold.add(name, update.tensors, update.weight, 1.0)
    return of.merge(state, {ALL: fold.result()}, 1.0)


def gradient(at: Tensors, data: Examples, scale: float) -> Tensors:
    """Of the linear head's mean cross-entropy, in float64."""
    w = {k: t.detach().double().clone().requires_grad_() for k, t in at.items()}
    x = functional.normalize(data.x.double(), dim=1)
    loss = functional.cross_entropy(scale * (x @ w["weight"].T + w["bias"]), data.y)
    return {k: g.detach() for k, g in zip(w, torch.autograd.grad(loss, list(w.values())), strict=True)}


# --- the client


def test_the_first_step_is_as_long_for_every_number() -> None:
    # m = (1 - b1) g and v = (1 - b2) g^2, so m / sqrt(v) = 0.1 / sqrt(0.005) sign(g) = 1.414 sign(g).
    of = setting()
    start = method().init(of).tensors[ALL]
    one = client(of, "a", start)
    found = method().train(one).tensors
    for k, g in gradient({k: start[k] for k in ("weight", "bias")}, one.train, of.scale).items():
        assert float(g.abs().min()) > 1e4 * EPS
        expected = -LR * (1 - BETA1) / math.sqrt(1 - BETA2) * g.sign()
        assert torch.allclose(found[k].double(), expected, rtol=1e-3), k
    assert (1 - BETA1) / math.sqrt(1 - BETA2) == pytest.approx(1.414, abs=1e-3)


def test_a_number_without_a_gradient_never_moves_however_large_its_rate() -> None:
    of = setting()
    state = method(epochs=5).init(of)
    for base in range(2):
        one = client(of, "a", state.tensors[ALL], base=base)
        one.train.x[:, 3] = 0
        update = method(epochs=5).train(one)
        assert not update.tensors["weight"][:, 3].any() and update.tensors["weight"][:, 4].all()
        assert all(bool(t.isfinite().all()) for t in update.tensors.values())
        state = merged(method(), state, {"a": update})


def constant(g: float, first: float, second: float, steps: int, **params: Any) -> tuple[float, float, float]:
    """x, m and v^ after some steps with the same gradient, from x = 0."""
    x, m, v = torch.zeros(1, requires_grad=True), torch.tensor([first]), torch.tensor([second])
    optimiser = AmsGrad([x], [m], [v], **{"lr": LR, "betas": (BETA1, BETA2), **params})
    for _ in range(steps):
        x.grad = torch.tensor([g])
        optimiser.step()
    return x.item(), m.item(), v.item()


def test_v_starts_as_the_largest_v_so_that_it_grows() -> None:
    # v_k = b2^k v^ + (1 - b2^k) g^2. Had v started at 0, it would still be below v^ = 1 after 10 steps with g = 2.
    *_, found = constant(2.0, 0.0, 1.0, 10)
    assert found == pytest.approx(BETA2**10 + (1 - BETA2**10) * 4, rel=1e-5)
    assert (1 - BETA2**10) * 4 < 1 < found


def test_the_largest_v_never_falls() -> None:
    assert constant(0.1, 0.0, 1.0, 10)[2] == 1.0


@pytest.mark.parametrize(("g", "second", "expected"), [(3.0, 4.0, 1.0), (-1.0, 4.0, -0.5), (0.0, 4.0, 0.0)])
def test_without_memory_it_is_normalised_gradient_descent(g: float, second: float, expected: float) -> None:
    # b1 = b2 = 0: x moves by -lr g / max(|g|, sqrt(v^)).
    assert constant(g, 0.0, second, 1, betas=(0.0, 0.0))[0] == pytest.approx(-LR * expected)


def test_a_loss_in_other_units_gives_the_same_first_step() -> None:
    assert constant(700.0, 0.0, EPS**2, 1)[0] == pytest.approx(constant(0.7, 0.0, EPS**2, 1)[0], rel=1e-5)


def test_one_client_alone_is_amsgrad_with_v_set_to_its_maximum_between_rounds() -> None:
    of, lalr = setting(), method(epochs=4)
    state = lalr.init(of)
    x = {k: state.tensors[ALL][k].double() for k in ("weight", "bias")}
    m, top = ({k: torch.full_like(t, start) for k, t in x.items()} for start in (0.0, EPS**2))
    for base in range(3):
        one = client(of, "a", state.tensors[ALL], base=base)
        state = merged(lalr, state, {"a": lalr.train(one)})
        v = dict(top)
        for _ in range(4):
            g = gradient(x, one.train, of.scale)
            m = {k: BETA1 * m[k] + (1 - BETA1) * g[k] for k in x}
            v = {k: BETA2 * v[k] + (1 - BETA2) * g[k] ** 2 for k in x}
            top = {k: torch.maximum(top[k], v[k]) for k in x}
            x = {k: x[k] - LR * m[k] / top[k].sqrt() for k in x}
    for k, t in x.items():
        assert torch.allclose(state.tensors[ALL][k].double(), t, atol=1e-5)
        assert torch.allclose(state.tensors[ALL][FIRST + k].double(), m[k], rtol=1e-3, atol=1e-5)
        assert torch.allclose(state.tensors[ALL][SECOND + k].double(), top[k], rtol=1e-3, atol=1e-8)


def test_equal_clients_have_equal_rates_and_different_ones_do_not() -> None:
    of, lalr = setting(), method()
    state = lalr.init(of)
    twins = [Client(n, 0, of, state.tensors[ALL], *[client(of, "a", {}).train] * 2) for n in ("a", "b")]
    rates = [lalr.train(twin).metrics["rate"] for twin in twins]
    assert rates[0] == pytest.approx(rates[1], rel=1e-4)
    state = merged(lalr, state, _updates(lalr, of, state))
    spread = [u.metrics["rate"] for u in _updates(lalr, of, state, base=1).values()]
    assert max(spread) > 1.01 * min(spread)


# --- the server


def _updates(lalr: FedLalr, of: Setting, state: State, base: int = 0) -> dict[str, Update]:
    sizes = {"a": 40, "b": 20, "c": 7}
    parts = {name: examples(of, count, count) for name, count in sizes.items()}
    return {n: lalr.train(client(of, n, state.tensors[ALL], base=base, train=part)) for n, part in parts.items()}


def test_the_server_takes_the_mean_of_all_three_vectors_whatever_the_clients_have() -> None:
    of, lalr = setting(), method()
    state = lalr.init(of)
    for base in range(2):
        start, updates = state.tensors[ALL], _updates(lalr, of, state, base)
        state = merged(lalr, state, updates)
        for k, t in state.tensors[ALL].items():
            ended = [start[k].double() + u.tensors[k].double() for u in updates.values()]
            assert torch.allclose(t.double(), torch.stack(ended).mean(0), rtol=1e-5, atol=1e-7), k
        assert all(bool((u.tensors[SECOND + "weight"] >= 0).all()) for u in updates.values())
        again = merged(lalr, State({ALL: start}), dict(reversed(updates.items())))
        assert fingerprint(again.tensors[ALL]) == fingerprint(state.tensors[ALL])


def test_an_update_without_moments_does_not_count() -> None:
    of = setting()
    start = method().init(of).tensors[ALL]
    update = method().train(client(of, "a", start)).tensors
    assert form_mismatch(update, start) is None
    for missing in (FIRST, SECOND):
        rest = {k: t for k, t in update.items() if not k.startswith(missing)}
        refused = form_mismatch(rest, start)
        assert refused is not None and refused.reason == "names"


@pytest.mark.parametrize(("shared", "vectors"), [("both", 3), ("rates", 2), ("nothing", 1)])
def test_it_sends_three_times_as_much_as_fedavg_or_what_is_asked(shared: str, vectors: int) -> None:
    of = setting()
    start = method(shared=shared).init(of).tensors[ALL]
    adapter = size({k: start[k] for k in ("weight", "bias")})
    assert size(start) == size(method(shared=shared).train(client(of, "a", start)).tensors) == vectors * adapter


def test_what_is_not_shared_begins_anew_in_each_task() -> None:
    # After one round m is not 0 anymore. With `rates` the next first step is -lr (1 - b1) g / sqrt(v^), as if it were.
    of, lalr = setting(), method(shared="rates")
    state = merged(lalr, lalr.init(of), _updates(lalr, of, lalr.init(of)))
    start = state.tensors[ALL]
    one = client(of, "a", start, base=1)
    found = lalr.train(one).tensors
    for k, g in gradient({k: start[k] for k in ("weight", "bias")}, one.train, of.scale).items():
        v = torch.maximum(start[SECOND + k].double(), BETA2 * start[SECOND + k] + (1 - BETA2) * g**2)
        assert torch.allclose(found[k].double(), -LR * (1 - BETA1) * g / v.sqrt(), rtol=1e-3, atol=1e-7)


# --- the floor under v^


@pytest.mark.parametrize("betas", [(0.9, 0.995), (0.8, 0.998), (0.0, 0.9), (0.0, 0.0)])
def test_no_gradients_lead_beyond_the_largest_ratio_and_some_reach_it(betas: tuple[float, float]) -> None:
    # The sum of Cauchy-Schwarz is an equation for g_j proportional to (beta1 / beta2)^(k - j).
    beta1, beta2 = betas
    steps = 300 if beta1 else 1
    worst = [(beta1 / beta2) ** (steps - j) if beta1 else 1.0 for j in range(1, steps + 1)]
    for gradients in (worst, torch.randn(steps, generator=torch.Generator().manual_seed(1)).tolist()):
        m = v = 0.0
        for g in gradients:
            m, v = beta1 * m + (1 - beta1) * g, beta2 * v + (1 - beta2) * g * g
        assert abs(m) / math.sqrt(v) <= largest_ratio(beta1, beta2) * (1 + 1e-9)
        if gradients is worst:
            assert abs(m) / math.sqrt(v) == pytest.approx(largest_ratio(beta1, beta2), rel=1e-6)


@pytest.mark.parametrize("codec", names("quorate.learning.codecs"))
def test_every_codec_leaves_a_floor_under_v(codec: str) -> None:
    of, lalr, coder = setting(), method(epochs=2), load("quorate.learning.codecs", Choice(name=codec))
    state, most = lalr.init(of), largest_ratio(BETA1, BETA2)
    private: dict[str, Tensors] = {}
    for base in range(4):
        updates = {}
        for name, update in _updates(lalr, of, state, base).items():
            steps = update.tensors["weight"].abs().max() / LR
            assert steps <= 2 * most * (1 + 1e-3), "no step is longer than lr times the largest ratio"
            one = client(of, name, state.tensors[ALL], base=base)
            sent = encode_update(one, update, private=private.get(name, {}), codec=coder)
            private[name] = sent.private
            updates[name] = Update(coder.decode(sent.packed), update.weight)
        state = merged(lalr, state, updates)
        for k in ("weight", "bias"):
            m, v = (state.tensors[ALL][prefix + k].double() for prefix in (FIRST, SECOND))
            assert bool((v.sqrt() >= EPS * (1 - 1e-6)).all())
            assert bool((m.abs() <= most * v.sqrt() * (1 + 1e-5)).all())


def test_a_change_of_v_that_was_lost_on_the_way_is_why_there_is_a_floor() -> None:
    of, lalr = setting(), method()
    state = lalr.init(of)
    update = lalr.train(client(of, "a", state.tensors[ALL]))
    lost = update.tensors | {SECOND + "weight": torch.zeros(3, 16)}
    found = merged(lalr, state, {"a": Update(lost, 1.0)}).tensors[ALL]
    # m / largest ratio is what v^ is at least: here 0.1 g / 3.28, where v^ was 0.005 g^2.
    expected = (found[FIRST + "weight"] / largest_ratio(BETA1, BETA2)).square()
    assert torch.allclose(found[SECOND + "weight"], expected)
    assert largest_ratio(BETA1, BETA2) == pytest.approx(3.28, abs=0.01)


@pytest.mark.parametrize("betas", [[0.9, 0.8], [0.9, 0.81], [0.5, 0.0]])
def test_betas_without_a_bound_are_refused(betas: list[float]) -> None:
    with pytest.raises(PluginError, match="the square of"):
        load("quorate.learning.methods", Choice(name="fedlalr", params={"betas": betas}))


# --- in a run


@pytest.fixture(scope="module")
def images(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return paint(tmp_path_factory.mktemp("images"))


@pytest.mark.parametrize(
    ("changes", "words"),
    [
        ({"aggregator": {"name": "ca2fl"}, "rounds": {**SYNC, "staleness": "constant"}}, "ca2fl adds earlier updates"),
        ({"transforms": [{"name": "momentum"}]}, "transform momentum mixes them with earlier ones"),
    ],
)
def test_parts_that_repeat_earlier_updates_are_refused(images: Path, changes: dict[str, Any], words: str) -> None:
    with pytest.raises(ConfigError, match=words):
        plan(small(images, method={"name": "fedlalr"}, **changes))


def test_the_moments_arrive_in_full_precision() -> None:
    # v^ starts at 1e-16, which float16 does not have.
    start = method().init(setting()).tensors[ALL]
    assert start[SECOND + "bias"].dtype == torch.float32 and float(start[SECOND + "bias"].min()) > 0
    assert len(pack(start)) > 3 * size({k: start[k] for k in ("weight", "bias")})
