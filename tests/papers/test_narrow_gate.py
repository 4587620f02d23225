"""FedCLIP's preset `narrow`: its moments, its folds, and what it does under masks and privacy."""

import pytest
import torch
from torch.nn import functional

from quorate import ConfigError
from quorate.api.functions import resolved
from quorate.learning.linear.folds import next_fold
from quorate.learning.linear.model_tensors import ModelTensors
from quorate.learning.linear.visitors import visitors_model
from quorate.learning.method import INNER
from quorate.learning.methods.fedclip import FedClip
from quorate.plugin import Client, Cosine, Examples, Setting, State
from quorate.schemas.disclosure import disclosures
from quorate.workers.governance import refusals
from tests.support.messages import TASK
from tests.support.policies import site_data
from tests.support.product import ALL, Data, Policy

DIM, INNER_WIDTHS, CLASSES = 16, (12, 12), 3
NARROW = {"name": "fedclip", "params": {"preset": "narrow"}}


def joint(**changes):
    document = {"sites": ["a", "b", "c"], "model": {"inner_blocks": True}, "method": NARROW, "use_all_labels": True}
    return resolved(document | changes, "r", {}).experiment


def by_default(**changes):
    """FedCLIP as it is resolved from a file that names no preset."""
    return resolved({"sites": ["a", "b", "c"], "method": "fedclip"} | changes, "r", {})


@pytest.fixture(scope="module")
def method():
    return FedClip(FedClip.Params(preset="narrow"))


@pytest.fixture(scope="module")
def setting():
    texts = functional.normalize(torch.randn(CLASSES, DIM, generator=torch.Generator().manual_seed(0)), dim=1)
    return Setting(joint(), ("x", "y", "z"), texts, 100.0, DIM, "", statistics=INNER_WIDTHS)


def examples(seed, count=60):
    """Only one inner number tells the class, and it varies by a thousandth. Each owner's features have an offset."""
    draw, y = torch.Generator().manual_seed(seed), torch.arange(count) % CLASSES
    x = 1 + 1e-4 * torch.randn(count, DIM + sum(INNER_WIDTHS), generator=draw)
    x[:, DIM : DIM + CLASSES] += 1e-3 * functional.one_hot(y)
    x[:, -1] += 1e-3 * (seed % 2)
    return Examples(torch.cat([functional.normalize(p, dim=1) for p in x.split([DIM, *INNER_WIDTHS], 1)], 1), y)


def trained(method, setting, owners, versions):
    """The model after so many means of equal owners."""
    state = method.init(setting)
    for base in range(versions):
        clients = (
            Client(str(n), base, setting, state.tensors[ALL], own, Examples(own.x[:0], own.y[:0]), folds=folds(own))
            for n, own in enumerate(owners)
        )
        updates = [method.train(client).tensors for client in clients]
        step = {name: sum(update[name] for update in updates) / len(owners) for name in updates[0]}
        state = method.merge(State(state.tensors), {ALL: step}, 1.0)
    return state.tensors[ALL]


def folds(own):
    return torch.arange(len(own)) % 5


def test_version_0_is_zero_shot(method, setting):
    x = torch.randn(8, DIM + sum(INNER_WIDTHS))
    model = method.restore(setting, ALL, method.init(setting).tensors[ALL])
    torch.testing.assert_close(model(x), Cosine(setting.texts, setting.scale)(x[:, :DIM]), atol=1e-4, rtol=0)


def test_the_moments_are_those_of_all_owners_images(method, setting):
    owners = [examples(0), examples(1)]
    model, pooled = trained(method, setting, owners, 2), torch.cat([own.x for own in owners])
    torch.testing.assert_close(model[INNER + "mean"], pooled.mean(dim=0))
    torch.testing.assert_close(model[INNER + "deviation"], pooled.std(dim=0, correction=0), rtol=0.02, atol=0)
    assert pooled[:, -1].std() > 4 * owners[0].x[:, -1].std()  # so the difference between the owners is in it


def test_it_learns_a_faint_signal_of_the_inner_blocks_which_visitors_do_not_read(method, setting):
    model, test = trained(method, setting, [examples(0, 120), examples(1, 120)], 20), examples(2, 600)

    def accuracy(module):
        return float((module(test.x).argmax(dim=1) == test.y).float().mean())

    assert accuracy(method.restore(setting, ALL, model)) > 0.95
    assert accuracy(method.restore(setting, ALL, method.without(model, [3]))) > 0.95
    assert accuracy(visitors_model(method, setting, ALL, model)) < 0.6


@pytest.mark.parametrize("fold", [0, 4])
def test_the_labels_of_a_fold_reach_the_delivered_gate_and_not_the_one_that_it_tests(method, setting, fold):
    own = examples(0)
    relabelled = Examples(own.x, torch.where(folds(own) == fold, (own.y + 1) % CLASSES, own.y))
    models = [trained(method, setting, [owner], 2) for owner in (own, relabelled)]

    def is_same(*left_out):
        gates = (method.restore(setting, ALL, method.without(m, left_out) if left_out else m) for m in models)
        return torch.equal(*(gate(own.x) for gate in gates))

    assert is_same(fold) and is_same(fold, next_fold(fold))
    assert not is_same() and not is_same(next_fold(fold))


def test_the_model_for_visitors_has_no_folds(method, setting):
    model = ModelTensors(method.init(setting).tensors[ALL])
    assert model.has_folds and not ModelTensors(model.on_embedding()).has_folds
    with pytest.raises(ConfigError, match="no models for its folds"):
        method.without(model.on_embedding(), [0])


def test_an_owner_with_one_image_sends_finite_numbers(method, setting):
    assert all(t.isfinite().all() for t in trained(method, setting, [examples(0, count=1)], 2).values())


def test_with_privacy_the_run_takes_the_default_gate_and_no_moments_leave():
    def says_moments(experiment):
        return any("deviation" in item.what for item in disclosures(experiment.model_dump(mode="json")))

    private = by_default(
        privacy={"epsilon": 8, "unit": "client"}, method={"name": "fedclip", "params": {"lr": 0.1}}
    ).experiment
    assert private.method.params == {"lr": 0.1} and not private.use_all_labels
    assert says_moments(by_default().experiment) and not says_moments(private)


@pytest.mark.parametrize(
    ("changes", "cause"),
    [
        ({"transforms": ["momentum"]}, "transforms would change them"),
        ({"codec": "cvlc"}, "codec cvlc would change them"),
        ({"rounds": {"server_lr": 2}}, "rounds.server_lr would change them"),
        ({"objective": "multi_label"}, "cannot learn from several labels"),
        ({"method": NARROW | {"name": "fedavg"}}, "method fedavg has no preset narrow"),
        ({"method": NARROW | {"name": "logistic"}}, "method logistic has no preset narrow"),
    ],
)
def test_a_change_that_the_written_preset_cannot_bear_is_refused(changes, cause):
    with pytest.raises(ConfigError, match=cause):
        joint(**changes)


@pytest.mark.parametrize(
    ("changes", "cause"),
    [
        ({"transforms": ["momentum"]}, "transforms would change them"),
        ({"codec": "cvlc"}, "codec cvlc would change them"),
        ({"rounds": {"server_lr": 2}}, "rounds.server_lr would change them"),
    ],
)
def test_a_change_that_the_default_preset_cannot_bear_drops_it_with_a_note(changes, cause):
    found = by_default(**changes)
    assert found.experiment.method.params == {}
    assert any(cause in note for note in found.notes)


def test_a_site_that_refuses_inner_blocks_sends_no_moments():
    policy, plain = Policy(protection="none", inner_blocks=False), joint(model={"inner_blocks": False})
    assert not any("deviation" in item.what for item in disclosures(plain.model_dump(mode="json"), policy))
    (refused,) = refusals.of_task(site_data(data=Data(), policy=policy), TASK, plain)
    assert "preset narrow" in str(refused)


def test_hidden_is_refused_where_it_would_do_nothing():
    with pytest.raises(ConfigError, match="hidden is only for preset narrow"):
        joint(method={"name": "fedclip", "params": {"preset": "default", "hidden": 4}})
