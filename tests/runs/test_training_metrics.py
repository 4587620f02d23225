"""Only listed metrics of a training leave a site, in the answer and in the label of the update."""

from dataclasses import replace

import pytest

from quorate.learning.methods.fedavg import FedAvg
from quorate.learning.pipeline import read_label
from quorate.workers.execution import client_tasks
from quorate.workers.execution._ready import result_of
from quorate.workers.execution.client_tasks import ClientTask
from tests.support.product import Manifest, digest
from tests.support.site_federation import TOY, Federation

PLUGIN = f"{__name__}:Outside"
LISTED = {"loss", "validation", "private_lost"}
MASKS, PRIVACY = {"secure_aggregation": {}}, {"privacy": {"epsilon": 5, "unit": "client", "clip": 1.0}}


class Outside(FedAvg):
    """A method that a site has to allow."""


@pytest.fixture(autouse=True)
def new_metrics(monkeypatch):
    """As later changes might add them: in every method, in the task, and in the result."""
    train_many = FedAvg.train_many

    def with_steps(method, clients):
        return [replace(u, metrics=u.metrics | {"steps_taken": 3.0}) for u in train_many(method, clients)]

    def with_late(*parts):
        result = result_of(*parts)
        return result.model_copy(update={"metrics": result.metrics | {"added_late": 1.0}})

    monkeypatch.setattr(FedAvg, "train_many", with_steps)
    monkeypatch.setattr(ClientTask, "read_private", lambda *_: ({}, {"smallest_class": 1.0, "private_lost": 1.0}))
    monkeypatch.setattr(client_tasks, "result_of", with_late)


@pytest.mark.parametrize(
    ("method", "protection", "expected"),
    [
        ("fedavg", {}, LISTED),
        ("fedavg", MASKS, {"private_lost"}),
        ("fedavg", PRIVACY, {"private_lost"}),
        (PLUGIN, {}, LISTED | {"steps_taken"}),
        (PLUGIN, MASKS, {"private_lost"}),
        (PLUGIN, PRIVACY, {"private_lost"}),
    ],
)
def test_a_new_metric_of_a_training_stays_at_the_site(tmp_path, method, protection, expected):
    federation = Federation(tmp_path, {"plugins": [TOY, PLUGIN]}, policy={"per_class": False, "min_count": 2})
    federation.run(method={"name": method}, rounds={"versions": 1}, **protection)
    sent = federation.received["north"]
    answers = [Manifest.model_validate_json(data) for data in sent if b'"task_id"' in data]
    (trained,) = [result for answer in answers for result in answer.results if result.update]
    (label,) = [read_label(data) for data in sent if digest(data) == trained.update.sha256]
    assert set(trained.metrics) == set(label.metrics) == expected
    assert not any(b"smallest_class" in data or b"added_late" in data for data in sent)
