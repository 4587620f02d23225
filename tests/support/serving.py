"""Small models for `quorate predict` and `quorate serve`, and a server on a thread."""

import socket
import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import replace
from pathlib import Path
from urllib.parse import urlsplit

import httpx
import pytest
import torch
from PIL import Image
from prometheus_client.parser import text_string_to_metric_families

from quorate.learning.inference.classifier import Answer, Classifier
from quorate.orchestrator.storage import run_folder
from quorate.orchestrator.storage.model_lookup import Wanted
from quorate.use.open_model import open_model
from quorate.use.serving.app import make_app
from quorate.use.serving.predictor import Predictor
from quorate.use.serving.server import bound_socket, make_server, url_of
from quorate.use.serving.uploads import Limits
from tests.support import embedded
from tests.support.odd_images import saved
from tests.support.toys import COLOURS, experiment, paint

TOY = "tests.support.toys:ToyBackbone"
TOKEN = "a-token-for-the-tests"
HANGS_S = 120.0
LIMITS = Limits(upload_bytes=10**6, requests=4, upload_s=HANGS_S, pause_s=HANGS_S)
ROUNDS = {"versions": 1, "in_flight": 2, "quorum": 2, "floor": 1, "max_staleness": 0}


def trained(folder: Path, **changes: object) -> Path:
    """The folder of a run `toy` on three colours; by default FedCLIP on the toy backbone."""
    asked = experiment(paint(folder / "images", per_class=5), rounds=ROUNDS, evaluate={"every": 0}, **changes)
    return run_folder.save(embedded.run(asked, folder, name="toy"), asked, folder / "runs")


@pytest.fixture(scope="module")
def run(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return trained(tmp_path_factory.mktemp("served"))


def opened(run: Path) -> Classifier:
    with open_model(Wanted(str(run), plugins=[TOY])) as found:
        return found.classifier


def coloured(name: str, kind: str = "PNG") -> bytes:
    """The file of an image that is amber, blue or green."""
    return saved(Image.new("RGB", (8, 8), tuple(COLOURS[name])), kind)


def flag_by_colour(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make every model call blue images unfamiliar, and green ones unsure."""
    answers_to = Classifier._answers_to

    def flagged(model: Classifier, inputs: torch.Tensor) -> list[Answer]:
        found = [(answer, int(answer.probabilities.argmax())) for answer in answers_to(model, inputs)]
        return [replace(answer, unfamiliar=best == 1, unsure=best == 2) for answer, best in found]

    monkeypatch.setattr(Classifier, "_answers_to", flagged)


@contextmanager
def served(model: Classifier, limits: Limits = LIMITS, token: str = "") -> Iterator[httpx.Client]:
    """A client of a server on a free port of loopback. It does not send the token by itself."""
    with bound_socket("127.0.0.1", 0) as bound, closing(Predictor(model)) as predictor:
        server = make_server(make_app(predictor, limits, token))
        server.config.timeout_keep_alive = int(HANGS_S)  # or it closes after 5 s, just when httpx may still send
        bound.listen()
        client = httpx.Client(base_url=url_of(bound), timeout=HANGS_S, trust_env=False, verify=False)
        thread = threading.Thread(target=server.run, args=([bound],))
        thread.start()
        try:
            with client:
                client.get("/health").raise_for_status()
                yield client
        finally:
            server.should_exit = True
            thread.join()


def metrics(client: httpx.Client) -> dict[str, float]:
    """The server's own metrics without their prefix; one with a status as `name:status`."""
    samples = [s for family in text_string_to_metric_families(client.get("/metrics").text) for s in family.samples]
    names = [f"{s.name}:{s.labels['status']}" if "status" in s.labels else s.name for s in samples]
    return {name.removeprefix("quorate_serve_"): sample.value for name, sample in zip(names, samples, strict=True)}


def begin_upload(client: httpx.Client, length: int, start: bytes = b"") -> socket.socket:
    """A connection to the client's server that has announced a body for /predict, and sent only its start."""
    address = urlsplit(str(client.base_url))
    connection = socket.create_connection((address.hostname, address.port), timeout=HANGS_S)
    connection.sendall(
        f"POST /predict HTTP/1.1\r\nHost: localhost\r\nContent-Length: {length}\r\n\r\n".encode() + start
    )
    return connection
