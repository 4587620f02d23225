"""Subclasses of bundled methods train like them, and inherit no false warnings."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

import quorate
from quorate.learning.methods._local import Training
from quorate.learning.methods.fedavg import FedAvg
from quorate.learning.methods.fedprox import FedProx

SHAPES = {
    "name": "mine",
    "data": {"name": "shapes", "params": {"per_class": 4}, "partition": {"name": "iid", "params": {"clients": 2}}},
    "model": {"backbone": "tiny"},
    "rounds": {"versions": 1, "in_flight": 2, "quorum": 2, "floor": 2},
    "evaluate": {"alone": False},
}
WEIGHTS = {"penalty_unit": "weights"}


class OwnParams(FedProx):
    strengths = (0.1, 0.2)

    class Params(Training):
        mu: float = 30


class WrapsPenalty(FedProx):
    def local(self, setting, group, incoming):
        fit = super().local(setting, group, incoming)
        return replace(fit, penalty=lambda model: 1024 * fit.penalty(model))


class OwnAdapter(FedAvg):
    def __init__(self, params):
        super().__init__(params)
        self.adapter = SimpleNamespace(build=self.adapter.build, recipe=lambda asked, _: asked, learns_words=False)


@pytest.mark.parametrize(
    ("own", "bundled", "params", "warned"),
    [
        ("OwnParams", "fedprox", WEIGHTS | {"mu": 30}, []),
        ("WrapsPenalty", "fedprox", WEIGHTS | {"mu": 10.24}, ["method.params.penalty_unit"]),
        ("OwnAdapter", "fedavg", {"optimiser": "adamw"}, []),
    ],
)
def test_a_subclass_trains_as_before(own, bundled, params, warned, *, tmp_path, monkeypatch):
    def report(name, method, **more):
        choice = {"name": method, "params": {"epochs": 3, "eps": 0.1} | more}
        return quorate.run(SHAPES, name=name, method=choice, verbose=False).details

    monkeypatch.chdir(tmp_path)
    found = report("own", f"{__name__}:{own}")
    assert found.adapter_sha256 == report("bundled", bundled, **params).adapter_sha256
    assert [text.split()[0] for text in found.warnings if text.startswith("method.")] == warned
