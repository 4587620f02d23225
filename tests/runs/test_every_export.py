"""Every adapter and the model of every shipped example is exported, and its load.py computes what `predict` does.

The examples train for one version on a few painted images.
"""

import runpy
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import numpy as np
import pytest

import quorate
from quorate.api.functions import read
from quorate.infra.plugins import names
from quorate.orchestrator.experiment.loader import plan
from quorate.orchestrator.experiment.shipped import shipped_files
from tests.support.chosen_model import with_shared_model
from tests.support.toys import paint, table

IMAGE = "images/flat/blue/000.png"
SHORTER = {
    "tripleplay": {"method": {"params": {"generator_steps": 1, "epochs": 1}}},
    "fedmd": {"method": {"params": {"digest_epochs": 0}}},
    "perada": {"method": {"params": {"distilled": 0}}, "public": None},
}
"""In one version without late owners, FedMD and PerAda have nothing to distil."""
REPEATS = ("adafl", "ca2fl", "oort", "domainnet", "office_home", "pacs_folder", "vlcs", "shapes", "synchronous", "lora")
"""These train the same model as `robust`, `pacs`, `demo` or the adapter `lora`. test_shipped_examples.py runs them."""


@pytest.fixture(scope="module", autouse=True)
def folder(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(tmp_path_factory.mktemp("exports"))
        patch.setenv("QUORATE_CACHE", str(Path("cache").absolute()))
        paint(Path("images"), domains=("flat",), per_class=20)
        yield


def shortened(example: str) -> dict[str, Any]:
    """Changes that leave an example only the clients that its plugins need."""
    planned = plan(read(example, None, {}))
    count = max(planned.aggregator.least, 3 if planned.experiment.is_protected else 2)
    clients = [*sorted(planned.method.named), *(f"owner-{i}" for i in range(count))]
    file = table(Path("images"), client=lambda i: clients[i % len(clients)])
    return {
        "data": {"name": "csv", "params": {"file": file}},
        "public": planned.experiment.public and {"name": "folder", "params": {"root": "images"}},
        "model": "tiny",
        "rounds": {"versions": 1, "in_flight": count, "quorum": count, "floor": count},
        "evaluate": {"final": False},
        "simulate": None,
    }


def check_export(result: quorate.Result, to: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, "argv", ["load.py", IMAGE])
    monkeypatch.syspath_prepend(result.export(to))
    found = runpy.run_path(str(to / "load.py"))["probabilities"]
    np.testing.assert_allclose([found], result.predict_proba(IMAGE), atol=5e-3)


@pytest.mark.parametrize("adapter", names("quorate.learning.adapters"))
def test_an_adapter_is_exported(adapter: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    method = {"name": "fedavg", "params": {"adapter": adapter, "epochs": 1}}
    result = quorate.run("synchronous", verbose=False, method=method, **shortened("synchronous"))
    check_export(result, tmp_path / "export", monkeypatch)


@pytest.mark.parametrize("example", [name for name in shipped_files() if name not in REPEATS])
def test_an_example_is_exported(example: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    result = quorate.run(example, verbose=False, **shortened(example) | SHORTER.get(example, {}))
    if plan(read(example, None, {})).method.traits.groups:
        result = quorate.load(result.name, client="owner-0")
    check_export(with_shared_model(result), tmp_path / "export", monkeypatch)
