"""Penalties in the unit of the step, worked out by hand."""

from dataclasses import replace

import pytest
import torch

from quorate.plugin import Choice
from tests.support.product import ALL, load
from tests.support.toys import client, examples, setting


def method_with(name, **params):
    return load("quorate.learning.methods", Choice(name=name, params={"penalty_unit": "step", **params}))


def update(name, of, **params):
    method = method_with(name, **params)
    return method.train(client(of, "a", method.init(of).tensors[ALL], train=examples(setting(), 40, 0)))


@pytest.mark.parametrize("recipe", [{}, {"lr": 0.01}, {"adapter": "gate"}], ids=str)
@pytest.mark.parametrize("mu", [0.1, 30])
def test_one_step_of_fedprox_is_that_of_fedavg_divided_by_1_plus_mu(recipe, mu):
    # argmin over d of |d - step|^2 / 2 + mu |d|^2 / 2 is step / (1 + mu).
    free, held = (update("fedprox", setting(), mu=value, batch=40, **recipe).tensors for value in (0, mu))
    torch.testing.assert_close(held, {name: t / (1 + mu) for name, t in free.items()}, atol=2e-6, rtol=1e-3)


def test_owners_that_train_together_get_the_same_penalty_as_alone(capsys):
    method, of = method_with("fedprox", mu=0.5, epochs=2, batch=8), setting()
    clients = [client(of, f"c{n}", method.init(of).tensors[ALL], train=examples(of, n, n)) for n in (9, 40, 20)]
    for one, together in zip(clients, method.train_many(clients), strict=True):
        torch.testing.assert_close(together.tensors, method.train(one).tensors)
    assert "one by one" not in "".join(capsys.readouterr())


@pytest.mark.parametrize(("name", "params"), [("perada", {"pull": 1}), ("pfedmac", {"shrink": 0.5, "rho": 0.01})])
def test_the_logits_of_a_personal_model_do_not_depend_on_the_logit_scale(name, params):
    def logit_weights(scale):
        of = replace(setting(), scale=scale, texts=torch.zeros(3, 16))
        return scale * update(name, of, weight_decay=0, **params).private["weight"]

    torch.testing.assert_close(logit_weights(10), logit_weights(100), atol=1e-4, rtol=1e-3)
