"""What every method with the trait `noisy_steps` keeps to: its images reach an update only through `Client.noise`."""

import math
from dataclasses import replace

import pytest
import torch

from quorate.compute.tensors import norm
from quorate.infra.plugins import plugin_class
from quorate.learning.noisy_opening import NoisyOpening
from quorate.learning.opening import can_open
from quorate.plugin import Choice, Client, Examples, Method, Setting, State, Tensors, Update
from quorate.protection.steps.noisy_training import with_noise
from tests.support.noisy_steps import Release, labelled, releases
from tests.support.product import ALL, fingerprint, load, names
from tests.support.toys import client, setting, written

PACKAGE, NOISE, TASKS = "quorate.learning.methods", 0.7, 3
METHODS = [name for name in names(PACKAGE) if plugin_class(PACKAGE, name).traits.noisy_steps]
VARIANTS = [
    ("fedavg", {"adapter": "residual"}),
    ("fedavg", {"adapter": "gate", "class_weight": "balanced", "epochs": 2}),
    ("fedprox", {"optimiser": "adam", "lr": 0.01, "penalty_unit": "weights", "mu": 0.5}),
    ("fedclip", {"preset": "paper"}),
    ("fedlalr", {"lr": 0.01, "shared": "rates"}),
    ("pfedmac", {"sent": 0.5, "outer_steps": 2}),
    ("tripleplay", {"adapter": "sdpa", "rare": 1.0}),
    ("feddf", {"adapters": {"all": {"adapter": "residual"}}}),
]


def _cases() -> list[object]:
    found = []
    for name, params in [*((name, {}) for name in METHODS), *VARIANTS]:
        method = load(PACKAGE, Choice(name=name, params=params))
        kinds = [
            "plain",
            *(["standardised"] if can_open(method) and not params else []),
        ]
        kinds += ["multi_label"] if "multi_label" in method.traits.objectives and not params else []
        found += [pytest.param((name, params, kind), id="-".join([name, *params, kind])) for kind in kinds]
    return found


@pytest.fixture(params=_cases())
def case(request: pytest.FixtureRequest) -> tuple[Method, Setting]:
    name, params, kind = request.param
    asked = written(
        method={"name": name, "params": params}, privacy={"epsilon": 8, "unit": "group", "participations": TASKS},
        objective="multi_label" if kind == "multi_label" else "single_label", rounds={"versions": TASKS},
    )  # fmt: skip
    method = load(PACKAGE, asked.method)
    return NoisyOpening(method, asked) if kind == "standardised" else method, setting(asked)


def owner(of: Setting, count: int, seed: int) -> Client:
    """Its patients have three images each."""
    train, val = labelled(of, count, seed), labelled(of, 5, seed + 1)
    return client(of, "a", {}, train=train, val=val, groups=torch.arange(count) // 3)


def train(method: Method, state: State, of: Client, base: int = 0, private: Tensors | None = None) -> Update:
    group = state.assignment.get(of.name, ALL if ALL in state.tensors else next(iter(state.tensors)))
    asked = replace(of, incoming=state.tensors[group], group=group, base=base, private=private or {})
    return method.train(with_noise(asked, NOISE))


def merged(method: Method, state: State, update: Update) -> State:
    group = state.assignment.get("a", ALL if ALL in state.tensors else next(iter(state.tensors)))
    fold = method.fold(load("quorate.orchestrator.aggregators", Choice(name="mean")), state, group)
    fold.add("a", update.tensors, update.weight, 1.0)
    return method.merge(state, {group: fold.result()}, 1.0)


def with_public_images(state: State) -> State:
    """The owners of FedMD send scores for the images that a pool has drawn."""
    model = state.tensors.get(ALL, {})
    if "drawn" not in model:
        return state
    drawn = torch.randn(model["drawn"].shape, generator=torch.Generator().manual_seed(3))
    return replace(state, tensors={ALL: model | {"drawn": drawn}})


def versions(method: Method, of: Client) -> list[tuple[State, Update]]:
    """The incoming state and the update of each task. The owner keeps its private state."""
    state, found = method.init(of.setting), list[tuple[State, Update]]()
    for base in range(TASKS):
        update = train(method, state, of, base, found[-1][1].private if found else None)
        found.append((state, update))
        state = with_public_images(merged(method, state, update))
    return found


def test_with_the_same_noisy_sums_other_images_give_the_same_updates(case: tuple[Method, Setting]) -> None:
    method, of = case
    with releases() as first:
        ours = versions(method, owner(of, 40, seed=1))
    with releases(first) as second:
        theirs = versions(method, owner(of, 11, seed=7))
    assert [r.deviation for r in first] == [r.deviation for r in second]
    assert any(fingerprint(a.exact) != fingerprint(b.exact) for a, b in zip(first, second, strict=True))
    for (_, a), (_, b) in zip(ours, theirs, strict=True):
        assert (fingerprint(a.tensors), a.weight, a.metrics) == (fingerprint(b.tensors), b.weight, b.metrics)
        assert {k: t.shape for k, t in a.private.items()} == {k: t.shape for k, t in b.private.items()}
        assert not method.traits.noisy_state or fingerprint(a.private) == fingerprint(b.private)
    assert norm(ours[-1][1].tensors) > 0


def _distance(a: Release, b: Release) -> float:
    return norm({name: t - b.exact[name] for name, t in a.exact.items()})


def test_a_task_spends_at_most_its_cost_and_a_patient_moves_no_release_by_more_than_one(
    case: tuple[Method, Setting],
) -> None:
    """The patient has copies of one image, and a huge, an infinite and an undefined one. The model may be huge too."""
    method, of = case
    others = owner(of, 12, seed=1)
    with releases() as spent:
        state = versions(method, others)[-1][0]
    assert 0 < sum(release.deviation**-2 for release in spent) <= TASKS / NOISE**2
    huge = replace(state, tensors={g: {k: t * 1e4 for k, t in m.items()} for g, m in state.tensors.items()})
    x = -others.train.x[:1] * torch.tensor([1.0] * 6 + [1e30, math.inf, math.nan])[:, None]
    more = Examples(torch.cat([x, others.train.x]), torch.cat([others.train.y[[0] * len(x)], others.train.y]))
    groups = torch.cat([torch.zeros(len(x), dtype=torch.int64), 1 + others.groups])
    for incoming, base in ((method.init(of), 0), (state, TASKS - 1), (huge, TASKS - 1)):
        with releases() as without:
            train(method, incoming, others, base)
        with releases(without) as found:
            train(method, incoming, replace(others, train=more, groups=groups), base)
        distances = [_distance(a, b) for a, b in zip(without, found, strict=True)]
        assert all(distance <= 1 + 1e-9 for distance in distances)
        assert max(distances) > 0.5
