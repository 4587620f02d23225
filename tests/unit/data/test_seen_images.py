"""No score covers an image whose patient, copy or near copy the model has learned from."""

from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest
from PIL import Image
from sklearn.datasets import load_digits

from quorate.data.image_copies import with_copies
from quorate.data.near_copy_sets import with_near_copies
from quorate.data.splitting.owners import Owners
from quorate.data.splitting.run_split import SiteRecords, Splitter
from quorate.data.splitting.split_gaps import find_gaps
from quorate.data.train_test_split import PARTS
from quorate.discovery.check.leak_checks import leak_warnings
from quorate.plugin import Images
from quorate.schemas.experiment import Setting
from quorate.schemas.splits import SplitRecord
from quorate.workers.execution.run_data import RunData
from tests.support.policies import site_data
from tests.support.product import Data, Site, read_images
from tests.support.toys import experiment, paint
from tests.support.videos import film

ROWS = (
    ("ann", "train"), ("ann", "val"), ("ann", "test"), ("bob", "val"), ("bob", "test"), ("cy", "test"),
    ("dee", "train"),
)  # fmt: skip


def given(rows=ROWS, **fields) -> Images:
    groups, parts = zip(*rows, strict=True)
    numbers = range(len(rows))
    images = Images(
        paths=tuple(Path(f"{i}.png") for i in numbers), labels=np.zeros(len(rows), np.int64),
        domains=("all",) * len(rows), classes=("cat",), groups=groups, parts=parts,
        contents=tuple(f"{i:08}" for i in numbers),
    )  # fmt: skip
    return replace(images, **fields)


def later_task(splitter: Splitter, images: Images) -> Owners:
    """The owners for a worker that has only the stored record, and knows no copies."""
    record = SplitRecord.model_validate_json(splitter.decide(images)[0].model_dump_json())
    return splitter.owners(replace(images, copies=()), record)


def parts(owners: Owners) -> list[list[int]]:
    return [[i for owner in owners.clients.values() for i in getattr(owner.parts, part).tolist()] for part in PARTS]


def sides(owners: Owners) -> dict[Path, str]:
    return {o.images.paths[i]: part for o in owners.clients.values() for part in PARTS for i in getattr(o.parts, part)}


def test_a_given_split_scores_no_image_of_a_patient_that_is_learned_from():
    owners = later_task(Splitter(Data(), 0), given())
    assert parts(owners) == [[0, 6], [3], [5]] and owners.not_tested == 2
    (warning,) = leak_warnings(Splitter(Data(), 0).first_owners(given()))
    assert "leaves out 2 images" in warning


@pytest.mark.parametrize("field", ["contents", "copies"])
def test_identical_files_and_copies_count_like_a_patient(field):
    images = given(groups=(), **{field: tuple(name.ljust(8, "x") for name, _ in ROWS)})
    assert parts(later_task(Splitter(Data(), 0), images)) == [[0, 6], [3], [5]]


def test_a_patient_that_another_owner_trains_on_is_not_tested():
    images = given([("ann", "train"), ("bob", "train"), ("ann", "test")], clients=("east", "west", "west"))
    owners = later_task(Splitter(Data(), 0), images)
    assert not len(owners.clients["west"].parts.test) and find_gaps(owners).owners["west"] == "learned"


def test_folds_train_on_the_validation_images_but_not_on_those_that_the_test_leaves_out():
    assert parts(later_task(Splitter(Data(), 0, uses_all_labels=True), given())) == [[0, 1, 3, 6], [], [5]]


def test_a_stored_run_keeps_its_test_images():
    splitter = Splitter(Data(), 0)
    stored = SplitRecord.model_validate_json(splitter.decide(given())[0].model_dump_json(exclude={"seen"}))
    assert parts(splitter.owners(given(), stored)) == [[0, 6], [1, 3], [2, 4, 5]]


@pytest.mark.parametrize("has_namesake", [False, True])
def test_a_site_leaves_out_copies_and_near_copies_of_training_images_and_tells_only_their_number(
    tmp_path, has_namesake
):
    film(tmp_path / "images/train", range(8), frames=range(4))
    film(tmp_path / "images/test", range(6, 10), frames=[4])
    for file in film(tmp_path / "images/test", range(4), frames=[0]):
        with Image.open(file) as image:
            image.save(file, compress_level=0)
    data = Data(params={"root": str(tmp_path / "images")})
    site = Site("clinic", site_data(data=data, private=tmp_path / "private"))
    setting = Setting(experiment=experiment())
    RunData(setting, "run", tmp_path / "one", site).begin()
    records = SiteRecords(tmp_path / "private")
    if has_namesake:
        records.write("run", records.read("run").model_copy(update={"seen": {}}))
    record, changes = RunData(setting, "run", tmp_path / "one", site).begin()
    assert record is None and changes.model_dump() == {"new": 0, "not_tested": 6, "is_complete": True}
    found = sides(RunData(setting, "run", tmp_path / "other", site).owners()[0])
    tested = {path.stem.split("_")[0]: part for path, part in found.items() if path.parts[-3] == "test"}
    assert tested == {"8": "test", "9": "test"}


def test_the_frames_of_a_scene_are_on_one_side_and_stay_there_in_the_next_run(tmp_path):
    scenes = film(tmp_path / "images", range(16))
    splitter = Splitter(Data(params={"root": str(tmp_path / "images")}), 0)
    images = splitter.with_copies(read_images(splitter.data, tmp_path), tmp_path)
    before = sides(later_task(splitter, images))
    assert len({(scenes[path], part) for path, part in before.items()}) == 16 and set(before.values()) == set(PARTS)
    later = replace(splitter, seed=1)
    record = splitter.decide(images)[0]
    assert sides(later.owners(images, later.decide(images, [record])[0])) == before
    scenes |= film(tmp_path / "images", range(20), frames=[8])
    grown = later.with_copies(read_images(later.data, tmp_path), tmp_path, record)
    after = sides(later.owners(grown, later.decide(grown, [record])[0]))
    assert all(PARTS.index(after[path]) <= PARTS.index(part) for path, part in before.items()), "none enters the test"
    assert len({(scenes[path], part) for path, part in after.items()}) == 20


def test_near_copies_that_a_stored_run_has_parted_keep_their_sides(tmp_path):
    film(tmp_path / "images", range(8))
    splitter = Splitter(Data(params={"root": str(tmp_path / "images")}), 0)
    images = read_images(splitter.data, tmp_path)
    stored = splitter.decide(images)[0]
    record = splitter.decide(splitter.with_copies(images, tmp_path, stored), [stored])[0]
    assert sides(splitter.owners(images, record)) == sides(splitter.owners(images, stored))


def test_a_mirrored_picture_is_a_near_copy_unless_it_has_a_group_or_another_class(tmp_path):
    first = min(film(tmp_path / "images", range(40), frames=[0]))
    with Image.open(first) as image:
        image.transpose(Image.Transpose.FLIP_LEFT_RIGHT).save(first.with_stem("mirrored"))
    images = with_copies(read_images(Data(params={"root": str(tmp_path / "images")}), tmp_path), tmp_path)
    assert len(set(with_near_copies(images, tmp_path, {}).copies)) == 40
    for other in (replace(images, groups=images.contents), replace(images, labels=np.arange(41))):
        assert len(set(with_near_copies(other, tmp_path, {}).copies)) == 41


def test_independent_pictures_are_no_near_copies(tmp_path):
    images = with_copies(read_images(Data(params={"root": str(paint(tmp_path / "images"))}), tmp_path), tmp_path)
    assert with_near_copies(images, tmp_path, {}).copies == images.copies


def test_a_small_class_of_similar_cells_is_no_set_of_near_copies(tmp_path):
    random = np.random.default_rng(0)
    disc = np.hypot(*np.mgrid[-16:16, -16:16]) < 9
    pictures = {f"round/{i}.png": 60 + 120 * disc + random.normal(0, 15, disc.shape) for i in range(12)}
    pictures |= {f"other/{i}.png": random.uniform(0, 255, disc.shape) for i in range(40)}
    for name, pixels in pictures.items():
        (tmp_path / "images" / name).parent.mkdir(parents=True, exist_ok=True)
        Image.fromarray(pixels.clip(0, 255).astype(np.uint8)).save(tmp_path / "images" / name)
    images = read_images(Data(params={"root": str(tmp_path / "images"), "layout": ["{class}/*"]}), tmp_path)
    images = replace(with_copies(images, tmp_path), copies=tuple(pictures))
    assert len(set(with_near_copies(images, tmp_path, {}).copies)) == 52


def test_a_chosen_image_trains_and_its_near_copy_leaves_the_test(tmp_path):
    scenes = film(tmp_path / "images", [*range(13), 14, 15])  # 13 looks like one of the first by chance
    splitter = Splitter(Data(params={"root": str(tmp_path / "images")}), 0)
    images = read_images(splitter.data, tmp_path)
    selection = tuple("active" if i % 4 and scenes[path] < 12 else "test" for i, path in enumerate(images.paths))
    images = splitter.with_copies(replace(images, selection=selection), tmp_path)
    owners = later_task(splitter, images)
    chosen = {path for path, own in zip(images.paths, selection, strict=True) if own == "active"}
    assert sides(owners) == dict.fromkeys(chosen, "train") | {path: "test" for path in scenes if scenes[path] >= 12}
    assert owners.not_tested == 24 == splitter.first_owners(images).not_tested


def test_a_given_split_keeps_the_test_images_that_only_another_domain_has_look_alikes_of(tmp_path):
    film(tmp_path / "images/train", range(8), frames=range(4))
    film(tmp_path / "images/test", range(8), frames=[4])
    splitter = Splitter(Data(params={"root": str(tmp_path / "images")}), 0)
    images = read_images(splitter.data, tmp_path)
    apart = replace(images, domains=tuple("east" if part == "test" else "west" for part in images.parts))
    assert [splitter.first_owners(splitter.with_copies(own, tmp_path)).not_tested for own in (images, apart)] == [8, 0]


def test_the_near_copies_in_a_table_of_labels_share_a_fold(tmp_path):
    scenes = film(tmp_path / "images", range(16))
    splitter = Splitter(Data(params={"root": str(tmp_path / "images")}), 0, uses_all_labels=True)
    images = read_images(splitter.data, tmp_path)
    selection = tuple("active" if i % 4 else "random" for i in range(len(images)))
    owners = later_task(splitter, splitter.with_copies(replace(images, selection=selection), tmp_path))
    folds = [(own, n, fold) for own in owners.clients.values() for n, fold in enumerate(own.parts.whole_folds)]
    placed = [(scenes[own.images.paths[i]], n) for own, n, fold in folds for i in fold]
    assert len(placed) == len(scenes) and len(set(placed)) == 16


def test_with_privacy_the_side_of_an_image_depends_only_on_its_hash_and_the_secret(tmp_path):
    scenes = film(tmp_path / "images", range(8))
    splitter = Splitter(Data(params={"root": str(tmp_path / "images")}), 0, independent=True, secret=7)

    def split(of: Splitter) -> dict[Path, str]:
        return sides(later_task(of, of.with_copies(read_images(of.data, tmp_path), tmp_path)))

    before = split(splitter)
    assert before.keys() == scenes.keys() and len({(scenes[path], part) for path, part in before.items()}) > 8
    assert split(replace(splitter, secret=8)) != before
    for path in list(scenes)[::2]:
        path.unlink()
    film(tmp_path / "images", range(8, 12))
    after = split(splitter)
    assert all(after[path] == before[path] for path in list(scenes)[1::2])


@pytest.mark.parametrize("count", [250, 500])
def test_handwritten_digits_are_not_chained_into_sets_as_large_as_their_classes(count, tmp_path):
    digits = load_digits()
    for number, (pixels, digit) in enumerate(zip(digits.images[:count], digits.target, strict=False)):
        (folder := tmp_path / "images" / f"d{digit}").mkdir(parents=True, exist_ok=True)
        Image.fromarray((15 * pixels).astype(np.uint8)).resize((32, 32)).save(folder / f"{number}.png")
    images = with_copies(read_images(Data(params={"root": str(tmp_path / "images")}), tmp_path), tmp_path)
    sizes = np.unique(with_near_copies(images, tmp_path, {}).copies, return_counts=True)[1]
    assert sizes.max() <= images.class_counts().max() / 2 and len(sizes) > count / 3


def test_a_class_of_one_image_parts_no_video(tmp_path):
    scenes = film(tmp_path / "images", range(30), frames=[0, 1, 2, 5, 6, 7])
    (tmp_path / "images/rare").mkdir()
    Image.fromarray(np.random.default_rng(1).integers(255, size=(64, 64, 3), dtype=np.uint8)).save(
        tmp_path / "images/rare/only.png"
    )
    splitter = Splitter(Data(params={"root": str(tmp_path / "images")}), 0)
    owners = splitter.first_owners(splitter.with_copies(read_images(splitter.data, tmp_path), tmp_path))
    places = {
        (scenes.get(owner.images.paths[i]), part)
        for owner in owners.clients.values()
        for part in PARTS
        for i in getattr(owner.parts, part)
    }
    assert len(places) == len({scene for scene, _ in places}) == 31


def test_a_central_test_beside_a_given_split_loses_the_frames_of_training_videos(tmp_path):
    film(tmp_path / "images/train", range(16), frames=range(4))
    film(tmp_path / "images/test", range(16, 24), frames=range(4))
    scenes = film(tmp_path / "central", [*range(16), *range(40, 50)], frames=[4])
    central = {"name": "folder", "params": {"root": str(tmp_path / "central")}}
    splitter = Splitter(Data(params={"root": str(tmp_path / "images")}, test=central), 0)
    owners = splitter.first_owners(splitter.with_copies(read_images(splitter.data, tmp_path), tmp_path))
    (own,) = owners.held_out.values()
    tested = {scenes[own.images.paths[i]] for i in own.parts.test}
    assert len(tested) >= 8 and tested <= set(range(40, 50))


def test_a_near_copy_of_an_image_that_was_learned_and_is_now_held_out_is_not_tested():
    first = given([("ann", "train"), ("bob", "train")])
    rows = [("ann", "test"), ("bob", "train"), ("cy", "test"), ("dee", "test")]
    later = given(rows, domains=("away", "all", "all", "all"), near_copies=("scene", "b", "scene", "d"))
    splitter = Splitter(Data(hold_out=("away",)), 0)
    record = splitter.decide(later, [Splitter(Data(), 0).decide(first)[0]])[0]
    assert sides(splitter.owners(later, record)) == {Path("1.png"): "train", Path("3.png"): "test"}
