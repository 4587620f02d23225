"""Quorate gives the same results inside any program, and leaves that program's settings as they were."""

import io
import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import numpy as np
import pytest
import torch
from PIL import Image

import quorate
from quorate import DataError
from quorate.api.image_inputs import encoded
from quorate.pixels.decoding import decode
from tests.support.product import read
from tests.support.toys import paint

EXPERIMENT = {
    "data": {"params": {"root": "images"}, "partition": "by_domain"},
    "model": "small",
    "method": "fedavg",
    "rounds": {"versions": 1, "in_flight": 2, "quorum": 2, "floor": 2},
}
FILE = Path("images/flat/blue/000.png")


@pytest.fixture(scope="module")
def result(tmp_path_factory: pytest.TempPathFactory) -> Iterator[quorate.Result]:
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(tmp_path_factory.mktemp("program"))
        patch.setenv("QUORATE_CACHE", str(Path("cache").absolute()))
        paint(Path("images"), domains=("flat", "noisy"), per_class=5)
        yield quorate.run(EXPERIMENT, verbose=False)


@contextmanager
def doubles() -> Iterator[None]:
    torch.set_default_dtype(torch.float64)
    try:
        yield
    finally:
        torch.set_default_dtype(torch.float32)


MODES = {
    "no_grad, autocast, tf32, device": lambda: (
        torch.no_grad(),
        torch.autocast("cpu"),
        torch.backends.flags(fp32_precision="tf32"),
        torch.device("meta"),
    ),
    "inference, float64, bf16": lambda: (
        torch.inference_mode(),
        doubles(),
        torch.backends.flags(fp32_precision="bf16"),
    ),
}
"""Modes that are set together. None of them hides the effect of another."""


def settings() -> list[object]:
    backends, new = torch.backends, torch.empty(0)
    precisions = [
        b.fp32_precision for b in (backends, backends.cuda.matmul, backends.cudnn.conv, backends.mkldnn.matmul)
    ]
    modes = [torch.is_grad_enabled(), torch.is_autocast_enabled("cpu"), torch.get_num_threads()]
    return [*precisions, *modes, new.dtype, new.device, torch.get_rng_state().tolist()]


@pytest.mark.parametrize("mode", MODES)
def test_a_mode_of_torch_changes_nothing_and_stays(
    result: quorate.Result, mode: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    expected = result.predict_proba(FILE)
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path))
    with ExitStack() as modes:
        for one in MODES[mode]():
            modes.enter_context(one)
        before = settings()
        again = quorate.run(EXPERIMENT, verbose=False)
        found = again.predict_proba(FILE), again.model(again.model.preprocess(FILE.read_bytes())[None])
        assert settings() == before
    assert again.details.adapter_sha256 == result.details.adapter_sha256
    np.testing.assert_array_equal(found[0], expected)
    np.testing.assert_allclose(found[1].numpy(), expected, atol=1e-5)


PROGRAM = f"""
import logging, multiprocessing, quorate, torch
torch.set_num_threads(2)
torch.set_float32_matmul_precision("high")
torch.backends.cudnn.benchmark = True
quorate.run({EXPERIMENT}, verbose=False).predict("{FILE}")
assert (logging.root.handlers, torch.get_float32_matmul_precision()) == ([], "high")
assert torch.backends.cudnn.benchmark and torch.backends.cudnn.allow_tf32 and not torch.backends.cudnn.deterministic
context = multiprocessing.get_context("fork")
together = context.Barrier(3)

def train(seed):
    together.wait()
    return quorate.run({EXPERIMENT}, method="fedclip", seed=seed, verbose=False).name

with context.Pool(3) as pool:
    assert len(set(pool.map_async(train, range(3), chunksize=1).get(300))) == 3
"""


@pytest.mark.usefixtures("result")
def test_a_program_keeps_its_logging_and_flags_and_runs_seeds_in_a_pool(tmp_path: Path) -> None:
    subprocess.run([sys.executable, "-c", PROGRAM], env=os.environ | {"QUORATE_CACHE": str(tmp_path)}, check=True)


def test_every_form_of_an_image_gives_the_result_of_its_file(result: quorate.Result) -> None:
    data, written = FILE.read_bytes(), io.BytesIO()
    written.write(data)
    array = np.array(Image.open(io.BytesIO(data)))
    tensor = torch.from_numpy(array).permute(2, 0, 1)
    arrays = [array, array[None], array / 255, array.astype(float), array.astype(int), array.astype(np.uint16) * 257]
    tensors = [tensor, tensor[None], (tensor / 255).requires_grad_()]
    for form in (data, written, Image.open(io.BytesIO(data)), np.array([str(FILE)]), *arrays, *tensors):
        np.testing.assert_array_equal(result.predict_proba(form), result.predict_proba(FILE))


@pytest.mark.parametrize("tags", [{}, {0x0119: 65535}], ids=["plain", "declared maximum"])
def test_an_opened_image_of_16_bits_is_read_like_its_file(tags: dict[int, int], tmp_path: Path) -> None:
    values, file = np.arange(0, 4096, 64).reshape(8, 8).astype(">u2"), tmp_path / "deep.tif"
    Image.frombytes("I;16B", (8, 8), values.tobytes()).save(file, tiffinfo=tags)
    expected = decode(file.read_bytes()).tobytes()
    with Image.open(file) as image:
        for form in (image,) if tags else (image, image.copy(), values):
            assert decode(encoded(form)).tobytes() == expected
        image.paste(image.rotate(90))
        assert decode(encoded(image)).tobytes() != expected


def test_what_is_no_image_is_an_error_of_the_data(result: quorate.Result) -> None:
    with Image.open(FILE) as closed:
        cut = Image.open(io.BytesIO(FILE.read_bytes()[:100]))
    arrays = [np.zeros((9, 9, 9)), np.zeros((0, 0, 3)), np.full((9, 9, 3), np.nan), -torch.ones(3, 9, 9)]
    for wrong in (closed, cut, b"", io.StringIO("a"), 5, None, *arrays):
        with pytest.raises(DataError):
            result.predict(wrong)


@pytest.mark.parametrize("classes", [np.unique(["b", "a"]), {"a": 0, "b": 1}.keys(), map(str, "ab")])
def test_any_collection_is_a_list(classes: Any) -> None:
    assert read(EXPERIMENT | {"model": {"classes": classes}}, None, {}).model.classes == ("a", "b")
