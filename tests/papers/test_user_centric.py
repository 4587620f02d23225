"""User-centric aggregation (arXiv 2304.12930): weights from one gradient of each client; numbers derived here."""

import math
from collections.abc import Sequence
from dataclasses import replace

import pytest
import torch

from quorate.compute.tensors import norm
from quorate.learning.methods._clustering import by_silhouette
from quorate.learning.methods.user_centric import MIXING, NOISE, UserCentric, mixing, stream_weights
from quorate.orchestrator.aggregators.mean import Mean
from quorate.plugin import Examples, Setting, State, Tensors
from tests.support.product import ALL, fingerprint, generator
from tests.support.toys import client, setting


def probes(*rows: tuple[Sequence[float], float, float]) -> torch.Tensor:
    """(gradient, sigma, images) of each client."""
    return torch.tensor([[*gradient, sigma, images] for gradient, sigma, images in rows])


# --- the weights


def test_two_clients_by_hand() -> None:
    # |g_1 - g_2|^2 = 3^2 + 4^2 = 25, 2 sigma_1 sigma_2 = 2 * 2.5 * 5 = 25: exp(-1) for each other, times images.
    found = mixing(probes(([3, 0], 2.5, 10), ([0, 4], 5, 30)))
    e = math.exp(-1)
    expected = [[10 / (10 + 30 * e), 30 * e / (10 + 30 * e)], [10 * e / (10 * e + 30), 30 / (10 * e + 30)]]
    assert torch.allclose(found, torch.tensor(expected, dtype=torch.float64))


def test_equal_gradients_give_the_weights_of_fedavg() -> None:
    found = mixing(probes(([1, 2], 1, 10), ([1, 2], 3, 10), ([1, 2], 0, 20)))
    assert torch.allclose(found, torch.tensor([[0.25, 0.25, 0.5]] * 3, dtype=torch.float64))


@pytest.mark.parametrize(("sigma", "own"), [(1e-6, [1.0, 1.0, 1.0]), (0.0, [1.0, 1.0, 1.0]), (1e6, [0.1, 0.3, 0.6])])
def test_without_noise_everybody_is_alone_and_with_much_it_is_fedavg(sigma: float, own: list[float]) -> None:
    found = mixing(probes(([1, 0], sigma, 1), ([0, 1], sigma, 3), ([1, 1], sigma, 6)))
    assert found.diagonal().tolist() == pytest.approx(own)
    assert found.sum(dim=1).tolist() == pytest.approx([1, 1, 1])


def test_with_as_many_images_two_clients_count_for_each_other_alike() -> None:
    draw = torch.Generator().manual_seed(3)
    found = mixing(torch.cat([torch.randn(6, 4, generator=draw), torch.full((6, 1), 2.0), torch.ones(6, 1)], dim=1))
    relative = found / found.diagonal()[:, None]
    assert torch.allclose(relative, relative.T)


def test_clients_with_equal_weights_share_a_stream() -> None:
    rows = mixing(probes(([0, 0], 1, 5), ([9, 9], 1, 5), ([0, 0], 1, 5), ([9, 9], 1, 5), ([9, 9], 1, 5)))
    assert by_silhouette(rows, None) == by_silhouette(rows, 5) == [0, 1, 0, 1, 1]
    assert by_silhouette(rows, 1) == [0] * 5


# --- the probe


def permuted(of: Setting, name: str, group: int, count: int) -> Examples:
    """Features near their classes, with labels that are shifted by the group's number."""
    draw = generator(0, name)
    labels = torch.randint(len(of.classes), (count,), generator=draw)
    noise = torch.randn(count, of.dim, generator=draw)
    return Examples(10 * of.texts[labels] + noise, (labels + group) % len(of.classes))


def probed(method: UserCentric, of: Setting, count: int) -> tuple[State, dict[str, int]]:
    """The state after the first tasks of four groups of three clients, and the group of each. The head starts at 0."""
    untaught = replace(of, texts=torch.zeros_like(of.texts))
    state, planted = method.init(untaught), {f"{group}-{n}": group for group in range(4) for n in range(3)}
    return merged(method, state, ALL, {
        name: method.train(client(untaught, name, state.tensors[ALL], train=permuted(of, name, group, count))).tensors
        for name, group in planted.items()
    }, count), planted  # fmt: skip


def merged(method: UserCentric, state: State, group: str, updates: dict[str, Tensors], count: float = 1.0) -> State:
    fold = method.fold(Mean(Mean.Params()), state, group)
    for name, update in updates.items():
        fold.add(name, update, count, 1.0)
    return method.merge(state, {group: fold.result()}, 1.0)


def test_planted_groups_keep_more_than_95_percent_of_the_weight() -> None:
    of = setting(classes=10)
    state, planted = probed(UserCentric(UserCentric.Params(streams="auto")), of, 200)
    groups = torch.tensor([planted[name] for name in sorted(planted)])
    within = (state.server[MIXING] * (groups[:, None] == groups)).sum(dim=1)
    assert float(within.min()) > 0.95
    streams = [{state.assignment[name] for name in planted if planted[name] == group} for group in range(4)]
    assert all(len(found) == 1 for found in streams) and len(set.union(*streams)) == 4


def test_the_noise_is_that_of_parts_of_the_images() -> None:
    # With as many parts as images, sigma^2 is the mean of |g_k - g|^2 over single images k, whatever their order.
    of = setting()
    method = UserCentric(UserCentric.Params.model_validate({"divisor": 40.0}))
    start = method.init(of).tensors[ALL]
    one = client(of, "a", start)
    found = method.train(one).tensors
    singles = [Examples(one.train.x[k : k + 1], one.train.y[k : k + 1]) for k in range(40)]
    gradients = [method.train(client(of, "a", start, train=single)).tensors for single in singles]
    whole = {k: found[k] for k in start}
    for k, g in whole.items():
        assert torch.allclose(g, torch.stack([own[k] for own in gradients]).mean(0), atol=1e-6)
    squares = [norm({k: own[k] - whole[k] for k in start}) ** 2 for own in gradients]
    assert float(found[NOISE]) == pytest.approx(math.sqrt(sum(squares) / 40), rel=1e-4)


# --- the models


def test_each_stream_gets_its_weighted_mean_of_all_last_models() -> None:
    of, method = setting(), UserCentric(UserCentric.Params(streams="each"))
    state, _ = probed(method, of, 30)
    names, sent = sorted(state.assignment), dict[str, Tensors]()
    assert len(set(state.assignment.values())) == 12
    for n, name in enumerate(names):
        stream = state.assignment[name]
        start = state.tensors[stream]
        update = {k: torch.full_like(t, float(n)) for k, t in start.items()} | {NOISE: torch.zeros(())}
        sent[name] = {k: t + n for k, t in start.items()}
        state = merged(method, state, stream, {name: update})
        weights = stream_weights(state)[stream]
        total = sum(weights[other] for other in sent)
        for k, t in state.tensors[stream].items():
            expected = sum(weights[other] / total * model[k].double() for other, model in sent.items())
            assert torch.allclose(t.double(), torch.as_tensor(expected), atol=1e-5)
            models = torch.stack([model[k] for model in sent.values()])
            assert bool((t >= models.amin(0) - 1e-5).all()) and bool((t <= models.amax(0) + 1e-5).all())


def test_who_joins_later_gets_the_stream_of_those_who_resemble_it() -> None:
    of, method = setting(classes=10), UserCentric(UserCentric.Params(streams="auto"))
    state, _ = probed(method, of, 200)
    start, before = state.tensors[ALL], state.assignment
    late = method.train(client(of, "late", start, base=7, train=permuted(of, "late", 2, 200))).tensors
    state = merged(method, state, ALL, {"late": late}, 200)
    assert state.assignment == {**before, "late": before["2-0"]}
    assert state.server[MIXING].shape == (13, 13)
    assert fingerprint(state.tensors[ALL]) == fingerprint(start)


@pytest.mark.parametrize(("streams", "group"), [("each", 2), ("each", 7), ("auto", 7)])
def test_a_late_owner_gets_a_stream_of_its_own_as_it_would_have_in_time(streams: str, group: int) -> None:
    of, method = setting(classes=10), UserCentric(UserCentric.Params.model_validate({"streams": streams}))
    state, _ = probed(method, of, 200)
    start, before = state.tensors[ALL], state.assignment
    for name, stream in before.items():
        state = merged(
            method, state, stream, {name: {k: torch.ones_like(t) for k, t in start.items()} | {NOISE: torch.zeros(())}}
        )
    late = method.train(client(of, "late", start, base=7, train=permuted(of, "late", group, 200))).tensors
    state = merged(method, state, ALL, {"late": late}, 200)
    own = state.assignment["late"]
    assert own not in before.values() and state.assignment == {**before, "late": own}
    moved = min(float((t - start[k]).min()) for k, t in state.tensors[own].items())
    assert moved > 0.3 if group == 2 else moved < 0.05, "it starts from the models of those that resemble it"
