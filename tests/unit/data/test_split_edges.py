"""Splits of very small classes, and of runs whose earlier records have gaps."""

from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest

from quorate.data.splitting.record_keys import group_key
from quorate.data.splitting.scoring_split import ScoringSplitter
from quorate.data.train_test_split import stratified
from quorate.plugin import Images
from quorate.schemas.splits import SplitRecord
from tests.support.product import Data


def test_a_class_of_two_keeps_a_training_image_when_both_other_parts_are_due_one():
    labels = np.array([0, 1, 2, 2])  # the classes of one image can spare none
    parts = stratified(labels, np.random.default_rng(0))
    assert (labels[parts.train].tolist(), labels[parts.test].tolist(), len(parts.val)) == ([0, 1, 2], [2], 0)


@pytest.mark.parametrize(("complete", "expected"), [((), True), ((True, True), True), ((True, False), False)])
def test_the_record_of_a_scoring_run_is_complete_only_if_every_earlier_one_is(complete, expected):
    paths, contents = [Path("0.png"), Path("1.png")], ("0" * 8, "1" * 8)
    images = Images(paths, np.arange(2), classes=("cat", "dog"), domains=("all", "all"), contents=contents)
    earlier = [SplitRecord(keys={}, is_complete=is_complete) for is_complete in complete]
    record, changes = ScoringSplitter(Data(), 0).decide(images, earlier)
    assert record.is_complete == changes.is_complete == expected


def test_a_scoring_run_leaves_out_a_patient_who_shares_a_file_with_a_learned_one_but_a_stored_run_keeps_its_images():
    files = [f"{number:08}" for number in (0, 0, 1, 2)]
    images = Images(
        [Path(f"{i}.png") for i in range(4)], np.zeros(4, np.int64), classes=("cat",), domains=("all",) * 4,
        groups=("ann", "anne", "anne", "bob"), contents=tuple(files),
    )  # fmt: skip
    splitter = ScoringSplitter(Data(), 0)
    stored = SplitRecord(keys={"train": group_key("ann")})
    record, changes = splitter.decide(images, [stored])
    tested = [splitter.owners(images, own).find("client-0").parts.test.tolist() for own in (record, stored)]
    assert tested == [[3], [2, 3]] and changes.not_tested == 3


@pytest.mark.parametrize("kind", ["copies", "near_copies"])
@pytest.mark.parametrize(("is_private", "expected"), [(False, [2]), (True, [1, 2])])
def test_a_scoring_run_leaves_out_a_copy_of_a_learned_image_unless_it_is_private(kind, is_private, expected):
    files = tuple(f"{number:08}" for number in range(3))
    listed = Images(
        [Path(f"{i}.png") for i in range(3)], np.zeros(3, np.int64), classes=("cat",), domains=("all",) * 3,
        contents=files,
    )  # fmt: skip
    compared = replace(listed, **{"copies": files, kind: (files[0], files[0], files[2])})
    splitter = ScoringSplitter(Data(), 0, independent=is_private)
    record, changes = splitter.decide(compared, [SplitRecord(keys={"train": files[0]})])
    assert splitter.owners(listed, record).find("client-0").parts.test.tolist() == expected
    assert changes.not_tested == len(files) - len(expected)
