"""pFedMac (arXiv 2107.05330): the checks of its specification, each number derived here."""

import math
from dataclasses import replace
from itertools import repeat

import pytest
import torch
from torch import nn

from quorate import ConfigError
from quorate.learning.codecs.sparse import Sparse
from quorate.learning.methods.pfedmac import PFedMac, largest
from quorate.orchestrator.aggregators.mean import Mean
from quorate.plugin import Client, Tensors, Update
from tests.support.product import ALL, fingerprint, pack
from tests.support.toys import client, setting


def made(**params: object) -> PFedMac:
    return PFedMac(PFedMac.Params.model_validate(params))


def test_the_slope_of_the_smooth_l1_norm_is_that_of_log_cosh_and_never_overflows() -> None:
    # phi(z) = rho log cosh(z / rho): by central differences at z = 0.3, and 1 where rho is far below |z|.
    z, origin, step = (
        torch.tensor([0.0, 0.3, -0.3, 1e4], dtype=torch.float64),
        torch.zeros(4, dtype=torch.float64),
        1e-4,
    )
    slope = made(gamma=1, rho=0.5, lam=0).pull({"at": z}, {"at": origin}, {"at": origin})["at"]
    higher, lower = (0.5 * math.log(math.cosh((0.3 + d) / 0.5)) for d in (step, -step))
    expected = (higher - lower) / (2 * step)
    assert slope.tolist() == pytest.approx([0, expected, -expected, 1], abs=1e-6)


class Point(nn.Module):
    """Two numbers in place of a model."""

    def __init__(self) -> None:
        super().__init__()
        self.at = nn.Parameter(torch.zeros(2, dtype=torch.float64))


CENTRE = torch.tensor([1.0, -2.0], dtype=torch.float64)
ZERO = {"at": torch.zeros(2, dtype=torch.float64)}


def quadratic(a: float, **params: float) -> tuple[torch.Tensor, torch.Tensor]:
    """theta and w for f(theta) = a/2 |theta - c|^2, from 0."""
    point = Point()

    def backward() -> None:
        torch.autograd.backward(a / 2 * (point.at - CENTRE).square().sum())

    copy = made(gamma=0, **params).solve(point, dict(ZERO), ZERO, repeat(backward), lr=0.1)
    return point.at.detach(), copy["at"]


def test_the_inner_solution_of_a_quadratic_is_c_plus_lam_over_a_w() -> None:
    # a (theta - c) - lam w = 0. The copy hardly moves for a tiny eta, so it stands still at w = 3.
    point, start = Point(), {"at": torch.full((2,), 3.0, dtype=torch.float64)}
    method = made(gamma=0, lam=0.5, eta=1e-12, inner_steps=300, outer_steps=1)
    method.solve(point, start, ZERO, repeat(lambda: (point.at - CENTRE).square().sum().backward()), lr=0.1)  # a = 2
    assert torch.allclose(point.at.detach(), CENTRE + 0.5 / 2 * 3)


def test_the_fixed_point_is_a_c_over_a_minus_lam_and_there_is_none_for_a_larger_lam() -> None:
    # w = theta = c + (lam / a) w, so w = a c / (a - lam). With a = 2 and lam = 0.5 that is 4/3 c.
    theta, w = quadratic(2.0, lam=0.5, eta=1, inner_steps=50, outer_steps=100)
    assert torch.allclose(w, 4 / 3 * CENTRE) and torch.allclose(theta, w)
    _, lost = quadratic(2.0, lam=3.0, eta=0.3, inner_steps=50, outer_steps=100)
    assert float(lost.norm()) > 1e6


def test_without_correlation_and_norm_the_copy_stays_and_theta_is_trained_locally() -> None:
    theta, w = quadratic(2.0, lam=0, inner_steps=1, outer_steps=1)
    assert torch.equal(w, ZERO["at"])
    assert torch.allclose(theta, 0.1 * 2 * CENTRE)  # one step of lr a c


def test_with_mu_equal_to_lam_the_pull_is_that_of_pfedme() -> None:
    # d/dtheta (-lam <theta, w> + lam/2 |theta|^2) = lam (theta - w), the gradient of lam/2 |theta - w|^2.
    theta, w, origin = torch.tensor([0.3, 0.7]), torch.tensor([2.0, -1.0]), {"at": torch.zeros(2)}
    slope = made(lam=4, shrink=4, gamma=0).pull({"at": theta}, {"at": w}, origin)["at"]
    assert torch.allclose(slope, 4 * (theta - w))


def test_the_copy_is_sent_and_the_personal_model_is_not() -> None:
    of, method = setting(), made()
    incoming = method.init(of).tensors[ALL]
    update = method.train(client(of, "a", incoming))
    assert update.private.keys() == update.tensors.keys()
    sent = {name: incoming[name] + t for name, t in update.tensors.items()}
    assert fingerprint(sent) != fingerprint(update.private)
    model = method.personal(of, ALL, incoming, update.private)
    assert fingerprint(dict(model.state_dict())) == fingerprint(update.private)


def test_the_server_mixes_with_beta() -> None:
    of, method = setting(), made()
    state = method.init(of)
    incoming = state.tensors[ALL]
    updates = {name: method.train(client(of, name, incoming)).tensors for name in ("a", "b")}
    fold = method.fold(Mean(Mean.Params()), state, ALL)
    for name, tensors in updates.items():
        fold.add(name, tensors, 1.0, 1.0)
    step = {ALL: fold.result()}
    assert fingerprint(method.merge(state, step, 0.0).tensors[ALL]) == fingerprint(incoming)
    for name, t in method.merge(state, step, 1.0).tensors[ALL].items():
        mean = torch.stack([incoming[name] + u[name] for u in updates.values()]).mean(dim=0)
        assert torch.allclose(t, mean, atol=1e-6)


def test_a_larger_gamma_makes_a_sparser_personal_model() -> None:
    of = setting()
    densities = []
    for gamma in (0.0, 0.1, 1.0):
        method = made(gamma=gamma, rho=0.01, outer_steps=30)
        densities.append(method.train(client(of, "a", method.init(of).tensors[ALL])).metrics["density"])
    assert densities == sorted(densities, reverse=True) and densities[-1] < densities[0]


def test_a_norm_that_steps_would_jump_over_is_refused() -> None:
    of, method = setting(), made(gamma=1.0, rho=1e-3, lr=0.01)
    with pytest.raises(ConfigError, match="jump over rho"):
        method.train(client(of, "a", method.init(of).tensors[ALL]))


def test_the_parameters_of_pfedme_diverge_and_are_stopped() -> None:
    # To first order each outer step multiplies w by 1 + eta lam^2 K lr = 1 + 0.005 * 225 * 5 * 0.05 = 1.28.
    of, method = setting(), made(lam=15, eta=0.005, lr=5 * 0.05, inner_steps=5, outer_steps=20, gamma=0)
    one = client(of, "a", method.init(of).tensors[ALL])
    with pytest.raises(ConfigError, match="diverges"):
        for _ in range(6):
            update = method.train(one)
            one = replace(
                one, private=update.private, incoming={k: t + update.tensors[k] for k, t in one.incoming.items()}
            )


def test_one_edge_that_moves_all_the_way_once_is_the_flat_mean() -> None:
    of, edge = setting(), made(edge_rounds=1)
    incoming = edge.init(of).tensors[ALL]
    clients = [client(of, name, incoming) for name in ("a", "b", "c")]
    alone = [made()._train(c, "batches 0").tensors for c in clients]
    for update in edge.train_many(clients):
        assert isinstance(update, Update)
        for name, t in update.tensors.items():
            assert torch.allclose(t, torch.stack([a[name] for a in alone]).mean(dim=0), atol=1e-6)


def test_a_client_that_fails_is_left_out_of_its_edge(monkeypatch: pytest.MonkeyPatch) -> None:
    of, edge = setting(), made(edge_rounds=2)
    incoming, train = edge.init(of).tensors[ALL], edge._train

    def broken(one: Client, purpose: str) -> Update:
        if one.name == "b":
            raise ValueError("b is broken")
        return train(one, purpose)

    monkeypatch.setattr(edge, "_train", broken)
    kinds = [type(u) for u in edge.train_many([client(of, name, incoming) for name in ("a", "b", "c")])]
    assert kinds == [Update, ValueError, Update]


def test_only_the_largest_numbers_are_sent_and_take_space() -> None:
    # Of 1,000 numbers 100 are sent: 4 bytes each, and a bit for every number.
    tensors: Tensors = {"w": torch.arange(1.0, 1001.0)}
    sent = largest(tensors, 0.1)
    assert sent["w"].nonzero().flatten().tolist() == list(range(900, 1000))
    packed = Sparse(Sparse.Params()).encode(sent, torch.Generator())
    assert sum(t.numel() * t.element_size() for t in packed.values()) == 100 * 4 + 1000 // 8 + 8
    assert len(pack(packed)) < len(pack(tensors)) / 4
