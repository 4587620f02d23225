"""`quorate serve` answers as `quorate predict` does, in plain HTTP and in the Open Inference Protocol."""

import base64
import json
import math
import re
import socket
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from http.client import HTTPResponse

import httpx
import numpy as np
import pillow_heif
import pytest
from click.testing import CliRunner
from open_inference.openapi import BadRequestError, InferenceRequest, NotFoundError
from open_inference.openapi.client import OpenInferenceClient
from PIL import Image

from quorate import ConfigError, QuorateError, __version__
from quorate.pixels.decoding import FORMAT_NAMES
from quorate.use.serving import metrics as metrics_module
from quorate.use.serving.access import check_exposure
from quorate.use.serving.server import bound_socket
from tests.stack.servers import eventually
from tests.support.dicom_files import dicom
from tests.support.fork_server import Forked, clean_environment
from tests.support.mini_clip import mini
from tests.support.odd_images import picture, saved
from tests.support.product import quorate as cli
from tests.support.serving import (
    HANGS_S,
    LIMITS,
    TOKEN,
    TOY,
    begin_upload,
    coloured,
    flag_by_colour,
    metrics,
    opened,
    run,
    served,
    trained,
)

__all__ = ["mini", "run"]


@pytest.fixture(scope="module")
def client(run):
    with served(opened(run)) as made:
        yield made


def file_of(kind):
    pixels = picture(64, 48)
    if kind == "dicom":
        return dicom(pixels[..., 0].astype(np.uint16) * 16, WindowCenter=2000, WindowWidth=900)
    if kind == "heic":
        with tempfile.TemporaryFile() as file:
            pillow_heif.from_pillow(Image.fromarray(pixels)).save(file)
            file.seek(0)
            return file.read()
    return saved(Image.fromarray(pixels), kind.upper())


def predicted(run, file, data, *options):
    """What `quorate predict --json` says of an image, in the form of the server."""
    file.write_bytes(data)
    done = CliRunner().invoke(cli, ["predict", str(run), str(file), "--json", "--plugin", TOY, *options])
    assert done.exit_code == 0, done.output
    document = json.loads(done.stdout)
    (answer,) = document["images"]
    del answer["image"]
    return {key: document[key] for key in ("run", "version", "sha256")} | answer


@pytest.mark.parametrize("kind", FORMAT_NAMES.split(", "))
def test_every_format_gets_the_answer_of_predict_as_a_body_and_as_a_form(client, run, kind, tmp_path):
    data = file_of(kind)
    expected = predicted(run, tmp_path / "image", data)
    assert client.post("/predict", content=data).json() == expected
    assert client.post("/predict", files={"image": ("any name", data)}).json() == expected
    assert len(expected["top"]) == 3 and expected["unfamiliar"] is None and expected["unsure"] is None


@pytest.mark.parametrize("model", ["inner blocks", "inner blocks in bf16", "inner blocks in int8", "lora"])
def test_answers_have_the_bits_of_predict_also_when_requests_share_a_batch(model, mini, tmp_path, monkeypatch):
    variant = model.partition(" in ")[2]
    monkeypatch.setattr("quorate.compute.device.has_fast_bf16", lambda _: variant != "int8")
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))  # for int8, `predict` would take features in bf16
    params = {"model": "mini", "weights": str(mini), "quick_gelu": False}
    backbone = {
        "name": "open_clip",
        "params": params | {"precision": {"": "fp32", "bf16": "auto", "int8": "int8"}[variant]},
    }
    method = {"name": "fedavg", "params": {"adapter": "lora", "lr": 0.01}} if model == "lora" else {"name": "logistic"}
    run = trained(tmp_path, method=method, model={"backbone": backbone, "inner_blocks": model != "lora"})
    files = [path.read_bytes() for path in sorted((tmp_path / "images/flat").glob("*/000.png"))] + [file_of("jpeg")]
    classifier = opened(run)
    assert classifier.features.backbone.image_variant == variant
    assert classifier.facts.inner_blocks == classifier.module.cached == (model != "lora")
    with served(classifier) as client, ThreadPoolExecutor(4) as pool:
        answers = list(pool.map(lambda data: client.post("/predict", content=data).json(), files))
        together = outputs(client.post("/v2/models/toy/infer", json=request_for(files)).json())
    assert answers == [predicted(run, tmp_path / "image", data) for data in files]
    by_class = [sorted(answer["top"], key=lambda one: one["class"]) for answer in answers]
    assert together["probabilities"] == [one["probability"] for row in by_class for one in row]


def test_top_limits_the_classes_and_labels_go_beyond_it(run):
    model = opened(run)
    with served(replace(model, facts=model.facts.model_copy(update={"thresholds": (0.0, 1.0, 0.0)}))) as client:
        answer = client.post("/predict?top=1", content=coloured("amber")).json()
        inferred = outputs(client.post("/v2/models/toy/infer", json=request_for([coloured("amber")])).json())
    assert [one["class"] for one in answer["top"]] == answer["labels"] == ["amber", "green"]
    assert inferred["labels"] == [True, False, True]


def test_no_image_and_no_feature_is_written(run, tmp_path, monkeypatch):
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))
    noise = saved(Image.fromarray(np.random.default_rng(0).integers(0, 256, (1000, 1000, 3), np.uint8)), "BMP")

    def stored():
        return {path: path.read_bytes() for path in tmp_path.rglob("*") if path.is_file()}

    with served(opened(run), replace(LIMITS, upload_bytes=10**7)) as client:
        before = stored()
        monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "absent"))  # so that a temporary file would fail
        assert client.post("/predict", content=noise).status_code == 200
        assert client.post("/predict", files={"image": noise}).status_code == 200
        assert client.post("/v2/models/toy/infer", json=request_for([noise])).status_code == 200
    assert before and stored() == before


def request_for(files, **more):
    data = [base64.b64encode(file).decode() for file in files]
    return {"inputs": [{"name": "image", "datatype": "BYTES", "shape": [len(files)], "data": data}], **more}


def outputs(response):
    return {output["name"]: output["data"] for output in response["outputs"]}


def test_the_protocols_own_client_uses_every_endpoint(run, monkeypatch):
    flag_by_colour(monkeypatch)
    files = [coloured(name) for name in ("amber", "blue", "green")]
    with served(opened(run)) as http:
        client = OpenInferenceClient(base_url=str(http.base_url), httpx_client=http)
        client.check_server_liveness()
        client.check_server_readiness()
        client.check_model_readiness("toy")
        client.check_model_version_readiness("toy", "1")
        server = client.read_server_metadata()
        assert server.dict() == {"name": "quorate", "version": __version__, "extensions": ["binary_tensor_data"]}
        about = client.read_model_metadata("toy")
        assert about == client.read_model_version_metadata("toy", "1")
        request = InferenceRequest(**request_for(files, id="case-7"))
        response = client.model_infer("toy", request=request)
        assert response == client.model_version_infer("toy", "1", request=request)
        plain = http.post("/predict", content=files[1]).json()["top"][0]
        chosen = InferenceRequest(**request_for(files, outputs=[{"name": "class"}]))
        assert [output.name for output in client.model_infer("toy", request=chosen).outputs] == ["class"]
        with pytest.raises(NotFoundError):
            client.check_model_version_readiness("toy", "2")
        with pytest.raises(BadRequestError, match="cannot read image 2: not an image"):
            client.model_infer("toy", request=InferenceRequest(**request_for([files[0], b"text"])))
    assert (response.model_name, response.model_version, response.id) == ("toy", "1", "case-7")
    declared = [(one.name, one.datatype, [3, *one.shape[1:]]) for one in about.outputs]
    assert [(one.name, one.datatype, one.shape) for one in response.outputs] == declared
    found = {one.name: one.data.__root__ for one in response.outputs}
    assert found["class"] == json.loads(about.properties["classes"]) == ["amber", "blue", "green"]
    assert (found["unfamiliar"], found["unsure"]) == ([False, True, False], [False, False, True])
    assert found["probabilities"][3 + 1] == plain["probability"]


def with_input(**changes):
    return json.dumps({"inputs": [request_for([coloured("blue")])["inputs"][0] | changes]})


@pytest.mark.parametrize(
    ("body", "cause"),
    [
        ("{", "the body: Invalid JSON"),
        ("{}", "inputs: Field required"),
        (with_input()[:-20], "Invalid JSON"),
        (with_input(name="x"), "inputs.0.name: Input should be 'image'"),
        (with_input(datatype="FP32"), "inputs.0.datatype"),
        (with_input(shape=[2]), "the shape [2] does not fit"),
        (with_input(data=[1.5]), "inputs.0.data"),
        (with_input(data=["§§§"]), "not base64"),
        (with_input(data=[], shape=[0]), "1 to 16 images"),
        (with_input(data=[""] * 17, shape=[17]), "this one has 17"),
        (with_input(data=[0] * 2000), "at most 1000 values"),
        (json.dumps(request_for([b""], outputs=[{"name": "unsure"}])), "no output 'unsure', only class, probabilities"),
    ],
    ids=range(12),
)
def test_a_wrong_inference_request_gets_400_with_the_cause(client, body, cause):
    response = client.post("/v2/models/toy/infer", content=body)
    assert response.status_code == 400 and cause in response.json()["error"]


def test_metrics_count_requests_and_give_the_recent_share_of_each_flag(run, monkeypatch):
    flag_by_colour(monkeypatch)
    monkeypatch.setattr(metrics_module, "RECENT", 4)
    with served(opened(run)) as client:
        assert metrics(client)["images_total"] == 0 and math.isnan(metrics(client)["unsure_share"])
        answers = [client.post("/predict", content=coloured(name)).json() for name in ("blue", "amber")]
        client.post("/v2/models/toy/infer", json=request_for([coloured(name) for name in ("blue", "green", "green")]))
        client.post("/predict", content=b"text")
        found = metrics(client)
    assert [(answer["unfamiliar"], answer["unsure"]) for answer in answers] == [(True, False), (False, False)]
    assert (found["images_total"], found["unfamiliar_images_total"], found["unsure_images_total"]) == (5, 2, 2)
    assert (found["unfamiliar_share"], found["unsure_share"]) == (1 / 4, 2 / 4)
    assert (found["requests_total:200"], found["requests_total:400"], found["answer_seconds_count"]) == (3, 1, 3)


def test_a_model_without_flags_says_so_and_has_no_metric_for_them(client):
    assert client.get("/model").json()["flags"] == []
    assert [name for name in metrics(client) if "unsure" in name or "unfamiliar" in name] == []


@pytest.mark.parametrize(
    ("headers", "status"),
    [
        ({"Host": "localhost:8000"}, 200),
        ({"Host": "[::1]:8000"}, 200),
        ({"Host": "localhost:8000", "Origin": "http://localhost:8000"}, 200),
        ({"Host": "rebound.example:8000", "Origin": "http://rebound.example:8000"}, 403),
        ({"Host": "127.0.0.1.rebound.example"}, 403),
        ({"Origin": "https://other.example"}, 403),
        ({"Origin": "null"}, 403),
    ],
)
def test_without_a_token_foreign_pages_are_refused(client, headers, status):
    assert client.post("/predict", content=coloured("blue"), headers=headers).status_code == status
    assert client.get("/metrics", headers=headers).status_code == status


def test_with_a_token_only_health_and_the_empty_page_are_open(run):
    public = ["/", "/page.js", "/page.css", "/health", "/v2/health/live", "/v2/health/ready"]
    models = [f"/v2/models/toy{version}" for version in ("", "/versions/1")]
    calls = [("GET", path) for path in ("/model", "/metrics", "/v2", *models, *(f"{m}/ready" for m in models))]
    calls += [("POST", path) for path in ("/predict", *(f"{m}/infer" for m in models))]
    with served(opened(run), token=TOKEN) as client:
        for path in public:
            response = client.get(path)
            assert response.status_code == 200 and TOKEN not in response.text and "amber" not in response.text
        for given in (b"", b"Bearer", f"Bearer {TOKEN}x".encode(), f"Basic {TOKEN}".encode(), b"Bearer \xfc"):
            assert {client.request(*call, headers={"Authorization": given}).status_code for call in calls} == {401}
        right = {"Authorization": f"Bearer {TOKEN}", "Host": "models.example"}
        assert client.post("/predict", content=coloured("blue"), headers=right).status_code == 200


def test_only_loopback_needs_no_token():
    for host in ("127.0.0.1", "::1", "localhost"):
        check_exposure(host, "")
    for host in ("0.0.0.0", "::", "", "models.example"):
        check_exposure(host, TOKEN)
        with pytest.raises(ConfigError, match="without a token"):
            check_exposure(host, "")


def test_mistakes_at_the_start_are_named_before_the_model_is_loaded():
    def error(*options, token=""):
        done = CliRunner().invoke(cli, ["serve", "absent", *options], env={"QUORATE_SERVE_TOKEN": token})
        assert isinstance(done.exception, QuorateError) and done.exception.exit_code == 2
        return str(done.exception)

    assert "set QUORATE_SERVE_TOKEN" in error("--host", "0.0.0.0")
    assert "at least 16 characters" in error(token="short")
    with socket.create_server(("127.0.0.1", 0)) as taken:
        assert "choose another --port" in error("--port", str(taken.getsockname()[1]))


def test_of_two_servers_that_start_together_the_slower_one_names_the_port(run, monkeypatch):
    with bound_socket("127.0.0.1", 0) as quicker:
        monkeypatch.setattr("quorate.cli.serve.print_starting", lambda _: quicker.listen())
        port = quicker.getsockname()[1]
        done = CliRunner().invoke(cli, ["serve", str(run), "--port", str(port), "--plugin", TOY])
    assert isinstance(done.exception, ConfigError)
    assert re.fullmatch(rf"cannot listen on 127.0.0.1, port {port}: .+ \(choose another --port.*", str(done.exception))


def test_a_slash_at_the_end_is_answered_and_never_redirected(client):
    image = coloured("blue")
    assert client.post("/predict/?top=1", content=image).json() == client.post("/predict?top=1", content=image).json()
    statuses = [client.get(path).status_code for path in ("/", "/health//", "/v2/models/toy/", "/predict/", "/no/")]
    assert statuses == [200, 200, 200, 405, 404]


def test_the_command_listens_on_loopback_and_finishes_its_requests_when_it_is_stopped(run, tmp_path):
    command, image = [sys.executable, "-m", "quorate", "serve", run, "--port", "0", "--plugin", TOY], coloured("blue")
    out, err = tmp_path / "out", tmp_path / "err"
    with out.open("w") as stdout, err.open("w") as stderr:
        process = Forked(command, clean_environment(), tmp_path, stdout, stderr)
    try:
        eventually(lambda: "flags" in out.read_text() or process.poll() is not None, "the server starts")
        url = re.fullmatch(
            r"serving toy, version 1, at (http://127.0.0.1:\d+)\n3 classes; flags: none\n", out.read_text()
        )
        assert url, err.read_text()
        before = err.read_text()
        with httpx.Client(base_url=url[1], timeout=HANGS_S, trust_env=False) as client:
            with begin_upload(client, len(image), image[:10]) as upload, HTTPResponse(upload) as response:
                eventually(lambda: metrics(client)["requests_in_progress"] == 1, "the upload begins")
                process.terminate()
                eventually(lambda: is_closed(client), "the server takes no more connections")
                upload.sendall(image[10:])
                response.begin()
                assert json.load(response)["top"][0]["class"] == "blue"
            assert (process.wait(HANGS_S), err.read_text()) == (0, before)
    finally:
        process.kill()


def is_closed(client):
    try:
        return not client.get("/health")
    except httpx.TransportError:
        return True


def test_a_lack_of_memory_is_the_fault_of_the_server_and_passes(client, monkeypatch):
    image = file_of("png")
    with monkeypatch.context() as patch:
        patch.setattr(Image.core, "new", lambda *_: bytearray(2**62))
        answer = client.post("/predict", content=image)
    assert answer.status_code == 503 and "Retry-After" in answer.headers and "memory" in answer.json()["error"]
    assert client.post("/predict", content=image).status_code == 200
