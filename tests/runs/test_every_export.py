"""Every adapter is exported, and so is each shipped example whose model is no method's default.

They train for one version on a few painted images. test_every_method.py exports the defaults.
"""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

import quorate
from tests.support.chosen_model import with_shared_model
from tests.support.export_checks import assert_export_works
from tests.support.few_shapes import read_example
from tests.support.product import names, plan
from tests.support.toys import paint, table

IMAGE = Path("images/flat/blue/000.png")
EXAMPLES = {
    "epsilon": {}, "feddf": {}, "pacs": {}, "private": {},
    "fedmd": {"method": {"params": {"digest_epochs": 0}}},  # in one version it has nothing to distil
}  # fmt: skip
"""With their further changes."""


@pytest.fixture(scope="module", autouse=True)
def folder(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(tmp_path_factory.mktemp("exports"))
        patch.setenv("QUORATE_CACHE", str(Path("cache").absolute()))
        paint(Path("images"), domains=("flat",), per_class=20)
        yield


def shortened(example: str) -> dict[str, Any]:
    """Changes that leave an example only the clients that its plugins need."""
    planned = plan(read_example(example, most=3))
    is_protected = planned.experiment.privacy or planned.experiment.secure_aggregation
    count = max(planned.aggregator.least, 3 if is_protected else 2)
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


@pytest.mark.parametrize("adapter", names("quorate.learning.adapters"))
def test_an_adapter_is_exported(adapter: str, tmp_path: Path) -> None:
    method = {"name": "fedavg", "params": {"adapter": adapter, "epochs": 1}}
    result = quorate.run("synchronous", verbose=False, method=method, **shortened("synchronous"))
    assert_export_works(result, tmp_path / "export", IMAGE)


@pytest.mark.parametrize("example", EXAMPLES)
def test_an_example_is_exported(example: str, tmp_path: Path) -> None:
    result = quorate.run(example, verbose=False, **shortened(example) | EXAMPLES[example])
    if plan(read_example(example, most=3)).method.traits.groups:
        result = quorate.load(result.name, client="owner-0")
    assert_export_works(with_shared_model(result), tmp_path / "export", IMAGE)
