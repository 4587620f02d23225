"""What privacy per patient or image counts as one unit: in the split, in the clipping and in the noisy counts."""

import shutil
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest
import torch
from PIL import Image
from PIL.PngImagePlugin import PngInfo
from structlog.testing import capture_logs

import quorate
from quorate.data.splitting.private_units import private_units
from quorate.data.splitting.run_split import Splitter
from quorate.data.train_test_split import PARTS, with_independent_parts
from quorate.learning.privacy.units import clipped_sum, training_groups
from quorate.orchestrator.experiment.preflight import read_owners
from quorate.plugin import Images
from quorate.workers.privacy.noisy_counts import weights_of_test_images
from quorate.workers.privacy.usable_images import AS_ONE_OWNER
from tests.support.private_site import Hospital, folder
from tests.support.product import Data, Description, read_images, settings
from tests.support.toys import experiment, paint, table


def owner_of(files, patients=(), parts=(), unit="auto"):
    """The owner of files with these contents in a private run, and that run's experiment."""
    count, asked = len(files), experiment(privacy={"epsilon": 3, "unit": unit})
    paths = tuple(Path(f"{i}.png") for i in range(count))
    images = Images(paths, np.arange(count) % 2, ("all",) * count, ("a", "b"), parts=tuple(parts))
    images = replace(images, groups=tuple(patients), contents=tuple(files))
    (owner,) = Splitter.of(asked, Data()).owners(images, None).clients.values()
    return owner, asked


@pytest.mark.parametrize(
    ("unit", "expected"), [("auto", [{0, 1}, {2}, {3, 4}, {5}, {6}]), ("image", [{0}, {1, 2}, {3, 4}, {5}, {6}])]
)
def test_identical_files_are_one_unit_but_do_not_join_their_patients(unit, expected):
    owner, asked = owner_of("ABBCCDE", ["p", "p", "q", "", "", "", "r"], ["train"] * 7, unit)
    numbers = training_groups(asked, owner)
    assert sorted((set(np.flatnonzero(numbers == n)) for n in numbers.unique()), key=min) == expected


@pytest.mark.parametrize("unit", ["auto", "image"])
def test_ten_identical_files_move_a_sum_and_the_counts_no_further_than_one(unit):
    owner, asked = owner_of("A" * 10 + "B" * 10 + "C", parts=["train"] * 10 + ["test"] * 11, unit=unit)
    assert clipped_sum(torch.ones(10, 1), torch.ones(10, 1), training_groups(asked, owner)).item() == pytest.approx(1)
    assert weights_of_test_images(owner, unit).tolist() == pytest.approx([0.1] * 10 + [1])


@pytest.mark.parametrize(("unit", "tested"), [("auto", [2, 5]), ("image", [3, 5])])
def test_a_given_split_tests_on_no_unit_that_is_learned_from(unit, tested):
    parts = ["train", "val", "test", "test", "test", "test"]
    owner, _ = owner_of("ABACBD", ["p", "", "", "p", "", "q"], parts, unit)
    assert (owner.parts.train.tolist(), owner.parts.test.tolist()) == ([0], tested)


@pytest.mark.parametrize("unit", ["image", "group"])
def test_a_file_of_two_patients_changes_no_patients_side_but_no_picture_that_is_a_unit_is_on_both(unit):
    files = [f"file {i // 2}" for i in range(200)]
    owner, _ = owner_of(files, [f"p{i}" for i in range(200)], unit=unit)
    drawn = np.array(with_independent_parts(replace(owner.images, parts=()), 0).parts)
    pairs = drawn.reshape(-1, 2)
    tested = drawn == "test" if unit == "group" else (pairs == "test").all(axis=1).repeat(2)
    assert ["train", "test"] in pairs.tolist()
    assert owner.parts.train.tolist() == np.flatnonzero(drawn == "train").tolist()
    assert owner.parts.test.tolist() == np.flatnonzero(tested).tolist() != []


def test_a_patient_who_shares_a_file_with_ten_others_moves_a_sum_by_one_norm():
    def total(files, patients):
        owner, asked = owner_of(files, patients, ["train"] * len(files))
        return clipped_sum(torch.ones(len(files), 1), torch.ones(len(files), 1), training_groups(asked, owner)).item()

    ten = list("abcdefghij")
    assert total(ten * 2, [*ten, *["new"] * 10]) - total(ten, ten) == pytest.approx(1)


def private_run(files, patients=(), pictures=(), earlier=()):
    """The record of a private run on such images, and the part of each image in its later tasks."""
    owner, asked = owner_of([f"{file:>08}" for file in files], patients)
    images = replace(owner.images, parts=(), pictures=tuple(f"{picture:>08}" for picture in pictures))
    splitter = Splitter.of(asked, Data())
    record, _ = splitter.decide(images, earlier)
    return record, sides_of(splitter.owners(images, record))


def sides_of(owners):
    (owner,) = owners.clients.values()
    return {int(owner.images.paths[i].stem): part for part in PARTS for i in getattr(owner.parts, part).tolist()}


FILES = [f"f{i}" for i in range(200)]
PATIENTS = [f"p{i // 2}" for i in range(200)]
PICTURES = [f"x{i // 4}" for i in range(200)]


def test_the_files_of_one_picture_have_one_side_and_a_lone_file_keeps_that_of_its_content():
    _, sides = private_run(FILES, pictures=PICTURES)
    assert all(sides[i] == sides[i - i % 4] for i in range(200)) and 20 <= list(sides.values()).count("test") <= 60
    assert private_run(FILES, pictures=[f"x{i}" for i in range(200)])[1] == private_run(FILES)[1]


def test_a_run_that_took_each_file_for_a_picture_keeps_its_sides():
    record, before = private_run(FILES)
    owner, asked = owner_of([f"{file:>08}" for file in FILES])
    images = replace(owner.images, parts=(), pictures=tuple(f"{picture:>08}" for picture in PICTURES))
    assert sides_of(Splitter.of(asked, Data()).owners(images, record)) == before


def test_a_later_run_tests_on_no_learned_picture_that_was_saved_again():
    record, before = private_run(FILES, pictures=PICTURES)
    _, now = private_run([f"g{i}" for i in range(200)], pictures=PICTURES, earlier=[record])
    assert {before[i] for i, side in now.items() if side == "test"} == {"test"}


def test_a_later_run_tests_on_no_learned_patient_who_has_another_id():
    record, before = private_run(FILES, PATIENTS)
    _, now = private_run(FILES, [f"renamed {name}" for name in PATIENTS], earlier=[record])
    assert {before[i] for i, side in now.items() if side == "test"} == {"test"}


def test_a_placeholder_of_all_patients_moves_no_known_or_new_one_in_a_later_run():
    files = ["blank" if i % 2 else file for i, file in enumerate(FILES)]
    record, _ = private_run(files[:100], PATIENTS[:100])
    assert private_run(files, PATIENTS, earlier=[record])[1] == private_run(FILES, PATIENTS)[1]


def private_owner(data):
    (owner,) = read_owners(experiment(sites=None, data=data, privacy={"epsilon": 3}), settings.read()).clients.values()
    return owner


def test_the_same_pixels_are_one_unit_in_any_file_and_one_other_pixel_makes_another(tmp_path):
    own = paint(tmp_path / "own", domains=["flat"], per_class=4) / "flat"
    with Image.open(own / "green/000.png") as image:
        stamp = PngInfo()
        stamp.add_text("exported", "today")
        image.save(own / "green/stamped.png", pnginfo=stamp)
        image.save(own / "blue/converted.bmp")
        image.putpixel((0, 0), tuple(value ^ 1 for value in image.getpixel((0, 0))))
        image.save(own / "green/edited.png")
    images = private_owner(folder(own)).images
    units = private_units(images, by_patient=True)
    same = {path.name for path, unit in zip(images.paths, units, strict=True) if list(units).count(unit) > 1}
    assert same == {"000.png", "stamped.png", "converted.bmp"}


def test_rows_that_give_one_file_to_all_patients_join_them_only_without_privacy(tmp_path):
    file = table(paint(tmp_path / "own", per_class=2), patient=lambda i: f"p{i}")
    file.write_text(file.read_text() + "".join(f"flat/amber/000.png,amber,flat,p{i}\n" for i in range(1, 18)))
    data = Data(name="csv", params={"file": str(file), "key": "path", "roles": {"class": "label", "group": "patient"}})
    assert len(set(private_owner(data).images.groups)) == len(private_owner(data).images) == 17
    assert len(set(read_images(data, tmp_path).groups)) == 1


def test_a_private_run_keeps_its_own_split_after_a_plain_one_but_tests_on_nothing_that_was_learned():
    owner, asked = owner_of([f"file{i:04}" for i in range(200)])
    images, private = replace(owner.images, parts=()), Splitter.of(asked, Data())
    earlier, _ = Splitter(Data(), 0).decide(images)
    (before,) = Splitter(Data(), 0).owners(images, earlier).clients.values()
    record, changes = private.decide(images, [earlier])
    (now,) = private.owners(images, record).clients.values()
    assert now.parts.train.tolist() == owner.parts.train.tolist()
    assert now.parts.test.tolist() == np.intersect1d(owner.parts.test, before.parts.test).tolist() != []
    assert changes.not_tested == len(owner.parts.test) - len(now.parts.test) > 0
    assert private.decide(images, [private.decide(images)[0]])[1].not_tested == 0


@pytest.mark.parametrize(
    ("policy", "has_patients", "unit", "is_refused"),
    [
        ({"protection": "noise"}, True, "image", True),
        ({"protection": "noise"}, True, "auto", False),
        ({"protection": "noise"}, False, "image", False),
        ({"epsilon": 8}, True, "image", False),
        ({"epsilon": 8, "unit": "group"}, True, "auto", False),
        ({"epsilon": 8, "unit": "group"}, False, "auto", True),
    ],
)
def test_a_site_refuses_a_unit_that_does_not_hide_its_patients(tmp_path, policy, has_patients, unit, is_refused):
    file = table(paint(tmp_path / "own", per_class=2), patient=lambda i: f"p{i // 2}")
    data = Data(name="csv", params={"file": str(file), "columns": {"group": "patient"} if has_patients else {}})
    site = Hospital(tmp_path, data, policy=policy, privacy={"epsilon": 3, "unit": unit})
    task = site.office.task("describe", "d")
    assert site.bench.fail(task).refused if is_refused else site.bench.do(task).outputs


def test_a_site_with_a_partition_is_one_owner_with_noise_and_says_so(tmp_path):
    data = folder(paint(tmp_path / "own", per_class=2), partition={"name": "by_domain"})
    site = Hospital(tmp_path, data, policy={"protection": "noise"})
    with capture_logs() as logs:
        sent = site.bench.do(site.office.task("describe", "d")).outputs["description"]
    assert list(Description.model_validate_json(site.office.blobs.get(sent)).clients) == ["north"]
    assert AS_ONE_OWNER in [line["event"] for line in logs] and site.train()


def test_a_simulation_with_ten_identical_files_keeps_its_epsilon(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    own = paint(tmp_path / "own", per_class=8)
    for letter in "abcdefghi":
        shutil.copy(own / "flat/green/000.png", own / f"flat/green/copy{letter}.png")
    largest = []

    def watched(asked, owner):
        numbers = training_groups(asked, owner)
        copies = sum(path.match("flat/green/copy*") for path in owner.images.take(owner.parts.train).paths)
        largest.append((copies, 1 if numbers is None else int(numbers.bincount().max())))
        return numbers

    monkeypatch.setattr("quorate.workers.execution.client_tasks.training_groups", watched)
    quorate.run(quorate.init(own, backbone="tiny", epsilon=3), name="r")
    assert set(largest) == {(9, 10), (0, 1)} and "does not hold" not in capsys.readouterr().err
