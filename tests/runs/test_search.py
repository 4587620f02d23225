"""Search by text or example, and the vectors behind it: in the command, in Python and in an export."""

import shutil
from pathlib import Path

import numpy as np
import pytest
import torch
from PIL import Image

import quorate
from tests.support.objectives import TEXTS
from tests.support.scenes import draw_scenes, scenes_experiment

FILES = [f"archive/{n}.png" for n in range(10, 30)]


@pytest.fixture(scope="module")
def table(tmp_path_factory):
    folder = tmp_path_factory.mktemp("search")
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(folder)
        patch.setenv("QUORATE_CACHE", str(folder / "cache"))
        table = draw_scenes(folder)
        Path("archive").mkdir()
        for file in FILES:
            shutil.copy(Path(file).name, file)
        yield table


@pytest.fixture(scope="module")
def linear(table):
    return quorate.run(scenes_experiment(table, "captions", "fedavg", 2) | {"name": "linear"})


@pytest.fixture(params=["linear"])
def result(request):
    return request.getfixturevalue(request.param)


def test_the_dot_products_are_the_logits_of_predict_without_their_scale(result):
    images, texts = result.embed_images(FILES), result.embed_texts(TEXTS)
    assert images.dtype == texts.dtype == np.float32
    logits = torch.from_numpy(result._classifier.features.scale() * images @ texts.T)
    np.testing.assert_allclose(logits.softmax(dim=1), result.predict_proba(FILES, TEXTS), atol=1e-4)
    pixels = result.model.preprocess(Path(FILES[0]).read_bytes())[None]
    np.testing.assert_allclose(result.model(pixels).numpy() @ texts.T, logits[:1], atol=1e-3)


def test_each_input_gets_a_row(result):
    texts = result.embed_texts(["a boat", "a tree", "a boat"])
    np.testing.assert_allclose(texts[[0, 2]], result.embed_texts("a boat").repeat(2, axis=0), atol=1e-6)
    assert result.embed_texts([]).shape == result.embed_images([]).shape == (0, texts.shape[1])
    with Image.open(FILES[0]) as image:
        np.testing.assert_array_equal(result.embed_images(image), result.embed_images(FILES[0]))
    with pytest.raises(quorate.DataError, match=r"absent\.png"):
        result.embed_images([FILES[0], "absent.png"])
    with pytest.raises(quorate.ConfigError, match="nan is not a text"):
        result.embed_texts(["a boat", float("nan")])


def test_an_archive_needs_its_files_only_once(linear, tmp_path):
    archive = linear.archive(shutil.copytree("archive", tmp_path / "copy"))
    shutil.rmtree(tmp_path / "copy")
    np.testing.assert_array_equal(archive.vectors, linear.embed_images(FILES))
    assert len(archive.search("a boat", top=1000)) == len(FILES)
    assert archive.like(FILES[3], top=1) == [(archive.paths[3], pytest.approx(1))]
    with pytest.raises(quorate.ConfigError, match="top is -1"):
        archive.search("a boat", top=-1)
    with pytest.raises(quorate.DataError, match="one example, not 20"):
        archive.like(FILES)
