"""The most alike images that a split could part, and the warning when images are not independent."""

from dataclasses import replace
from pathlib import Path
from random import Random

import numpy as np
import pytest
from PIL import Image

from quorate.data.images import NO_DOMAIN
from quorate.discovery.check import close_pairs
from quorate.discovery.check.close_pairs import closest_pairs
from quorate.pixels import image_files
from quorate.plugin import Images, build_images
from tests.support.alike_images import bursts, listed, scene


def visit(path: Path) -> int:
    return int(path.stem.removeprefix("trap_")) // 5


def test_frames_of_one_visit_are_the_closest_pairs_and_are_named_as_neighbours(tmp_path):
    pairs = closest_pairs(images := bursts(tmp_path))
    assert [visit(pair.one) for pair in pairs] == [visit(pair.other) for pair in pairs]
    assert len({path for pair in pairs for path in (pair.one, pair.other)}) == 20
    assert [pair.likeness for pair in pairs] == sorted((pair.likeness for pair in pairs), reverse=True)
    assert pairs[0].search.sign == "alike neighbours"
    assert closest_pairs(images) == pairs


def test_images_of_one_group_are_no_pair_and_no_reason_to_warn(tmp_path):
    pairs = closest_pairs(bursts(tmp_path, has_groups=True), 3)
    assert [visit(pair.one) != visit(pair.other) for pair in pairs] == [True] * 3
    assert not pairs[0].search.sign


def test_with_a_given_split_only_pairs_across_it_count(tmp_path):
    images = bursts(tmp_path)
    by_visit = replace(images, parts=tuple("test" if visit(path) % 4 < 2 else "train" for path in images.paths))
    pairs = closest_pairs(by_visit)
    assert [(visit(pair.one) % 4 < 2) != (visit(pair.other) % 4 < 2) for pair in pairs] == [True] * 10
    assert not pairs[0].search.sign
    by_frame = replace(images, parts=("train", "test") * 40)
    assert closest_pairs(by_frame)[0].search.sign == "alike neighbours"
    assert closest_pairs(replace(images, parts=("train", "val") * 40, is_val_added=True)) == []


def test_copies_are_a_pair_only_if_a_given_split_parts_them(tmp_path):
    pictures = {"1.png": scene(1), "1.bmp": scene(1), "2.png": scene(2), "3.png": scene(2).rotate(90)}
    images = build_images([listed(tmp_path / "a" / name, picture) for name, picture in pictures.items()])
    assert [(pair.one.name, pair.other.name) for pair in closest_pairs(images)] == [("2.png", "3.png")]
    pair = closest_pairs(replace(images, parts=("train", "test", "train", "train")))[0]
    assert (pair.one.stem, pair.other.stem, pair.likeness) == ("1", "1", pytest.approx(1))


def test_classes_that_differ_and_names_that_drift_are_no_reason_to_warn(tmp_path):
    def picture(kind: int, number: int) -> Image.Image:
        return Image.blend(scene(1000 + kind), scene(100 * kind + number), 0.3)

    files = [listed(tmp_path / f"class-{k // 2}" / f"{k}_{n}.png", picture(k, n)) for k in range(4) for n in range(24)]
    assert not closest_pairs(build_images(files))[0].search.sign


def test_the_few_patients_with_two_images_are_found_by_their_names(tmp_path):
    visits = [(patient, visit) for patient in range(80) for visit in range(1 + (patient % 4 == 0))]
    files = [listed(tmp_path / "a" / f"{patient}_{visit}.png", scene(patient, visit)) for patient, visit in visits]
    search = closest_pairs(images := build_images(files))[0].search
    patients = {images.paths[i].name.partition("_")[0] for i in search.evidence[0]}
    assert (search.sign, len(patients)) == ("alike series", 1)


def test_variants_are_found_by_their_names_in_other_folders_and_without_names(tmp_path):
    variants = {"plain": scene, "mirrored": lambda n: scene(n, 0).transpose(Image.Transpose.FLIP_LEFT_RIGHT)}
    files = [listed(tmp_path / how / "a" / f"{n}.png", make(n)) for how, make in variants.items() for n in range(24)]
    search = closest_pairs(images := build_images(files))[0].search
    assert (search.sign, len({images.paths[i].name for i in search.evidence[0]})) == ("alike namesakes", 1)
    names = Random(0).sample(range(48), 48)
    paths = [path.rename(tmp_path / f"{name}.png") for path, name in zip(images.paths, names, strict=True)]
    assert closest_pairs(replace(images, paths=paths))[0].search.sign == "near copies"


@pytest.mark.parametrize(("bound", "value"), [("MOST_FILES", 60), ("MOST_WORK", 60 * (64 * 64 + 12_342))])
def test_the_sample_is_bounded_and_still_finds_bursts_among_many_files(tmp_path, monkeypatch, bound, value):
    opened = []

    def read(path: Path) -> bytes:
        opened.append(path)
        scene(*divmod(int(path.stem), 5)).save(tmp_path / "one.bmp")  # 54 + 3 * 64 * 64 bytes
        return (tmp_path / "one.bmp").read_bytes()

    monkeypatch.setattr(image_files, "read", read)
    monkeypatch.setattr(close_pairs, bound, value)
    paths = sorted(Path(f"{n}.bmp") for n in range(5000))
    labels = np.array([int(path.stem) // 100 for path in paths])
    pairs = closest_pairs(Images(paths, labels, (NO_DOMAIN,) * 5000, tuple(map(str, range(50)))))
    assert len(opened) == len(set(opened)) == pairs[0].search.compared == 60
    assert pairs[0].search.sign == "alike neighbours"


def test_damaged_missing_and_flat_files_do_no_harm(tmp_path):
    images = build_images([listed(tmp_path / "a" / f"{n}.png", Image.new("RGB", (4, 4), (n, 0, 0))) for n in range(4)])
    images.paths[0].write_bytes(images.paths[0].read_bytes()[:30])
    images.paths[1].unlink()
    (pair,) = closest_pairs(images)
    assert (pair.likeness, pair.search.compared) == (0, 2)
    assert closest_pairs(images.take(np.array([2]))) == closest_pairs(images.take(np.array([0, 1]))) == []
