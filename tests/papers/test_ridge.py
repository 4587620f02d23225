"""Ridge regression from sums of moments (AFL, arXiv 2405.16240): the solution of all images in one place."""

from itertools import pairwise
from pathlib import Path

import numpy as np
import pytest
import torch
from hypothesis import given, settings
from hypothesis import strategies as st

from quorate import ConfigError
from quorate.learning.codecs.raw import Raw
from quorate.learning.methods._moments import HIGH, LOW, moments
from quorate.learning.methods.ridge import Ridge
from quorate.learning.pipeline import Label, encode_update, open_update, write_update
from quorate.orchestrator.aggregators.mean import Mean
from quorate.plugin import Client, Examples, Setting, State, Tensors
from tests.support.product import ALL, pack, plan, unpack
from tests.support.toys import examples, experiment, setting

IMAGES = 60
ROUNDS = {"versions": 1, "in_flight": 2, "quorum": 2, "floor": 2, "max_staleness": 0}


def _by_hand(data: Examples, of: Setting, penalty: float) -> np.ndarray:
    """argmin ||Z W - Y||^2 + penalty ||W - W0||^2, from the images themselves: zero where its gradient is."""
    x = data.x.double().numpy()
    z = np.hstack([x / np.linalg.norm(x, axis=1, keepdims=True), np.ones((len(x), 1))])
    y = np.eye(len(of.classes))[data.y.numpy()]
    start = np.vstack([of.texts.double().numpy().T, np.zeros((1, len(of.classes)))])
    return np.linalg.solve(z.T @ z + penalty * np.eye(z.shape[1]), z.T @ y + penalty * start)


def _head(state: State) -> np.ndarray:
    model = state.tensors[ALL]
    return np.vstack([model["weight"].double().numpy().T, model["bias"].double().numpy()[None]])


def _sent(method: Ridge, of: Setting, name: str, data: Examples) -> Tensors:
    """What arrives of a client, having been an update blob on the way."""
    one = Client(name, 0, of, method.init(of).tensors[ALL], data, examples(of, 0, 0))
    update = method.train(one)
    codec = Raw(Raw.Params())
    encoded = encode_update(one, update, private={}, codec=codec)
    return open_update(write_update(encoded.packed, Label(name, update.weight, {}, None, 0)), codec)[0]


def _merged(method: Ridge, of: Setting, versions: list[list[tuple[str, Tensors]]]) -> State:
    state = method.init(of)
    for arrived in versions:
        fold = method.fold(Mean(Mean.Params()), state, ALL)
        for i, (name, update) in enumerate(arrived):
            fold.add(name, update, 10.0**i, 1 / (1 + i))  # weights and discounts have no say
        state = method.merge(state, {ALL: fold.result()}, 1.0)
        state = State(state.tensors, unpack(pack(state.server)), state.assignment)  # as a commit keeps it
    return state


@settings(max_examples=60, deadline=None)
@given(
    owners=st.lists(st.integers(0, 7), min_size=IMAGES, max_size=IMAGES),
    order=st.permutations(range(8)),
    cuts=st.sets(st.integers(1, 7)),
    again=st.lists(st.integers(0, 7), max_size=4),
    penalty=st.sampled_from([1e-3, 1.0, 30.0]),
)
def test_whoever_holds_what_and_comes_when_it_is_the_solution_of_all_images_together(
    owners: list[int], order: list[int], cuts: set[int], again: list[int], penalty: float
) -> None:
    of, method = setting(), Ridge(Ridge.Params(penalty=penalty))
    data = examples(of, IMAGES, 5)
    mine = {i: torch.tensor([j for j, owner in enumerate(owners) if owner == i]) for i in sorted(set(owners))}
    sent = {i: (f"c{i}", _sent(method, of, f"c{i}", Examples(data.x[j], data.y[j]))) for i, j in mine.items()}
    ends = [0, *sorted(cuts), 8]
    versions = [[sent[i] for i in order[a:b] if i in sent] for a, b in pairwise(ends)]
    versions[-1] += [sent[i] for i in again if i in sent]  # some answer twice, in one version or in two
    found = _head(_merged(method, of, [v for v in versions if v]))
    assert np.abs(found - _by_hand(data, of, penalty)).max() < 1e-6


def test_in_one_float32_each_the_moments_would_not_do() -> None:
    # Features that lie close together, as those of one domain do: the smallest eigenvalues of Z^T Z are near lambda, so
    # what float32 takes from entries of size N = 2000, 2000 * 2^-24 = 1e-4, is far more than lambda = 1e-3 forgives.
    of, method = setting(), Ridge(Ridge.Params(penalty=1e-3))
    generator = torch.Generator().manual_seed(0)
    labels = torch.randint(3, (2000,), generator=generator)
    near = 10 + 0.05 * torch.randn(2000, of.dim, generator=generator) + 0.05 * of.texts[labels]
    data = Examples(near, labels)
    update = _sent(method, of, "a", data)
    exact = _by_hand(data, of, 1e-3)
    whole = _head(_merged(method, of, [[("a", update)]]))
    single = _head(_merged(method, of, [[("a", update | {LOW: torch.zeros_like(update[LOW])})]]))
    scale = np.abs(exact).max()
    assert np.abs(whole - exact).max() < 1e-6 * scale
    assert np.abs(single - exact).max() > 1e-4 * scale


@settings(max_examples=50, deadline=None)
@given(seed=st.integers(0, 2**32), count=st.integers(1, 50))
def test_two_float32_keep_48_bits_of_a_float64(seed: int, count: int) -> None:
    # high is the nearest float32, so what is left is at most 2^-24 of it and low errs by at most 2^-24 of that.
    of = setting()
    data = examples(of, count, seed)
    update = _sent(Ridge(Ridge.Params()), of, "a", data)
    exact = moments(data, len(of.classes))
    assert torch.all((update[HIGH].double() + update[LOW].double() - exact).abs() <= exact.abs() * 2.0**-47)


def test_two_images_by_hand() -> None:
    # f = (3, 4) of class 0 and (0, 2) of class 1: rows z = (0.6, 0.8, 1) and (0, 1, 1).
    data = Examples(torch.tensor([[3.0, 4.0], [0.0, 2.0]]), torch.tensor([0, 1]))
    gram = [0.36, 0.48, 0.6, 1.64, 1.8, 2.0]  # 0.6^2, 0.6 * 0.8, 0.6, 0.8^2 + 1, 0.8 + 1, two images
    cross = [0.6, 0, 0.8, 1, 1, 1]  # rows of Z^T Y: the first column is the first image, the second the second
    assert moments(data, 2).tolist() == pytest.approx([*gram, *cross], abs=1e-12)


def test_a_great_penalty_leaves_the_class_texts_and_none_at_all_is_refused() -> None:
    of, method = setting(), Ridge(Ridge.Params(penalty=1e9))
    state = _merged(method, of, [[("a", _sent(method, of, "a", examples(of, 50, 0)))]])
    assert torch.allclose(state.tensors[ALL]["weight"], of.texts, atol=1e-6)
    with pytest.raises(ValueError, match="penalty"):
        Ridge.Params(penalty=0)


def test_moments_take_up_what_the_specification_counts() -> None:
    # 512 features and 7 classes: 134,912 numbers; the intercept adds 513 to the triangle and 7 to the rest.
    method = Ridge(Ridge.Params())
    form = method.form({"weight": torch.empty(7, 512), "bias": torch.empty(7)})
    assert {k: t.numel() for k, t in form.items()} == dict.fromkeys((HIGH, LOW), 134_912 + 513 + 7)


# --- what nobody can have measured

SOUND = moments(examples(setting(), 20, 0), 3)


def _told(values: torch.Tensor) -> str:
    of, method = setting(), Ridge(Ridge.Params())
    update = {HIGH: values.float(), LOW: (values - values.float().double()).float()}
    return method.implausible(update, method.init(of).tensors[ALL])


def _with(index: int, value: float) -> torch.Tensor:
    changed = SOUND.clone()
    changed[index] = value
    return changed


COUNT = 17 * 18 // 2 - 1
"""Where the number of images stands: the end of a triangle of 17 rows."""


def test_honest_moments_are_plausible() -> None:
    assert float(SOUND[COUNT]) == 20 and _told(SOUND) == ""


@pytest.mark.parametrize(
    "values",
    [_with(COUNT, 0.0), _with(COUNT, -20.0), _with(COUNT, 1e13), _with(0, 20.1), _with(0, -1e30), _with(-1, 21.0)],
)
def test_moments_beyond_the_number_of_images_are_not(values: torch.Tensor) -> None:
    assert "images" in _told(values)


def test_whatever_passes_has_a_solution() -> None:
    # A Gram matrix that no images have: -lambda where the eigenvalues are, so that a plain solve would divide by zero.
    of, method = setting(), Ridge(Ridge.Params(penalty=1.0))
    rows = of.dim + 1
    gram = -torch.eye(rows, dtype=torch.float64)
    gram[-1, -1] = 1.0
    upper = torch.triu_indices(rows, rows)
    values = torch.cat([gram[upper[0], upper[1]], torch.ones(rows * 3, dtype=torch.float64)])
    assert _told(values) == ""
    update = {HIGH: values.float(), LOW: torch.zeros(len(values))}
    assert np.isfinite(_head(_merged(method, of, [[("a", update)]]))).all()


# --- in a plan


@pytest.mark.parametrize(
    ("changes", "says"),
    [
        ({"codec": {"name": "fp16"}}, "sends exact numbers, but codec fp16 changes them"),
        ({"codec": {"name": "int8"}}, "sends exact numbers, but codec int8 changes them"),
        ({"transforms": [{"name": "clip", "params": {"norm": 1.0}}]}, "transforms change them"),
        ({"rounds": {**ROUNDS, "max_staleness": 1, "staleness": "sqrt"}}, "must not be discounted"),
        ({"aggregator": {"name": "median"}}, "combines updates itself"),
    ],
)
def test_moments_are_never_compressed_changed_or_discounted(changes: dict[str, object], says: str) -> None:
    asked: dict[str, object] = {"method": {"name": "ridge"}, "rounds": ROUNDS, **changes}
    with pytest.raises(ConfigError, match=says):
        plan(experiment(Path("images"), **asked))
