"""The routes, answers, errors and metrics of `quorate serve` keep the form that formats/server.txt records."""

import base64
import queue
import socket
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from http.client import HTTPResponse
from pathlib import Path
from typing import Any

import httpx
import pytest
import uvicorn
from prometheus_client.parser import text_string_to_metric_families

from tests.stack.servers import eventually
from tests.support.format_runs import runs
from tests.support.formats import assert_recorded, shape_of
from tests.support.product import quorate
from tests.support.serving import HANGS_S, TOKEN, TOY, begin_upload, trained
from tests.support.toys import ToyBackbone

__all__ = ["runs"]

pytestmark = pytest.mark.usefixtures("runs")

MODEL = "/v2/models/{name}"
VERSION = "/v2/models/{name}/versions/{version}"
SAME_FOR_ALL_MODELS = [
    "GET /", "GET /page.js", "GET /page.css", "GET /health", "GET /v2", "GET /v2/health/live", "GET /v2/health/ready",
    f"GET {MODEL}/ready", f"GET {VERSION}/ready",
]  # fmt: skip
BY_MODEL = ["POST /predict", "GET /model", "GET /metrics", f"GET {MODEL}", f"POST {MODEL}/infer"]
MAP = "POST /map"
SAME_AS = {f"GET {VERSION}": f"GET {MODEL}", f"POST {VERSION}/infer": f"POST {MODEL}/infer"}


@contextmanager
def serving(*words: str) -> Iterator[tuple[httpx.Client, Any]]:
    """A client of `quorate serve` on a thread, and the server's application."""
    started: queue.SimpleQueue[Any] = queue.SimpleQueue()
    run = uvicorn.Server.run

    def announce(server: uvicorn.Server, sockets: list[socket.socket]) -> None:
        started.put((server, sockets[0].getsockname()[1]))
        run(server, sockets)

    with pytest.MonkeyPatch.context() as patch, ThreadPoolExecutor(1) as thread:
        patch.setattr(uvicorn.Server, "run", announce)
        command = thread.submit(quorate, ["serve", *words, "--port", "0", "--plugin", TOY], standalone_mode=False)
        command.add_done_callback(lambda _: started.put(None))
        server, port = started.get(timeout=HANGS_S) or command.result()
        try:
            with httpx.Client(base_url=f"http://127.0.0.1:{port}", timeout=HANGS_S, trust_env=False) as client:
                yield client, server.config.app
        finally:
            server.should_exit = True


def image() -> bytes:
    return Path("new/blue.png").read_bytes()


def ask(client: httpx.Client, route: str, run: str) -> httpx.Response:
    method, path = route.format(name=run, version=2).split()
    if not path.endswith("/infer"):
        return client.request(method, path, content=image() if method == "POST" else None)
    tensor = {"name": "image", "datatype": "BYTES", "shape": [1], "data": [base64.b64encode(image()).decode()]}
    return client.post(path, json={"id": "first", "inputs": [tensor]})


def described(response: httpx.Response) -> list[str]:
    """The status, the media type, and the form of the body."""
    kind = response.headers["content-type"].partition(";")[0]
    lines = [f"{response.status_code} {kind}"]
    if kind == "application/json":
        lines += [*shape_of(response.json()), *tensors_in(response.json())]
    elif kind == "text/plain":
        lines += metrics_in(response.text)
    return lines


def tensors_in(document: dict[str, Any]) -> Iterator[str]:
    """The tensors of the Open Inference Protocol, whose names and types are values."""
    for side in ("input", "output"):
        for place, tensor in enumerate(document.get(f"{side}s", ())):
            data = f" of {type(tensor['data'][0]).__name__}" if "data" in tensor else ""
            yield f"{side} {place}: {tensor['name']} {tensor['datatype']} {tensor['shape']}{data}"


def metrics_in(text: str) -> Iterator[str]:
    """Each metric with its type and labels. Those of the process come from a library, and only on Linux."""
    for family in text_string_to_metric_families(text):
        names = dict.fromkeys(f"{sample.name}{{{','.join(sorted(sample.labels))}}}" for sample in family.samples)
        yield from (f"{name}: {family.type}" for name in names if not name.startswith("process_"))


def test_every_route_has_a_pin() -> None:
    with serving("plain") as (_, app):
        routes = {f"{method} {route.path}" for route in app.routes for method in route.methods - {"HEAD"}}
    assert routes == {*SAME_FOR_ALL_MODELS, *BY_MODEL, *SAME_AS, MAP}, "add a new route to a table of this file"


def test_the_page_and_the_health_checks_keep_their_form() -> None:
    with serving("plain") as (client, _):
        for route in SAME_FOR_ALL_MODELS:
            assert_recorded("server.txt", route, described(ask(client, route, "plain")))
        assert client.get("/health").json() == {"status": "ok"}


@pytest.mark.parametrize("run", ["plain", "flags", "labels", "captions"])
def test_the_answers_about_a_model_keep_their_form(run: str) -> None:
    texts = ["--text", "amber", "--text", "blue"] if run == "captions" else []
    with serving(run, *texts) as (client, _):
        for route in BY_MODEL:
            assert_recorded("server.txt", f"{route}, {run}", described(ask(client, route, run)))
        for route, other in SAME_AS.items():
            assert ask(client, route, run).json() == ask(client, other, run).json()


def test_a_map_keeps_its_form(tmp_path: Path) -> None:
    with serving(str(trained(tmp_path, model={"backbone": {"name": "tiny"}}))) as (client, _):
        assert_recorded("server.txt", MAP, described(client.post("/map?class=blue", content=image())))


def assert_error(case: str, response: httpx.Response) -> None:
    headers = [f"header {name}" for name in ("Allow", "Retry-After", "WWW-Authenticate") if name in response.headers]
    assert_recorded("server.txt", f"error: {case}", [*described(response), *headers])


def test_a_wrong_request_keeps_its_status_and_its_form() -> None:
    with serving("plain", "--max-mb", "1") as (client, _):
        assert_error("no body", client.post("/predict"))
        assert_error("no image", client.post("/predict", content=b"no image"))
        assert_error("wrong top", client.post("/predict?top=0", content=image()))
        assert_error("wrong inference request", client.post("/v2/models/plain/infer", json={}))
        assert_error("foreign page", client.get("/model", headers={"Origin": "http://other.example"}))
        assert_error("no such route", client.get("/nothing"))
        assert_error("no such model", client.get("/v2/models/other"))
        assert_error("no such version", client.get("/v2/models/plain/versions/1"))
        assert_error("wrong method", client.get("/predict"))
        assert_error("too large", client.post("/predict", content=bytes(10**6 + 1)))
        assert_error("compressed", client.post("/predict", content=image(), headers={"Content-Encoding": "gzip"}))


def test_a_missing_token_keeps_its_status_and_its_form(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("QUORATE_SERVE_TOKEN", TOKEN)
    with serving("plain") as (client, _):
        assert_error("no token", client.get("/model"))


def test_a_slow_upload_and_a_busy_server_keep_their_status_and_their_form() -> None:
    with serving("plain", "--max-requests", "1", "--upload-seconds", "1") as (client, _):
        with begin_upload(client, 10) as upload, HTTPResponse(upload) as late:
            late.begin()
            assert_error("slow upload", httpx.Response(late.status, headers=late.getheaders(), content=late.read()))
        answers = []

        def is_busy() -> bool:
            with begin_upload(client, 10):
                answers.append(client.post("/predict"))
            return answers[-1].status_code != 400  # which says that the request was admitted

        eventually(is_busy, "the server refuses a second upload")
        assert_error("busy", answers[-1])


def test_a_failure_of_the_server_keeps_its_status_and_its_form(monkeypatch: pytest.MonkeyPatch) -> None:
    with serving("plain") as (client, _):
        monkeypatch.setattr(ToyBackbone, "encode_images", lambda *_: 1 / 0)
        assert_error("failure", client.post("/predict", content=image()))
