"""Binary tensors at `quorate serve`. The requests have the form that tritonclient 2.75 gives them."""

import base64
import json
import struct

import numpy as np
import pytest

from tests.support.serving import LIMITS, coloured, flag_by_colour, opened, run, served

__all__ = ["run"]

HEADER, INFER = "Inference-Header-Content-Length", "/v2/models/toy/infer"
ALL_BINARY = {"parameters": {"binary_data_output": True}}
BLUE = coloured("blue")


@pytest.fixture(scope="module")
def client(run):
    with pytest.MonkeyPatch.context() as patch:
        flag_by_colour(patch)
        with served(opened(run)) as made:
            yield made


def framed(*files):
    return b"".join(struct.pack("<I", len(file)) + file for file in files)


def request(data, count=1, size=None, length=None, **more):
    """The arguments of `post`. size, length: wrong ones of the data and of the JSON."""
    tensor = {"name": "image", "shape": [count], "datatype": "BYTES"}
    text = json.dumps({"inputs": [tensor | {"parameters": {"binary_data_size": size or len(data)}}], **more}).encode()
    return {"content": text + data, "headers": {HEADER: length or str(len(text))}}


def parts(response):
    length = int(response.headers[HEADER])
    return json.loads(response.content[:length]), response.content[length:]


def test_binary_tensors_get_the_answers_of_json_as_binary_tensors(client):
    files = [coloured(name) for name in ("amber", "blue", "green")]
    texts = [base64.b64encode(file).decode() for file in files]
    inputs = [{"name": "image", "shape": [3], "datatype": "BYTES", "data": texts}]
    plain = client.post(INFER, json={"inputs": inputs, **ALL_BINARY}).json()  # JSON gets JSON, as in 0.11
    assert client.post(INFER, **request(framed(*files), 3)).json() == plain
    text = json.dumps({"inputs": inputs, **ALL_BINARY})
    assert client.post(INFER, content=text, headers={HEADER: str(len(text))}).json() == plain
    assert client.post(INFER, content=text + "rest", headers={HEADER: str(len(text))}).status_code == 400

    answer, data = parts(client.post(INFER, **request(framed(*files), 3, id="case-7", **ALL_BINARY)))
    probabilities = np.array(plain["outputs"][1]["data"], "<f4").tobytes()
    expected = [b"\5\0\0\0amber\4\0\0\0blue\5\0\0\0green", probabilities, b"\0\1\0", b"\0\0\1"]
    assert data == b"".join(expected)
    for output, content in zip(plain["outputs"], expected, strict=True):
        del output["data"]
        output["parameters"] = {"binary_data_size": len(content)}
    assert answer == plain | {"id": "case-7"}


def test_each_output_has_the_form_that_the_request_names(client):
    forms = {"unfamiliar": {"binary_data": True}, "unsure": {"binary_data": False}, "class": {}}
    outputs = [{"name": name, "parameters": form} for name, form in forms.items()]
    answer, data = parts(client.post(INFER, **request(framed(BLUE), outputs=outputs, **ALL_BINARY)))
    assert [output.get("data") for output in answer["outputs"]] == [None, [False], None]
    assert data == b"\1" + b"\4\0\0\0blue"


WRONG = [
    *((request(framed(BLUE), length=length), f"{HEADER} must be") for length in ("0", "-1", "x", "9999", "9" * 5000)),
    (request(framed(BLUE), length="20"), "Invalid JSON"),
    (request(framed(BLUE)[:-1], size=len(BLUE) + 4), f"but {len(BLUE) + 3} bytes follow"),
    (request(framed(BLUE), size=10**30), "bytes follow"),
    (request(framed(BLUE), size="many"), "inputs.0.parameters.binary_data_size"),
    (request(framed(BLUE)[:-1]), "truncated"),
    (request(framed(BLUE) + b"\0"), "truncated"),
    (request(b"\xff" * 8), "truncated"),
    (request(BLUE), "does not follow its length"),
    (request(b"", 0), "this one has 0"),
    (request(bytes(900_000), 225_000), "this one has more"),
    (request(framed(BLUE), 2), "the shape [2] does not fit"),
    (request(framed(BLUE, b"text"), 2), "cannot read image 2"),
    (request(framed(BLUE), outputs=[{"name": "other"}]), "no output 'other'"),
    (request(framed(BLUE), outputs=[{"name": "class", "parameters": {"classification": 2}}]), "classification"),
]


def test_a_wrong_a_huge_and_a_truncated_request_get_the_cause(client):
    for arguments, cause in WRONG:
        response = client.post(INFER, **arguments)
        assert response.status_code == 400 and cause in response.json()["error"], cause
    assert client.post(INFER, **request(framed(bytes(LIMITS.upload_bytes)))).status_code == 413
