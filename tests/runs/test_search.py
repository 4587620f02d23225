"""Search by text or example, and the vectors behind it: in the command, in Python and in an export."""

import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import numpy as np
import onnxruntime
import pytest
import torch
from click.testing import CliRunner
from PIL import Image

import quorate
from quorate.models._clip import Clip
from quorate.use.export import _self_check, bundle
from tests.support import fork_server
from tests.support.mini_clip import save_with_inner_blocks
from tests.support.objectives import TEXTS, command
from tests.support.product import quorate as cli
from tests.support.scenes import draw_scenes, scenes_experiment
from tests.support.serving import served
from tests.support.site_federation import TOY, Federation
from tests.support.stripes import model

FILES = [f"archive/{n}.png" for n in range(10, 30)]


@pytest.fixture(scope="module")
def table(tmp_path_factory):
    folder = tmp_path_factory.mktemp("search")
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(folder)
        patch.setenv("QUORATE_CACHE", str(folder / "cache"))
        table = draw_scenes(folder)
        save_with_inner_blocks(Path("vit"), embed_dim=16)
        Path("archive").mkdir()
        for file in FILES:
            shutil.copy(Path(file).name, file)
        yield table


@pytest.fixture(scope="module")
def linear(table):
    return quorate.run(scenes_experiment(table, "captions", "fedavg", 2) | {"name": "linear"})


@pytest.fixture(scope="module")
def tower(table):
    return quorate.run(scenes_experiment(table, "captions", "fedavg", 1, adapter="lora") | {"name": "tower"})


@pytest.fixture(scope="module")
def cca(table):
    """The backbone has random weights, so validation would rightly keep zero-shot."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("quorate.learning.linear.cca.choose", lambda _: 0)
        return quorate.run(scenes_experiment(table, "captions", "cca", 2) | {"name": "cca", "model": model()})


@pytest.fixture(params=["linear", "cca", "tower"])
def result(request):
    return request.getfixturevalue(request.param)


def test_the_dot_products_are_the_logits_of_predict_without_their_scale(result):
    images, texts = result.embed_images(FILES), result.embed_texts(TEXTS)
    assert images.dtype == texts.dtype == np.float32
    logits = torch.from_numpy(result._classifier.features.scale() * images @ texts.T)
    np.testing.assert_allclose(logits.softmax(dim=1), result.predict_proba(FILES, TEXTS), atol=1e-4)
    pixels = result.model.preprocess(Path(FILES[0]).read_bytes())[None]
    np.testing.assert_allclose(result.model(pixels).numpy() @ texts.T, logits[:1], atol=1e-3)


def test_cca_has_unit_vectors_that_its_text_side_has_moved(cca):
    images, texts = cca.embed_images(FILES), cca.embed_texts(TEXTS)
    np.testing.assert_allclose(np.linalg.norm([*images, *texts], axis=1), 1, atol=1e-5)
    assert texts[:, : -cca._classifier.features.backbone.dim].any()  # zero-shot has zeros there
    assert cca._classifier.facts.inner_blocks and not cca._classifier.facts.has_visitors


def test_every_use_of_a_model_chooses_the_text_with_the_best_score(result, tmp_path):
    best = [TEXTS[i] for i in (result.embed_images(FILES) @ result.embed_texts(TEXTS).T).argmax(axis=1)]
    printed = json.loads(command("predict", result.name, "archive", "--json", *(f"--text={text}" for text in TEXTS)))
    assert [image["top"][0]["class"] for image in printed["images"]] == best
    with served(result._classifier.among(TEXTS)) as client:
        answers = [client.post("/predict", content=Path(file).read_bytes()).json() for file in FILES]
    assert [answer["top"][0]["class"] for answer in answers] == best
    (row,) = result.maps(FILES[0], TEXTS)
    assert row["class"] == best[0] and row["map"].std() > 0
    for file, text in zip(FILES, best, strict=True):
        (tmp_path / text).mkdir(exist_ok=True)
        shutil.copy(file, tmp_path / text)
    assert quorate.evaluate(result, tmp_path).accuracy == 1


def test_a_site_searches_with_its_own_copy_of_the_model(tmp_path, monkeypatch):
    report = Federation(tmp_path).run("joint").report
    monkeypatch.chdir(tmp_path / "north")
    found = json.loads(command("search", "joint", "images", "green", "--json", "--plugin", TOY))
    assert found["sha256"] == report.adapter_sha256 and "green" in found["images"][0]["image"]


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
    for text in ("", " \n"):
        with pytest.raises(quorate.ConfigError, match="empty"):
            archive.search(text)
    with pytest.raises(quorate.DataError, match="one example, not 20"):
        archive.like(FILES)


def search(*arguments):
    return CliRunner().invoke(cli, ["search", *map(str, arguments)])


def test_the_command_prints_the_largest_dot_products(result):
    scores = result.embed_images(FILES) @ result.embed_texts("a boat")[0]
    best = sorted(zip(FILES, scores.tolist(), strict=True), key=lambda pair: -pair[1])[:4]
    arguments = ("search", result.name, "archive", "a boat", "--top=4")
    assert json.loads(command(*arguments, "--json"))["images"] == [{"image": i, "score": s} for i, s in best]
    assert command(*arguments).split() == [word for image, score in best for word in (f"{score:.4f}", image)]


def test_images_that_the_run_encoded_are_not_encoded_again(linear, cca, monkeypatch):
    monkeypatch.setattr(Clip, "_encode_images", lambda *_: pytest.fail("encoded again"))
    for run in (linear, cca):
        assert command("search", run.name, ".", "--like=3.png", "--top=1").split()[0] == "1.0000"


def test_a_search_with_an_empty_cache_shows_how_far_it_is(linear, monkeypatch, tmp_path):
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path))
    monkeypatch.setenv("TTY_COMPATIBLE", "1")
    monkeypatch.setenv("TERM", "xterm")
    assert "20 of 20" in search("linear", "archive", "a boat").stderr


def test_a_model_of_classes_searches_with_its_backbone_and_says_so(table):
    classes = quorate.run(scenes_experiment(table, "multi_label", "logistic", 2) | {"model": model()})
    zero_shot = quorate.run(scenes_experiment(table, "captions", "zero_shot", 0) | {"model": model(inner_blocks=False)})
    found, expected = (search(run.name, "archive", "a boat") for run in (classes, zero_shot))
    assert found.stdout == expected.stdout != "" and "backbone" in found.stderr and "note" not in expected.stderr


def test_unreadable_files_are_skipped_and_counted(linear, tmp_path):
    for name in ("a.png", "z.png", "notes.txt"):
        (tmp_path / name).write_bytes(Path(FILES[0]).read_bytes()[: 100 * name.endswith("png")])
    assert "a.png" in str(search("linear", tmp_path, "a boat").exception)
    shutil.copy(FILES[0], tmp_path / "good.png")
    done = search("linear", tmp_path, "a boat", "--json")
    found = json.loads(done.stdout)
    assert done.exit_code == 1 and "2 unreadable" in done.stderr
    assert (found["searched"], len(found["unreadable"]), len(found["left_out"])) == (1, 2, 1)
    assert found["images"][0]["image"] == str(tmp_path / "good.png")


def test_only_a_long_text_gets_a_note(linear):
    assert "too long" in search("linear", "archive", "a boat " * 1000).stderr
    assert "note" not in search("linear", "archive", "a boat").stderr


@pytest.mark.parametrize(
    ("arguments", "named"),
    [
        (["archive", " "], "TEXT"),
        (["archive", "a boat", "--like=3.png"], "--like"),
        (["absent", "a boat"], "absent"),
        (["archive", "--like=images.csv"], "images.csv"),
        (["archive", "a boat", "--html=3.png"], "3.png"),
        (["archive", "a boat", "--html=absent/page.html"], "absent/page.html"),
    ],
)
def test_a_mistake_is_refused_before_the_model_is_opened(table, arguments, named):
    done = search("no-run", *arguments)
    assert getattr(done.exception, "exit_code", done.exit_code) == 2 and named in f"{done.stderr}{done.exception}"


def test_names_and_queries_stay_text(linear, tmp_path):
    odd, page = '"><img src=x>\x1b[2J\n{{ 1 }}', tmp_path / "page.html"
    (tmp_path / odd).mkdir()
    image = shutil.copy(FILES[0], tmp_path / odd / f"{odd}.png")
    for pictures, query in enumerate([odd, f"--like={image}"], start=1):
        (line,) = search("linear", tmp_path / odd, query, "--html", page).stdout.splitlines()
        text = page.read_text(encoding="utf-8")
        assert text.count("<img") == text.count('src="data:image/jpeg;base64,/9j/') == pictures
        assert "\x1b" not in text + line and "&lt;img src=x&gt;" in text and not page.stat().st_mode & 0o077


def test_the_page_is_written_although_nobody_reads_the_output(linear, tmp_path):
    reader, writer = os.pipe()
    os.close(reader)
    words = [sys.executable, "-m", "quorate.cli", "search", "linear", ".", "a boat", "--html", tmp_path / "page.html"]
    with open(writer, "wb") as pipe, (tmp_path / "errors").open("w") as errors:
        fork_server.Forked(words, fork_server.clean_environment(), None, pipe, errors).wait()
    assert (tmp_path / "page.html").read_text(encoding="utf-8").count("<img") == 10
    assert "pipe" not in (tmp_path / "errors").read_text().lower()


def example_in(page, word):
    text = (fork_server.ROOT / "docs" / page).read_text(encoding="utf-8")
    return next(code for code in re.findall(r"```python\n(.*?)```", text, re.DOTALL) if word in code)


def test_faiss_finds_the_same_scores(linear):
    archive = linear.archive("archive")
    exec(example_in("captions.md", "np.savez"), {"result": linear, "archive": archive})
    words = subprocess.check_output([sys.executable, "-c", example_in("captions.md", "faiss")], text=True).split()
    expected = {str(image): score for image, score in archive.search("a boat", top=3)}
    assert dict(zip(words[::2], map(float, words[1::2]), strict=True)) == pytest.approx(expected, abs=1e-5)


def test_an_export_has_the_same_vectors(result, tmp_path, monkeypatch):
    images, texts = result.embed_images(FILES * 2), result.embed_texts(["a boat", "a tree"])
    first = result.export(tmp_path / "first", onnx=result.name != "tower")
    folder = quorate.load(first).export(tmp_path / "exported")  # a copy must keep all parts
    assert set(os.listdir(folder)) == set(os.listdir(first))
    files = [Path(file).absolute() for file in FILES * 2]
    shutil.copy(files[0], tmp_path / "boat.png")
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    with _self_check._as_a_program("the example", [""]):
        exec(example_in("export.md", "exported.vectors"), names := {})
        vectors, _ = sys.modules.pop("exported.vectors"), sys.modules.pop("exported")
    np.testing.assert_allclose(names["scores"], images[:1] @ texts.T, atol=1e-3)
    np.testing.assert_allclose(vectors.embed_images(files), images, atol=1e-3)
    card = (folder / "README.md").read_text(encoding="utf-8")
    assert "vectors.py" in card and ("text_side" in card) == (result.name == "cca")
    if result.name != "tower":
        pixels = vectors.preprocess(vectors.decode(files[0].read_bytes()))[None]
        embeddings = by_onnx(folder / "model.onnx", images=pixels.numpy())
        np.testing.assert_allclose(embeddings / vectors.config["logit_scale"], images[:1], atol=1e-3)
    if result.name == "cca":
        features = vectors.clip.encode_text(vectors.tokenizer(["a boat", "a tree"]), normalize=True).detach()
        np.testing.assert_allclose(by_onnx(folder / "text_side.onnx", features=features.numpy()), texts, atol=1e-4)


def by_onnx(file, **inputs):
    return onnxruntime.InferenceSession(file, providers=["CPUExecutionProvider"]).run(["embeddings"], inputs)[0]


def test_an_export_with_wrong_vectors_is_refused(linear, monkeypatch):
    monkeypatch.setattr(bundle, "VECTORS", bundle.VECTORS.replace("normalize=True", "normalize=False"))
    with pytest.raises(quorate.ConfigError, match=r"vectors\.py differs"):
        linear.export("wrong")
    assert not Path("wrong").exists()
