"""The drawn data set as files."""

import os
import subprocess
import sys
from pathlib import Path

import numpy as np
import pytest
from PIL import Image

from quorate import DataError, PluginError
from quorate.data.datasets.shapes import Shapes
from quorate.data.shapes import generator
from quorate.data.shapes.styles import PAINTERS
from quorate.data.shapes.things import THINGS
from quorate.plugin import Choice
from tests.support.product import load

KINDS = len(THINGS) * len(PAINTERS)
COUNT = 3 * KINDS


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    out = tmp_path_factory.mktemp("drawn") / "shapes"
    assert generator.write(out, 2, 0) == 2 * KINDS
    return out


@pytest.fixture
def cache(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """An empty folder, in which the painters only draw noise."""
    for style in PAINTERS:
        monkeypatch.setitem(PAINTERS, style, lambda _, rng: rng.integers(0, 256, (8, 8, 3), np.uint8))
    return tmp_path


def files(root: Path) -> dict[str, bytes]:
    return {p.relative_to(root).as_posix(): p.read_bytes() for p in sorted(root.rglob("*")) if p.is_file()}


def test_there_are_at_least_ten_classes_in_the_four_styles(folder: Path) -> None:
    assert sorted(p.name for p in folder.iterdir()) == ["cartoon", "painting", "photo", "sketch"]
    assert all(sorted(p.name for p in style.iterdir()) == sorted(THINGS) for style in folder.iterdir())
    assert len(THINGS) >= 10


def test_file_is_the_image_of_its_seed_style_class_and_number(folder: Path) -> None:
    with Image.open(folder / "sketch" / "boat" / "0001.png") as stored:
        assert np.array_equal(np.asarray(stored), generator.image(0, "sketch", "boat", 1))


def test_all_images_differ(folder: Path) -> None:
    assert len(set(files(folder).values())) == 2 * KINDS


def test_same_seed_gives_the_same_bytes_and_another_seed_others(folder: Path, tmp_path: Path) -> None:
    generator.write(tmp_path / "a", 1, 0)
    generator.write(tmp_path / "b", 1, 1)
    first, other = files(tmp_path / "a"), files(tmp_path / "b")
    assert first == {name: data for name, data in files(folder).items() if name.endswith("0000.png")}
    assert all(first[name] != other[name] for name in first)


@pytest.mark.usefixtures("cache")
def test_folder_that_holds_something_is_refused_and_an_empty_one_filled(tmp_path: Path) -> None:
    (tmp_path / "mine").mkdir()
    (tmp_path / "mine" / "letter.txt").write_text("dear")
    with pytest.raises(DataError, match="not empty"):
        generator.write(tmp_path / "mine", 1, 0)
    assert files(tmp_path / "mine") == {"letter.txt": b"dear"}
    (tmp_path / "empty").mkdir()
    assert generator.write(tmp_path / "empty", 1, 0) == len(files(tmp_path / "empty"))


def test_interrupted_drawing_leaves_nothing(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def interrupt(*_: object) -> None:
        raise KeyboardInterrupt

    monkeypatch.setattr(generator, "image", interrupt)
    with pytest.raises(KeyboardInterrupt):
        generator.write(tmp_path / "out", 1, 0)
    assert list(tmp_path.iterdir()) == []


def test_place_that_cannot_be_written_is_named(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("")
    with pytest.raises(DataError, match="cannot write images to"):
        generator.write(tmp_path / "file" / "out", 1, 0)
    with pytest.raises(DataError, match="cannot write"):
        generator.write(tmp_path / "file", 1, 0)


@pytest.mark.parametrize("per_class", [0, -1, 10_000, 10**12])
def test_count_out_of_range_is_refused_before_anything_is_written(tmp_path: Path, per_class: int) -> None:
    with pytest.raises(DataError, match="per_class"):
        generator.write(tmp_path / "out", per_class, 0)
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize("params", [{"per_class": 2}, {"per_class": 10**9}, {"per_class": "many"}, {"seed": -1}])
def test_wrong_params_are_refused(params: dict[str, object]) -> None:
    with pytest.raises(PluginError, match=next(iter(params))):
        load("quorate.data.datasets", Choice(name="shapes", params=params))


def test_unknown_param_is_refused_with_a_suggestion() -> None:
    with pytest.raises(PluginError, match="per_class"):
        load("quorate.data.datasets", Choice(name="shapes", params={"per_clas": 3}))


def test_plugin_draws_once_and_reads_files_afterwards(cache: Path) -> None:
    shapes = Shapes(Shapes.Params(per_class=3))
    images = shapes.images(cache)
    assert len(images) == COUNT
    assert images.classes == tuple(sorted(THINGS))
    assert np.bincount(images.labels).tolist() == [3 * len(PAINTERS)] * len(THINGS)
    assert {d: images.domains.count(d) for d in images.domains} == dict.fromkeys(PAINTERS, 3 * len(THINGS))
    images.paths[0].write_bytes(images.paths[1].read_bytes())
    assert shapes.images(cache).paths == images.paths
    assert images.paths[0].read_bytes() == images.paths[1].read_bytes(), "not drawn again"


def test_other_params_lie_in_another_folder(cache: Path) -> None:
    one = Shapes(Shapes.Params(per_class=3)).images(cache).paths[1]
    other = Shapes(Shapes.Params(per_class=3, seed=1)).images(cache).paths[1]
    assert one.read_bytes() != other.read_bytes()


ASK = """
import sys, pathlib
from quorate.data.datasets.shapes import Shapes
print(len(Shapes(Shapes.Params(per_class=3)).images(pathlib.Path(sys.argv[1]))))
"""


def test_processes_that_ask_at_once_get_the_same_whole_folder(tmp_path: Path) -> None:
    asked = [subprocess.Popen([sys.executable, "-c", ASK, str(tmp_path)], stdout=subprocess.PIPE) for _ in range(2)]
    assert [p.communicate()[0].split() for p in asked] == [[str(COUNT).encode()]] * 2
    assert len(os.listdir(tmp_path / "shapes")) == 1
