"""Training, `quorate predict` and an export find the same images in a folder, in the same order."""

import errno
import os
import subprocess
import sys
from pathlib import Path

import pytest

from quorate import DataError
from quorate.data.reading.file_tree import list_files
from quorate.pixels import folder_walk
from quorate.pixels.decoding import find_images
from quorate.use.export import decoding_copy
from tests.support.layouts import photos, texts
from tests.support.scans import scans

IMAGES = ["a/1.png", "a/2.PNG", "a/IM1", "b.png", "c/1.png", "d/1.png", "gone.png", "link.png", "loop.png"]
OTHERS = ["loop", "notes.txt", "through", "unmounted"]
LINKS = {
    "c": "../far",
    "d": "../far",
    "a/up": "..",
    "link.png": "b.png",
    "gone.png": "nowhere",
    "loop.png": "loop.png",
    "loop": "loop",
    "through": "b.png/x",
    "unmounted": "../nowhere",
}
ROOT = Path("data")


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    photos("data/{name}", name=["a/1.png", "a/2.PNG", "b.png", "a/._1.png", ".trash/1.png", "__MACOSX/a/1.png"])
    photos("far/1.png")
    scans("data/a/IM1")
    texts("data/notes.txt")
    for name, target in LINKS.items():
        (ROOT / name).symlink_to(target)


def test_training_and_predict_find_the_same_files():
    tree = list_files(ROOT)
    assert (tree.images, tree.others, tree.ignored) == (IMAGES, OTHERS, 4)  # the circle, and three system files
    assert find_images([ROOT]) == ([ROOT / name for name in IMAGES], [ROOT / name for name in OTHERS])


def test_an_export_finds_them_without_quorate():
    decoding_copy.write(Path())
    program = "import sys; sys.modules['quorate'] = None; import decoding; print(*decoding.find_images(['data'])[0])"
    printed = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True).stdout
    assert printed.split() == [str(ROOT / name) for name in IMAGES]


def test_an_unreadable_folder_stops_training_and_is_not_passed_over_by_predict(monkeypatch):
    scandir = os.scandir

    def refusing(path):
        if path == ROOT / "c":
            raise PermissionError(errno.EACCES, "Permission denied")
        return scandir(path)

    monkeypatch.setattr(os, "scandir", refusing)  # tests may run as root, who may read everything
    with pytest.raises(DataError, match="cannot read folder data/c: Permission denied"):
        list_files(ROOT)
    assert find_images([ROOT])[0][3:6] == [ROOT / "b.png", ROOT / "c", ROOT / "d/1.png"]


def test_a_folder_that_is_too_deep_stops_training_and_is_not_passed_over_by_predict():
    deepest = Path("deep", *["x"] * folder_walk.MAX_DEPTH)
    photos(f"{deepest}/1.png")
    assert len(list_files(Path("deep")).images) == 1
    photos(f"{deepest}/x/1.png")
    with pytest.raises(DataError, match="more than 64 levels"):
        list_files(Path("deep"))
    assert find_images(["deep"]) == ([deepest / "1.png", deepest / "x"], [])
