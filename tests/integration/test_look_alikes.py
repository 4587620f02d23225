"""Which pictures look like copies of each other."""

from pathlib import Path

import pytest
from PIL import Image

from quorate.data.look_alikes import with_look_alikes
from quorate.data.multimaps import lists_by_key
from quorate.plugin import read_folder
from tests.support.site_federation import command
from tests.support.video_frames import write_videos


def sets_in(folder: Path) -> set[frozenset[Path]]:
    images = with_look_alikes(read_folder(folder), folder.parent)
    sets = lists_by_key(zip(images.copies, images.paths, strict=True)).values()
    return {frozenset(files) for files in sets if len(files) > 1}


@pytest.mark.parametrize(
    "kind",
    [
        pytest.param({"videos": 4, "frames": 5}, id="few and still"),
        pytest.param({"videos": 4, "frames": 40, "noise": 12}, id="long and noisy"),
        pytest.param({"videos": 16, "frames": 4, "step": 2}, id="short and moving"),
    ],
)
def test_the_frames_of_each_video_are_one_set(tmp_path, kind):
    videos = write_videos(tmp_path / "images", **kind)
    assert sets_in(tmp_path / "images") == set(map(frozenset, videos))


def test_one_video_and_one_picture_that_was_saved_again_are_found_among_others(tmp_path):
    ((picture,), *_) = write_videos(tmp_path / "images", videos=60, frames=1, noise=0)
    (video,) = write_videos(tmp_path / "images", videos=1, frames=8, noise=12, seed=1)
    with Image.open(picture) as image:
        image.save(copy := picture.with_suffix(".jpg"), quality=98, subsampling=0)
    assert sets_in(tmp_path / "images") == {frozenset(video), frozenset([picture, copy])}


def test_a_few_pictures_with_a_similar_outline_are_no_set(tmp_path):
    write_videos(tmp_path / "images", videos=60, frames=1)
    write_videos(tmp_path / "images", videos=4, frames=3, step=2, seed=1)
    assert not sets_in(tmp_path / "images")


def test_drawings_like_those_of_the_tutorial_have_no_look_alikes(tmp_path):
    assert command("data", "shapes", str(tmp_path / "images"), "--per-class", "20").exit_code == 0
    assert not any(sets_in(tmp_path / "images" / style) for style in ("cartoon", "painting", "photo"))
