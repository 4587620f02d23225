"""What privacy per patient or image counts as one unit: in the split, in the clipping and in the noisy counts."""

import shutil
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest
import torch
from structlog.testing import capture_logs

import quorate
from quorate.data.images import Images
from quorate.data.splitting.run_split import Splitter
from quorate.data.train_test_split import with_independent_parts
from quorate.learning.privacy.units import clipped_sum, training_groups
from quorate.schemas.experiment import Data
from quorate.schemas.messages import Description
from quorate.workers.privacy.noisy_counts import weights_of_test_images
from quorate.workers.privacy.usable_images import AS_ONE_OWNER
from tests.support.private_site import Hospital, folder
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
    ("unit", "expected"), [("auto", [{0, 1, 2}, {3, 4}, {5}, {6}]), ("image", [{0}, {1, 2}, {3, 4}, {5}, {6}])]
)
def test_identical_files_are_one_unit_and_join_their_patients(unit, expected):
    owner, asked = owner_of("ABBCCDE", ["p", "p", "q", "", "", "", "r"], ["train"] * 7, unit)
    numbers = training_groups(asked, owner)
    assert sorted((set(np.flatnonzero(numbers == n)) for n in numbers.unique()), key=min) == expected


@pytest.mark.parametrize("unit", ["auto", "image"])
def test_ten_identical_files_move_a_sum_and_the_counts_no_further_than_one(unit):
    owner, asked = owner_of("A" * 10 + "B" * 10 + "C", parts=["train"] * 10 + ["test"] * 11, unit=unit)
    assert clipped_sum(torch.ones(10, 1), torch.ones(10, 1), training_groups(asked, owner)).item() == pytest.approx(1)
    assert weights_of_test_images(owner, unit).tolist() == pytest.approx([0.1] * 10 + [1])


@pytest.mark.parametrize(("unit", "tested"), [("auto", [5]), ("image", [3, 5])])
def test_a_given_split_tests_on_no_unit_that_is_learned_from(unit, tested):
    parts = ["train", "val", "test", "test", "test", "test"]
    owner, _ = owner_of("ABACBD", ["p", "", "", "p", "", "q"], parts, unit)
    assert (owner.parts.train.tolist(), owner.parts.test.tolist()) == ([0], tested)


@pytest.mark.parametrize("unit", ["image", "group"])
def test_a_file_of_two_patients_is_never_on_both_sides_and_no_image_changes_its_part(unit):
    """So an interrupted run goes on with the training images that the hash of each patient gave it."""
    files = [f"file {i // 2}" for i in range(200)]
    owner, _ = owner_of(files, [f"p{i}" for i in range(200)], unit=unit)
    drawn = np.array(with_independent_parts(replace(owner.images, parts=()), 0).parts)
    pairs = drawn.reshape(-1, 2)
    assert ["train", "test"] in pairs.tolist()
    assert owner.parts.train.tolist() == np.flatnonzero(drawn == "train").tolist()
    assert owner.parts.test.tolist() == np.flatnonzero((pairs == "test").all(axis=1).repeat(2)).tolist() != []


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


@pytest.mark.slow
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
