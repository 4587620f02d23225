"""The flags of a real run reach all forms of `quorate predict` and both interfaces of the server."""

import base64
import csv
import json
from pathlib import Path

import numpy as np
import pytest
from PIL import Image

import quorate
from tests.support.objectives import command
from tests.support.serving import TOY, metrics, opened, served


def write_noise(path, draw, yellow):
    colour = np.array([140, 200, 140]) + yellow * np.array([1, 0, -1])
    Path(path).parent.mkdir(parents=True, exist_ok=True)
    Image.fromarray((colour + draw.normal(0, 12, (8, 8, 3))).clip(0, 255).astype(np.uint8)).save(path)


def test_predict_and_the_server_show_the_flags_of_a_run(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    draw = np.random.default_rng(0)
    for number in range(600):  # two classes that overlap
        name, sign = (("amber", 1), ("blue", -1))[number % 2]
        write_noise(f"images/{'ab'[number // 300]}/{name}/{number}.png", draw, draw.normal(sign * 15, 11))
    for number, yellow in enumerate(range(-20, 21, 2)):
        write_noise(f"new/{number:02}.png", draw, yellow)
    Image.new("RGB", (8, 8)).save("new/black.png")
    asked = {
        "data": {"params": {"root": "images"}, "partition": "by_domain"},
        "model": {"backbone": {"name": TOY}},
        "rounds": {"versions": 6, "in_flight": 2, "quorum": 2, "floor": 2},
        "evaluate": {"error_rate": 0.05},
    }
    result, files = (
        quorate.run({"name": "r", "method": "logistic", **asked}, verbose=False),
        sorted(Path("new").iterdir()),
    )
    predict = ("predict", str(result.folder), "new", "--plugin", TOY)
    with served(opened(result.folder)) as client:
        posted = [client.post("/predict", content=file.read_bytes()).json() for file in files]
        shares, black = metrics(client), base64.b64encode(files[-1].read_bytes()).decode()
        request = {"inputs": [{"name": "image", "datatype": "BYTES", "shape": [1], "data": [black]}]}
        inferred = {o["name"]: o["data"] for o in client.post("/v2/models/r/infer", json=request).json()["outputs"]}
    assert posted[-1]["unfamiliar"] is True
    for flag in ("unfamiliar", "unsure"):
        expected = [answer[flag] for answer in result.answers(files)]
        assert set(expected) == {True, False}
        assert [answer[flag] for answer in posted] == expected and inferred[flag] == expected[-1:]
        assert shares[f"{flag}_share"] == pytest.approx(np.mean(expected))
        assert [f"[{flag}]" in line for line in command(*predict).splitlines()] == expected
        assert [answer[flag] for answer in json.loads(command(*predict, "--json"))["images"]] == expected
        assert [row[flag] == "true" for row in csv.DictReader(command(*predict, "--csv").splitlines())] == expected
