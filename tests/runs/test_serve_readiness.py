"""`quorate serve` is not ready while its model fails on every image."""

from itertools import count

import pytest
import torch

from tests.stack.servers import eventually
from tests.support.serving import coloured, opened, run, served  # noqa: F401
from tests.support.toys import ToyBackbone

READINESS = ("/health", "/v2/health/ready", "/v2/models/toy/ready", "/v2/models/toy/versions/1/ready")
WORKING = ToyBackbone.encode_images


def failing(*_):
    raise RuntimeError("CUDA error: unspecified launch failure")


def not_finite(backbone, batch):
    return WORKING(backbone, batch) * torch.nan


def statuses(client):
    return {client.get(path).status_code for path in READINESS}


def predict(client):
    return client.post("/predict", content=coloured("blue"), headers={"Connection": "close"}).status_code


def test_it_has_encoded_a_lone_image_and_a_batch_before_it_is_ready(run, monkeypatch):  # noqa: F811
    model, sizes = opened(run), set()

    def noted(backbone, batch):
        sizes.add(len(batch))
        return WORKING(backbone, batch)

    monkeypatch.setattr(ToyBackbone, "encode_images", noted)
    with served(model):
        assert sizes == {1, 2}


@pytest.mark.parametrize(("fault", "status"), [(failing, 500), (not_finite, 400)])
def test_after_a_lasting_fault_it_is_not_ready_until_the_model_works_again(run, monkeypatch, fault, status):  # noqa: F811
    with served(opened(run)) as client:
        assert statuses(client) == {200}
        monkeypatch.setattr(ToyBackbone, "encode_images", fault)
        assert predict(client) == status
        assert statuses(client) == {503}
        assert "restart the server" in client.get("/v2/health/ready").json()["error"]
        assert client.get("/v2/health/live").status_code == 200
        monkeypatch.undo()
        eventually(lambda: statuses(client) == {200}, "it is ready again, although it gets no image")


@pytest.mark.parametrize(("fault", "status"), [(failing, 500), (not_finite, 400)])
def test_after_a_passing_fault_or_a_bad_file_it_stays_ready(run, monkeypatch, fault, status):  # noqa: F811
    calls = count()

    def failing_once(*args):
        return WORKING(*args) if next(calls) else fault(*args)

    with served(opened(run)) as client:
        monkeypatch.setattr(ToyBackbone, "encode_images", failing_once)
        assert predict(client) == status
        assert client.post("/predict", content=b"no image").status_code == 400
        assert statuses(client) == {200}
        assert predict(client) == 200
