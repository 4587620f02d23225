"""Copies are found by their pixels, and similar pictures are no copies."""

import shutil
from pathlib import Path

import numpy as np
import pytest
from PIL import Image, ImageDraw

from quorate.cli.cache import read_cache
from quorate.data.image_contents import with_contents
from quorate.data.image_copies import with_copies
from quorate.data.thumbnails import FILE
from quorate.plugin import Images, ListedImage, build_images
from tests.support.product import quorate


def photo(seed: int, size: tuple[int, int] = (301, 263)) -> Image.Image:
    return Image.fromarray(np.random.default_rng(seed).integers(0, 256, (6, 6, 3), dtype=np.uint8)).resize(size)


def listed(folder: Path) -> Images:
    return build_images([ListedImage("all", "cat", path) for path in sorted(folder.glob("*.*"))])


def sets(images: Images, cache: Path) -> list[list[str]]:
    """The names of the files in each set of copies."""
    keys = with_copies(images, cache).copies
    found = [sorted(p.name for p, key in zip(images.paths, keys, strict=True) if key == own) for own in set(keys)]
    return sorted(names for names in found if len(names) > 1)


def test_another_quality_format_size_or_orientation_tag_is_a_copy(tmp_path: Path) -> None:
    for seed in range(1, 30):
        photo(seed, (32, 32)).save(tmp_path / f"other-{seed}.png")
    exif = Image.Exif()
    exif[0x0112] = 3
    photo(0).save(tmp_path / "a.png")
    photo(0).save(tmp_path / "b.jpg", quality=50)
    photo(0).save(tmp_path / "c.webp", quality=90)
    photo(0).resize((150, 131)).save(tmp_path / "d.jpg")
    photo(0).resize((700, 700)).save(tmp_path / "e.jpg")
    photo(0).rotate(180).save(tmp_path / "f.jpg", exif=exif)
    assert sets(listed(tmp_path), tmp_path / "cache") == [["a.png", "b.jpg", "c.webp", "d.jpg", "e.jpg", "f.jpg"]]


def test_another_colour_brightness_or_a_small_defect_is_no_copy(tmp_path: Path) -> None:
    grey = Image.linear_gradient("L").point(lambda value: 64 + value // 2)
    grey.save(tmp_path / "part.png")
    grey.point(lambda value: value + 20).save(tmp_path / "brighter.png")
    Image.merge("YCbCr", (grey, *[Image.new("L", grey.size, 150)] * 2)).convert("RGB").save(tmp_path / "tinted.png")
    ImageDraw.Draw(grey).rectangle((100, 100, 101, 101), fill=0)
    grey.save(tmp_path / "defect.png")
    assert sets(listed(tmp_path), tmp_path / "cache") == []


def test_flat_and_damaged_files_are_copies_only_with_the_same_bytes(tmp_path: Path) -> None:
    for level in range(100, 104):
        Image.new("L", (40, 40), level).save(tmp_path / f"{level}.png")
    shutil.copy(tmp_path / "100.png", tmp_path / "again.png")
    photo(0).save(tmp_path / "whole.jpg")
    (tmp_path / "cut.jpg").write_bytes((tmp_path / "whole.jpg").read_bytes()[:2000])
    (tmp_path / "text.png").write_text("no image")
    assert sets(listed(tmp_path), tmp_path / "cache") == [["100.png", "again.png"]]


@pytest.fixture
def pair(tmp_path: Path) -> Images:
    photo(0).save(tmp_path / "a.png")
    photo(0).save(tmp_path / "b.jpg")
    return with_contents(listed(tmp_path))


def test_no_file_is_read_again_once_the_cache_knows_it(tmp_path: Path, pair: Images) -> None:
    with_copies(pair, tmp_path / "cache")
    for path in pair.paths:
        path.unlink()
    assert sets(pair, tmp_path / "cache") == [["a.png", "b.jpg"]]


def test_a_file_that_changed_after_it_was_hashed_is_not_cached(tmp_path: Path, pair: Images) -> None:
    photo(1).save(tmp_path / "a.png")
    assert sets(pair, tmp_path / "cache") == []
    photo(0).save(tmp_path / "a.png")
    assert sets(pair, tmp_path / "cache") == [["a.png", "b.jpg"]]


def test_a_cache_that_is_damaged_or_cannot_be_written_changes_nothing(tmp_path: Path, pair: Images) -> None:
    (tmp_path / FILE).write_bytes(b"no database" * 100)
    assert sets(pair, tmp_path) == sets(pair, tmp_path / "a.png") == [["a.png", "b.jpg"]]


def test_thumbnails_are_counted_and_pruned(tmp_path: Path, pair: Images, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("QUORATE_CACHE", str(cache := tmp_path / "cache"))
    with_copies(pair, cache)
    quorate(["cache", "--prune", "--unused-days=1"], standalone_mode=False)
    assert read_cache(cache).size_bytes == read_cache(cache).thumbnails_bytes == (cache / FILE).stat().st_size
    quorate(["cache", "--prune", "--keep-gb=0"], standalone_mode=False)
    assert read_cache(cache).size_bytes == 0
