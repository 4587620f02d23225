"""Black boxes of the user's: a function, and an endpoint that these tests serve on 127.0.0.1."""

import base64
import contextlib
import json
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import numpy as np
import pytest
import torch

import quorate
from quorate import ConfigError
from quorate.learning.methods._black_box import BlackBox, Querying, black_box
from quorate.plugin import Choice
from tests.support.policies import site_data
from tests.support.product import Data, Ledger, Site, load
from tests.support.toys import paint, setting
from tests.support.worker_bench import Bench

TOY, FUNCTION = "tests.support.toys:ToyBackbone", "tests.runs.test_black_boxes:colours"
IMAGES = torch.randn(5, 3, 4, 4, generator=torch.Generator().manual_seed(0))
SILENT, CUT = (0, b""), (200, b"cut")


def colours(images: Any, classes: list[str]) -> Any:
    """The mean of red, blue and green, for the classes amber, blue and green."""
    return 5 * np.ascontiguousarray(images).mean(axis=(2, 3))[:, [0, 2, 1]]


class Service(ThreadingHTTPServer):
    """Gives the answers of its script first. sizes: the images of each request."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url, self.ended = f"http://127.0.0.1:{self.server_port}/scores", threading.Event()
        self.script: list[tuple[int, bytes]] = []
        self.sizes: list[int] = []


class Handler(BaseHTTPRequestHandler):
    server: Service

    def do_POST(self) -> None:
        asked = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        images = np.frombuffer(base64.b64decode(asked["images"]), "<f4").reshape(asked["shape"])
        self.server.sizes.append(len(images))
        scores = json.dumps({"scores": colours(images, asked["classes"]).tolist()}).encode()
        status, body = answer = self.server.script.pop(0) if self.server.script else (200, scores)
        if answer == SILENT:
            self.server.ended.wait()
            return
        self.send_response(status)
        self.send_header("Content-Length", str(len(body) + (answer == CUT)))
        if status == 429:
            self.send_header("Retry-After", body.decode())
        self.send_header("Location", f"{self.server.url}/elsewhere")
        with contextlib.suppress(ConnectionError):
            self.end_headers()
            self.wfile.write(body)

    def log_message(self, *_: Any) -> None:
        """Log nothing."""


@pytest.fixture
def service() -> Iterator[Service]:
    with Service() as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield server
        server.ended.set()
        server.shutdown()


def box(name: str, **params: Any) -> BlackBox:
    return black_box(Querying(black_box=name, **params), setting())


def zoopfl(name: str) -> dict[str, Any]:
    return {"name": "zoopfl", "params": {"black_box": name, "latent": 2, "embedding": 1, "pretrain_versions": 1}}


def test_the_guard_refuses_gradients() -> None:
    with pytest.raises(ValueError, match="has no gradients"):
        box("clip")(IMAGES.clone().requires_grad_())


def test_an_endpoint_gets_batches_and_failed_requests_again(service: Service) -> None:
    service.script += [(503, b""), CUT]
    remote = box(service.url, query_batch=2)
    assert torch.equal(remote(IMAGES), box(FUNCTION)(IMAGES))
    assert (service.sizes, remote.queries) == ([2, 2, 2, 2, 1], 5)


def test_pauses_double_and_follow_the_server_up_to_a_limit(service: Service, monkeypatch: pytest.MonkeyPatch) -> None:
    pauses: list[float] = []
    monkeypatch.setattr("tenacity.nap.time", SimpleNamespace(sleep=pauses.append))
    service.script += [(503, b""), (503, b""), (429, b"7"), (429, b"3600"), (429, b"soon")]
    box(service.url, retries=5)(IMAGES)
    assert pauses == [0.25, 0.5, 7, 30, 4]


def test_a_silent_endpoint_is_given_up(service: Service) -> None:
    service.script += [SILENT, SILENT]
    with pytest.raises(ConfigError, match=r"did not answer within 0\.1 s in attempt 2 of 2"):
        box(service.url, timeout_s=0.1, retries=1)(IMAGES)


WRONG = {
    "HTTP 404": (404, b""),
    "redirects are not followed": (307, b""),
    "lower query_batch": (413, b""),
    "not a JSON object": (200, b'{"scores": [[1, 2'),
    "with `scores`": (200, b"[]"),
    "not a table of numbers": (200, b'{"scores": [["a", 1, null]]}'),
    "have the shape": (200, b'{"scores": [[1, 2]]}'),
    "not finite": (200, b'{"scores": [[1, 2, NaN]]}'),
    "more than 65728 bytes": (200, b" " * 10**6),
}


@pytest.mark.parametrize("words", WRONG)
def test_a_wrong_answer_is_named_and_not_asked_for_again(service: Service, words: str) -> None:
    service.script.append(WRONG[words])
    with pytest.raises(ConfigError, match=words):
        box(service.url)(IMAGES[:1])
    assert service.sizes == [1]


def test_a_wrong_name_is_refused_before_any_query(service: Service) -> None:
    for name, words in {
        "clpi": "must be readout, clip",
        service.url.replace("http", "ftp"): "must begin with http",
        service.url.replace("//", "//me:secret@"): "no password",
        "tests.support.toys:nothing": "cannot load the black box",
        "tests.support.toys:COLOURS": "cannot be called",
    }.items():
        with pytest.raises(ConfigError, match=words):
            load("quorate.learning.methods", Choice(**zoopfl(name))).init(setting())


def test_a_site_uses_only_the_black_boxes_that_it_lists(service: Service, tmp_path: Path) -> None:
    data = Data(params={"root": str(paint(tmp_path / "images"))})

    def bench(name: str, asked: str, listed: str) -> Bench:
        site = site_data(data=data, private=tmp_path / "kept", plugins=(TOY,), endpoints=(listed,))
        return Bench(tmp_path, name, Site("north", site), method=zoopfl(asked))

    for key, asked in {"endpoints": f"{service.url}/other", "plugins": FUNCTION}.items():
        refusing = bench(key, asked, service.url)
        for kind, clients in (("describe", []), ("train", ["north"]), ("evaluate", ["north"])):
            model = refusing.office.setting if clients else None  # it is never read
            task = refusing.office.task(kind, kind, clients, model=model, own=True)  # type: ignore[arg-type]
            assert f"list it under `{key}:` in site.yaml" in refusing.fail(task).message
    assert not service.sizes
    willing = bench("willing", service.url, service.url)
    (result,) = willing.do(willing.office.task("train", "t", ["north"], model=willing.model(), own=True)).results
    assert result.metrics["queries"] == sum(service.sizes) > 0
    sent = [line for line in Ledger(tmp_path / "kept").records(print) if line.what == "images"]
    assert [(line.to, line.content["images"]) for line in sent] == [(service.url, size) for size in service.sizes]


def test_a_run_counts_what_the_endpoint_got_and_predicts_only_with_consent(
    service: Service, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))
    image = paint(tmp_path / "images") / "flat/green/001.png"
    asked = {
        "data": {"params": {"root": "images"}, "partition": "by_domain"}, "model": TOY,
        "rounds": {"versions": 2, "in_flight": 3, "quorum": 3, "floor": 3},
    }  # fmt: skip
    remote, local = (
        quorate.run({**asked, "name": name, "method": zoopfl(model)}, verbose=False).details
        for name, model in (("remote", service.url), ("local", FUNCTION))
    )
    assert remote.adapter_sha256 == local.adapter_sha256
    with pytest.raises(ConfigError, match="sends images to"):
        quorate.load("remote", plugins=[TOY]).predict(image)
    assert remote.queries == sum(service.sizes)
    trusted = quorate.load("remote", client="flat-0", plugins=[TOY, service.url])
    assert trusted.predict_proba(image).argmax() == 2


def test_the_queries_of_updates_that_do_not_count_are_counted(service: Service, tmp_path: Path) -> None:
    from tests.support.embedded import run
    from tests.support.small_runs import QUORUM, SLOW, small

    rounds = {**QUORUM, "versions": 3, "max_staleness": 0, "min_updates": 0}
    made = small(paint(tmp_path / "images"), method=zoopfl(service.url), rounds=rounds, simulate=SLOW)
    report = run(made, tmp_path).report
    assert report.wasted_share > 0 and report.queries == sum(service.sizes)
