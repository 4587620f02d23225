"""Quorate from Python: `import quorate` in scripts, notebooks, threads and web servers."""

import contextlib
import shutil
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import numpy as np
import pytest
import torch
import yaml
from PIL import Image

import quorate
from quorate import ConfigError, DataError, LeaseLost, RunFailed
from quorate.api import html
from tests.support import api_experiments
from tests.support.api_experiments import TOY
from tests.support.product import Experiment
from tests.support.toys import ToyBackbone, paint


def experiment(**changes: Any) -> dict[str, Any]:
    return api_experiments.experiment(evaluate={"every": 2, "alone": False}, **changes)


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A user's folder with `images`."""
    paint(tmp_path / "images")
    monkeypatch.chdir(tmp_path)
    return tmp_path


@pytest.fixture(scope="module")
def result(tmp_path_factory: pytest.TempPathFactory) -> quorate.Result:
    """A run with all default scores, on the same images in another folder."""
    with contextlib.chdir(paint(tmp_path_factory.mktemp("python") / "images").parent):
        return quorate.run(api_experiments.experiment())


@pytest.fixture
def first(result: quorate.Result) -> quorate.Result:
    """That run, copied into the user's folder."""
    shutil.copytree(result.folder, "runs/mine")
    return quorate.load("mine")


def test_a_result_has_numbers_and_classifies(result: quorate.Result) -> None:
    assert result.accuracy == result.details.accuracy.mean == result.history[-1]["accuracy"]
    assert [row["version"] for row in result.history] == [0, 2, 4]
    assert [(row["client"], row["images"], row["asked"]) for row in result.clients] == [
        ("flat-0", 18, 4),
        ("noisy-0", 18, 4),
    ]
    images = sorted(Path("images/flat").glob("*/000.png"))
    # Each client has 30 images: 10 of each class, of which 2 are for tests.
    assert [(row["class"], row["images"]) for row in result.class_scores] == [("amber", 4), ("blue", 4), ("green", 4)]
    assert result.confusion is not None and result.confusion.sum(axis=1).tolist() == [4, 4, 4]
    assert [row["recall"] for row in result.class_scores] == (result.confusion.diagonal() / 4).tolist()
    assert result.history[-1]["f1"] == result.details.scores.f1
    assert result.predict(images) == ["amber", "blue", "green"]
    assert result.predict(str(images[1])) == ["blue"]
    assert result.predict(np.array(list(map(str, images)))) == ["amber", "blue", "green"], "as a column of a table"
    probabilities = result.predict_proba(images)
    assert probabilities.shape == (3, 3) and np.allclose(probabilities.sum(axis=1), 1, atol=1e-5)
    assert result.predict([]) == []
    assert "mine: finished" in repr(result)


def test_an_experiment_is_a_file_a_dict_or_an_object_and_arguments_change_it() -> None:
    Path("deep").mkdir()
    document = experiment(data={"params": {"root": "../images"}, "partition": "by_domain"})
    Path("deep/mine.yaml").write_text(yaml.safe_dump(document))
    changes: dict[str, Any] = {"seed": np.int64(3), "rounds": {"versions": 1}, "method": {"params": {"epochs": 2}}}
    results = [
        quorate.run(source, verbose=False, **changes)
        for source in ("deep/mine.yaml", {**document, "data": {**document["data"], "params": {"root": "images"}}})
    ]
    read = Experiment.model_validate(yaml.safe_load((results[0].folder / "experiment.yaml").read_text()))
    assert (read.seed, read.rounds.versions, read.rounds.in_flight) == (3, 1, 2)
    assert (read.method.name, read.method.params) == ("fedclip", {"epochs": 2})
    results.append(quorate.run(read, verbose=False))
    assert [r.name for r in results] == ["mine", "mine-2", "mine-3"], "each call without a name is a new run"
    assert len({r.details.adapter_sha256 for r in results}) == 1
    assert document == experiment(data={"params": {"root": "../images"}, "partition": "by_domain"}), "left as it was"


def test_the_same_name_gives_the_same_run(capsys: pytest.CaptureFixture[str]) -> None:
    first = quorate.run(experiment(), name=7)
    assert (first.name, quorate.load(7).name, first.folder) == ("7", "7", Path("runs/7").absolute())
    again = quorate.run(experiment(), name="7")
    assert again.details == first.details
    with pytest.raises(ConfigError, match="run 7 exists with another experiment"):
        quorate.run(experiment(), name="7", seed=1)


def test_a_callback_sees_each_version_and_may_stop_the_run(result: quorate.Result) -> None:
    seen: list[quorate.Progress] = []

    def stop(progress: quorate.Progress) -> None:
        seen.append(progress)
        if progress.version == 2:
            raise TimeoutError("the user has left")

    with pytest.raises(TimeoutError, match="the user has left"):
        quorate.run(experiment(), name="a", callback=stop, verbose=False)
    assert [p.version for p in seen if p.accuracy is not None][-1] == 2
    assert not Path("runs").exists()
    resumed = quorate.run(experiment(), name="a", callback=seen.append, verbose=False)
    assert resumed.accuracy == seen[-1].accuracy and seen[-1].version == seen[-1].versions == 4
    assert resumed.details.adapter_sha256 == result.details.adapter_sha256


def test_threads_run_side_by_side(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))  # they fill it at the same time
    with ThreadPoolExecutor(3) as pool:
        together = list(pool.map(lambda seed: quorate.run(experiment(), seed=seed, verbose=False), range(3)))
    assert sorted(r.name for r in together) == ["mine", "mine-2", "mine-3"]
    assert [r.details.seed for r in together] == [0, 1, 2]
    alone = [quorate.run(experiment(), seed=seed, verbose=False) for seed in range(3)]
    assert [r.details.adapter_sha256 for r in together] == [r.details.adapter_sha256 for r in alone]


def test_a_name_that_is_taken_is_refused_in_the_words_of_python() -> None:
    errors = []

    def meanwhile(progress: quorate.Progress) -> None:
        if progress.version == 1 and not errors:
            with ThreadPoolExecutor(1) as pool:
                errors.append(pool.submit(quorate.run, experiment(), name="one").exception())

    assert quorate.run(experiment(), name="one", callback=meanwhile).details.version == 4
    assert isinstance(errors[0], LeaseLost) and errors[0].hint == "wait until it has ended, or choose another name"
    with pytest.raises(ConfigError, match="choose another name"):
        quorate.run(experiment(), name="one", seed=1)


def test_ctrl_c_is_a_keyboard_interrupt_that_says_how_to_go_on() -> None:
    def press(progress: quorate.Progress) -> None:
        if progress.version == 1:
            signal.raise_signal(signal.SIGINT)

    before = signal.getsignal(signal.SIGINT)
    with pytest.raises(KeyboardInterrupt, match="the same call with name='mine' continues it"):
        quorate.run(experiment(), callback=press, verbose=False)
    assert signal.getsignal(signal.SIGINT) is before
    assert quorate.run(experiment(), name="mine", verbose=False).details.version == 4


def test_an_earlier_result_is_loaded_by_name_or_folder(first: quorate.Result, result: quorate.Result) -> None:
    image = "images/flat/green/001.png"
    for found in (quorate.load("mine", plugins=[TOY]), quorate.load(first.folder, plugins=[TOY])):
        assert found.history == result.history
        assert (found.predict_proba(image) == result.predict_proba(image)).all()
    with pytest.raises(ConfigError, match="which is not part of Quorate"):
        quorate.load("mine").predict(image)
    with pytest.raises(ConfigError, match="there is no run, export or adapter file 'yours'"):
        quorate.load("yours")


def test_the_model_is_a_torch_module_and_takes_images_of_pillow(result: quorate.Result) -> None:
    files = sorted(Path("images/noisy").glob("*/00[0-2].png"))
    images = [Image.open(file) for file in files]
    expected = result.predict_proba(files)
    assert np.array_equal(result.predict_proba(images), expected)
    assert result.predict(images[0]) == result.predict(files[0])
    with torch.no_grad():
        found = result.model(torch.stack([result.model.preprocess(image) for image in images]))
    assert np.allclose(found.numpy(), expected, atol=1e-5)
    assert result.model.classes == result.classes == ("amber", "blue", "green")
    glass = Image.new("RGBA", (8, 8), (20, 60, 220, 0))
    glass.save("glass.png")
    assert np.array_equal(result.predict_proba(glass), result.predict_proba("glass.png")), "white, not blue"


def test_a_result_makes_a_page(result: quorate.Result) -> None:
    assert result.report() == Path("mine.html") and "<svg" in Path("mine.html").read_text()
    assert result.report("other.html").read_text() == Path("mine.html").read_text()
    with pytest.raises(ConfigError, match=r"cannot write none/x\.html: No such file"):
        result.report("none/x.html")


def test_two_seeds_are_compared_and_shown() -> None:
    results = [quorate.run(experiment(), seed=seed, verbose=False) for seed in range(2)]
    compared = quorate.compare([results[0], "mine-2"])
    assert [(row["run"], row["group"], row["accuracy"]) for row in compared.runs] == [
        ("mine", "a", results[0].accuracy), ("mine-2", "a", results[1].accuracy),
    ]  # fmt: skip
    assert [(row["method"], row["seeds"]) for row in compared.groups] == [("fedclip", 2)]
    assert "mine-2" in str(compared) and f"{100 * compared.groups[0]['headline']:.1f} (" in compared._repr_html_()
    assert [row["headline"] for row in compared.runs] == [result.details.headline.value for result in results]
    with pytest.raises(ConfigError, match="there is nothing to compare"):
        quorate.compare([])
    assert compared.notes == ["each seed draws other test images from the same data"]
    Image.new("RGB", (16, 16), "red").save("images/flat/amber/000.png")  # as many images as before
    changed = quorate.compare([*results, quorate.run(experiment(), seed=2, verbose=False)])
    assert [row["group"] for row in changed.runs] == ["a", "a", "b"]
    assert "mine-3 (12 test images) had other data than mine" in changed.notes[0]
    assert all(changed.notes[0] in page for page in (changed._repr_html_(), changed.report().read_text()))


def test_a_single_run_is_compared_and_two_of_the_same_name_are_refused(first: quorate.Result) -> None:
    for one in (first, "mine", first.folder, [first, "mine"]):
        assert [row["run"] for row in quorate.compare(one).runs] == ["mine"]
    shutil.copytree(first.folder, "copies/mine")
    with pytest.raises(ConfigError, match="are both called mine"):
        quorate.compare([first, "copies/mine"])


def test_paths_may_begin_with_a_tilde(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HOME", str(folder))
    monkeypatch.setenv("USERPROFILE", str(folder))
    Path("mine.yaml").write_text(yaml.safe_dump(experiment(data={"params": {"root": "images"}})))
    result = quorate.run("~/mine.yaml", verbose=False)
    assert result.predict("~/images/flat/blue/000.png") == ["blue"]
    shutil.copy("images/flat/blue/000.png", "~copy.png")
    assert result.predict("~copy.png") == ["blue"]
    assert result.report("~/page.html") == folder / "page.html"
    assert quorate.load("~/runs/mine").history == result.history
    assert not Path("~").exists()


@pytest.mark.parametrize(("scale", "kind"), [(1 / 255, "float32"), (4, "int32")])
def test_an_open_image_of_any_depth_is_seen_like_its_file(scale: float, kind: str, result: quorate.Result) -> None:
    grey = np.asarray(Image.open("images/striped/blue/000.png").convert("L"), np.int32)
    Image.fromarray((grey * scale - 300 * (kind == "int32")).astype(kind)).save("deep.tif")
    with Image.open("deep.tif") as image:
        assert np.array_equal(result.predict_proba(image), result.predict_proba("deep.tif"))
    for wrong in (5, [5], None):
        with pytest.raises(DataError, match="an image is a path, an image of Pillow, "):
            result.predict(wrong)  # type: ignore[arg-type]


def test_a_notebook_shows_no_markup_of_others(result: quorate.Result) -> None:
    shown = result._repr_html_()
    classes, questions, owners = shown.split("<table")[1:]
    assert questions.count("<tr>") == classes.count("<tr>") == 3 + 1  # each table has a head
    assert all(f">{owner}" in owners for owner in ("flat", "noisy", "striped"))
    assert "<td>&lt;b&gt;x&lt;/b&gt;</td>" in html.table([{"client": "<b>x</b>"}], ["client"])
    assert html.paragraph("<script>") == "<p>&lt;script&gt;</p>"


def test_a_check_lists_what_would_stop_a_run(capsys: pytest.CaptureFixture[str]) -> None:
    good = quorate.check(experiment())
    assert good.problems == [] and "3 classes: amber, blue, green" in good.facts
    assert repr(good).startswith("no problems\n")
    Path("images/flat/blue/000.png").write_text("no picture")
    bad = quorate.check(
        experiment(), rounds={"quorum": 2, "floor": 2, "in_flight": 2}, data={"hold_out": ["flat", "noisy"]}
    )
    assert [type(problem) for problem in bad.problems] == [ConfigError, DataError]
    assert "problem: rounds.floor is 2" in repr(bad)
    assert capsys.readouterr() == ("", "")


def test_errors_are_typed_and_name_the_argument(result: quorate.Result) -> None:
    with pytest.raises(ConfigError, match=r"the argument rounds.version: unknown key .* did you mean 'versions'"):
        quorate.run(experiment(), rounds={"version": 3}, verbose=False)
    with pytest.raises(ConfigError, match="unknown key 'sed', did you mean 'seed'"):
        quorate.run(experiment(), sed=3, verbose=False)
    with pytest.raises(ConfigError, match="an experiment is a YAML file, a dict or 'demo', not NoneType"):
        quorate.run(None)  # type: ignore[arg-type]
    with pytest.raises(ConfigError, match=r"a file, not its text \(pass what yaml\.safe_load makes"):
        quorate.run("name: mine\nmethod: fedavg", verbose=False)
    with pytest.raises(ConfigError, match=r"did you mean mine\.yaml"):
        Path("mine.yaml").write_text(yaml.safe_dump({"name": "mine"}))
        quorate.run("mine.yml", verbose=False)
    with pytest.raises(DataError, match="nowhere"):
        quorate.run(experiment(data={"params": {"root": "nowhere"}}), verbose=False)
    with pytest.raises(DataError, match="not an image"):
        Path("text.png").write_text("no picture")
        result.predict("text.png")


def test_a_failed_run_raises_and_its_result_can_be_seen() -> None:
    odd = {"rounds": {"max_norm": 1e-9, "retries": 0}}
    with pytest.raises(RunFailed, match=r"see quorate.load\('mine'\)"):
        quorate.run(experiment(), verbose=False, **odd)
    failed = quorate.load("mine")
    assert failed.details.status == "failed"
    assert all(row["rejected"] for row in failed.clients)


def test_the_import_is_quick_and_shows_what_there_is() -> None:
    program = "import quorate, sys; print('torch' in sys.modules, 'pydantic' in sys.modules, *dir(quorate))"
    said = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True).stdout.split()
    assert said[:2] == ["False", "False"] and {"run", "load", "Result"} <= set(said)
    for name in quorate.__all__:
        assert getattr(quorate, name) is not None
    assert not hasattr(quorate, "rnu")
    assert ToyBackbone.dim == 16
