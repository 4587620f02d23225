"""ZooPFL (arXiv 2310.05143) against its invariants, numbers derived here."""

import math
from dataclasses import replace
from typing import Any

import pytest
import torch
from torch.nn import functional

from quorate.learning.local_steps import LocalSteps
from quorate.learning.methods.zoopfl import ZooPFL, as_rows, coordinate_gradient, random_gradient
from quorate.plugin import Client, Cosine, Examples, State, Update
from quorate.schemas.messages import Portion
from tests.support.product import ALL, accuracy, fingerprint
from tests.support.toys import TOY, client, examples, experiment, pictured, setting

OF = setting(experiment(seed=3))
ZERO_SHOT = Cosine(OF.texts, OF.scale)
CODE = torch.randn(20, 64, generator=torch.Generator().manual_seed(0), dtype=torch.float64)


def zoopfl(**params: Any) -> ZooPFL:
    return ZooPFL(ZooPFL.Params(**{"latent": 6, "embedding": 2, "pretrain_versions": 0, **params}))


def trained(method: ZooPFL, clients: list[Client], versions: int) -> list[tuple[State, list[Update]]]:
    """The state and the updates of each version."""
    state, history = method.init(OF), []
    for base in range(versions):
        updates = [method.train(replace(c, base=base, incoming=state.tensors[ALL])) for c in clients]
        clients = [replace(c, private=u.private) for c, u in zip(clients, updates, strict=True)]
        mean = {name: torch.stack([u.tensors[name] for u in updates]).mean(dim=0) for name in updates[0].tensors}
        state = method.merge(state, {ALL: mean}, 1.0)
        history.append((state, updates))
    return history


def error(found: torch.Tensor, true: torch.Tensor) -> float:
    return float((found - true).norm() / true.norm())


@pytest.mark.parametrize("mu", [0.005, 0.1])
def test_central_differences_are_exact_for_a_quadratic_and_of_second_order_otherwise(mu: float) -> None:
    assert error(coordinate_gradient(lambda v: v.square().sum(dim=2), CODE, mu), 2 * CODE) < 1e-10
    # (sin(v + mu) - sin(v - mu)) / (2 mu) = cos(v) sin(mu) / mu, and 1 - sin(mu) / mu is about mu^2 / 6.
    found = coordinate_gradient(lambda v: v.sin().sum(dim=2), CODE, mu)
    assert error(found, CODE.cos()) == pytest.approx(mu**2 / 6, rel=0.01)


@pytest.mark.parametrize("count", [16, 1024])
def test_the_error_of_random_directions_falls_with_the_root_of_their_number(count: int) -> None:
    # d (g.u) u has the mean g and the mean square d |g|^2, so the mean of q has the variance (d - 1) |g|^2 / q.
    found = random_gradient(lambda v: v.sin().sum(dim=2), CODE, 0.005, count, torch.Generator().manual_seed(1))
    assert error(found, CODE.cos()) == pytest.approx(math.sqrt(63 / count), rel=0.15)


@pytest.mark.parametrize("query_batch", [1, 7, 1000])
def test_the_estimate_gives_encoder_and_embedding_their_true_gradients_in_any_batches(query_batch: int) -> None:
    method, batch = zoopfl(query_batch=query_batch), examples(OF, 10, 1)
    batch = Examples(batch.x, (batch.y + 1) % 3)  # wrong labels, so that the gradients are not tiny
    model = method.personal(OF, ALL, method.init(OF).tensors[ALL], {})
    shared, learnt = model.shared, (model.shared.encoder.weight, model.own.embedding)
    code = shared.encoder(as_rows(batch.x), model.own.embedding)
    loss = functional.cross_entropy(ZERO_SHOT(shared.decode(code, shared.detail(batch.x))), batch.y)
    true = torch.autograd.grad(loss, learnt, retain_graph=True)
    found = torch.autograd.grad(code, learnt, method.gradient(model, batch, code.detach(), torch.Generator()) / 10)
    assert max(map(error, found, true, strict=True)) < 1e-3


@pytest.mark.parametrize(("params", "each"), [({}, 2 * (6 + 2)), ({"estimator": "random", "directions": 5}, 5 + 1)])
def test_every_query_is_counted_and_none_has_a_gradient(params: dict[str, Any], each: int) -> None:
    tower, seen = TOY.image_tower().requires_grad_(), []
    tower.register_forward_hook(lambda _, x, out: seen.append((len(out), x[0].requires_grad or out.requires_grad)))
    of = replace(OF, vision=type("Watched", (), {"image_tower": lambda _: tower})())
    method, before = zoopfl(black_box="clip", epochs=2, **params), fingerprint(tower.state_dict())
    update = method.train(client(of, "a", method.init(of).tensors[ALL], cached=False))
    # 40 training images in two epochs, once more for the output map, and 10 for validation.
    assert update.metrics["queries"] == sum(count for count, _ in seen) == 2 * 40 * each + 40 + 10
    assert not any(gradient for _, gradient in seen)
    assert fingerprint(tower.state_dict()) == before and all(p.grad is None for p in tower.parameters())


def test_a_short_task_saves_its_share_of_the_queries_but_maps_the_outputs_of_all_images() -> None:
    method = zoopfl(batch=8)
    short = client(OF, "a", method.init(OF).tensors[ALL], steps=LocalSteps(Portion(share=0.2)))
    assert method.train(short).metrics["queries"] == 8 * 2 * (6 + 2) + 40 + 10


def test_only_the_encoder_is_sent_and_the_decoder_is_frozen_after_its_training() -> None:
    history = trained(zoopfl(pretrain_versions=2), [client(OF, "a", {})], 4)
    assert all(set(update.tensors) == {"encoder.weight", "encoder.centre"} for _, (update,) in history)
    assert all(t.any() for t in history[-1][1][0].private.values())
    first, second, _, last = (state.tensors[ALL] for state, _ in history)
    assert not torch.equal(first["frozen.weight"], second["frozen.weight"])
    assert torch.equal(second["encoder.weight"], last["frozen.weight"])
    assert not torch.equal(second["encoder.weight"], last["encoder.weight"])


def test_the_auto_encoder_learns_to_reconstruct_unseen_inputs() -> None:
    method, rows = zoopfl(pretrain_versions=3), as_rows(examples(OF, 100, 9).x)
    states = method.init(OF), trained(method, [client(OF, name, {}) for name in "ab"], 3)[-1][0]
    before, after = (method.personal(OF, ALL, s.tensors[ALL], {}).shared.frozen.error(rows) for s in states)
    assert after < before / 2


def test_with_a_perfect_reconstruction_the_model_is_zero_shot() -> None:
    data, whole = examples(OF, 20, 1), zoopfl(latent=16, embedding=0, keep_detail=False)
    identity = whole.init(OF).tensors[ALL] | dict.fromkeys(("encoder.weight", "frozen.weight"), torch.eye(16))
    assert torch.allclose(whole.personal(OF, ALL, identity, {})(data.x), ZERO_SHOT(data.x), atol=1e-4)
    kept = zoopfl(black_box="clip")
    model = kept.personal(OF, ALL, kept.init(OF).tensors[ALL], {})
    assert torch.allclose(model(pictured(data).x), ZERO_SHOT(data.x), atol=1e-3)


def test_changing_the_inputs_alone_helps_every_client_whose_inputs_are_shifted() -> None:
    def shifted(towards: int, seed: int) -> Examples:
        data = examples(OF, 100, seed)
        return Examples(data.x + 12 * OF.texts[towards], data.y)

    method = zoopfl(pretrain_versions=2, map_epochs=0, embedding=4, embedding_lr=0.05)
    history = trained(method, [client(OF, f"c{n}", {}, train=shifted(n, n)) for n in range(3)], 7)
    state, updates = history[-1]
    for n, update in enumerate(updates):
        own, test = method.personal(OF, ALL, state.tensors[ALL], update.private), shifted(n, 10 + n)
        assert update.metrics["loss"] < history[2][1][n].metrics["loss"]
        assert accuracy(own, test) > accuracy(ZERO_SHOT, test) + 0.1
