"""FedProx (arXiv 1812.06127), and the two ends that federation lies between: everybody alone, and all in one place."""

import pytest
import torch
from torch.nn import functional

from quorate import PluginError
from quorate.compute.tensors import norm
from quorate.learning.methods.fedavg import FedAvg
from quorate.learning.methods.fedprox import FedProx
from quorate.learning.methods.local_only import LocalOnly
from quorate.plugin import Choice, Examples, Tensors
from tests.support.product import ALL, fingerprint, load
from tests.support.toys import client, experiment, setting

GRADIENT_DESCENT = {"optimiser": "sgd", "lr": 0.2, "weight_decay": 0.0}


def test_with_mu_0_it_is_fedavg_bit_for_bit() -> None:
    of = setting()
    incoming = FedAvg(FedAvg.Params()).init(of).tensors[ALL]
    one = client(of, "a", incoming)
    expected = FedAvg(FedAvg.Params(epochs=3)).train(one)
    found = FedProx(FedProx.Params(epochs=3, mu=0)).train(one)
    assert fingerprint(found.tensors) == fingerprint(expected.tensors)
    assert found.metrics == expected.metrics


def _gradient(at: Tensors, data: Examples, scale: float) -> Tensors:
    w = {k: t.detach().double().clone().requires_grad_() for k, t in at.items()}
    x = functional.normalize(data.x.double(), dim=1)
    loss = functional.cross_entropy(scale * (x @ w["weight"].T + w["bias"]), data.y)
    return {k: g.detach() for k, g in zip(w, torch.autograd.grad(loss, list(w.values())), strict=True)}


def test_two_steps_are_those_of_the_paper() -> None:
    # Eq. 2: h(w) = F(w) + mu/2 ||w - w_t||^2, so grad h = grad F + mu (w - w_t). By gradient descent with step 0.2:
    # w1 = w_t - 0.2 grad F(w_t), where the new term is 0 yet, and w2 = w1 - 0.2 (grad F(w1) + mu (w1 - w_t)).
    of, mu = setting(), 0.7
    start = FedAvg(FedAvg.Params()).init(of).tensors[ALL]
    one = client(of, "a", start)
    first = {k: start[k].double() - 0.2 * g for k, g in _gradient(start, one.train, of.scale).items()}
    second = {
        k: first[k] - 0.2 * (g + mu * (first[k] - start[k])) for k, g in _gradient(first, one.train, of.scale).items()
    }
    params = FedProx.Params.model_validate(GRADIENT_DESCENT | {"mu": mu, "batch": 40, "epochs": 2})
    update = FedProx(params).train(one)
    for k, w in second.items():
        assert torch.allclose(start[k] + update.tensors[k].double(), w, atol=2e-6), k
    assert norm({k: second[k] - first[k] for k in second}) > 0.01  # the second step is no small matter here


def test_the_more_mu_the_nearer_the_client_stays() -> None:
    of = setting()
    one = client(of, "a", FedAvg(FedAvg.Params()).init(of).tensors[ALL])
    lengths = []
    for mu in (0.0, 0.5, 2.0):
        params = FedProx.Params.model_validate(GRADIENT_DESCENT | {"mu": mu, "batch": 40, "epochs": 10})
        lengths.append(norm(FedProx(params).train(one).tensors))
    assert lengths[0] > 1.1 * lengths[1] > 1.1 * 1.1 * lengths[2]


@pytest.mark.parametrize("mu", [-1, "near", float("nan"), float("inf")])
def test_an_impossible_mu_is_refused(mu: object) -> None:
    with pytest.raises(PluginError, match="fedprox: mu: "):
        load("quorate.learning.methods", Choice(name="fedprox", params={"mu": mu}))


def test_a_client_goes_on_from_its_own_adapter_as_if_fedavg_had_sent_it() -> None:
    # FedAvg with one client is that client alone: w <- w + (trained - w). Three versions of either end in one place.
    of = setting(experiment(seed=4))
    alone, average = LocalOnly(LocalOnly.Params()), FedAvg(FedAvg.Params())
    own: Tensors = {}
    model = average.init(of).tensors[ALL]
    for base in range(3):
        update = average.train(client(of, "a", model, base=base))
        model = {k: t + update.tensors[k] for k, t in model.items()}
        kept = alone.train(client(of, "a", {}, base=base, private=own))
        assert kept.tensors == {}
        own = kept.private
        assert fingerprint(own) == fingerprint(model)
    personal = alone.personal(of, ALL, {}, own)
    assert fingerprint(dict(personal.state_dict())) == fingerprint(model)


def test_an_experiment_can_choose_how_the_linear_head_is_trained() -> None:
    of = setting()
    chosen = FedAvg(FedAvg.Params(lr=0.01)).recipe_for(of)
    assert (chosen.optimiser, chosen.lr) == ("adamw", 0.01)
    assert FedAvg(FedAvg.Params(epochs=2)).recipe_for(of).optimiser == "sgd"
    assert FedAvg(FedAvg.Params(adapter=Choice(name="gate"))).recipe_for(of).optimiser == "adamw"
