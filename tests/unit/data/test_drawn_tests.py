"""Every split tests on all images of `label --test`, and learns from none of their patients."""

from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest

from quorate.data.image_copies import with_copies
from quorate.data.selection import labels_tested
from quorate.data.splitting.run_split import Splitter
from quorate.schemas.from_events.label_origins import LabelOrigins, label_origins
from quorate.use.labelling.batches import ACTIVE, OPEN, TEST, RandomOrder, batch_for_test
from quorate.workers.execution.site_result import split_of
from tests.support.chosen_images import NAMES, Row, batches, labelled
from tests.support.product import Data, read_images

CACHE = Path("cache")
COLUMNS = "path,label,group,selection"
NOISE = {"independent": True, "secret": 7}
WAYS = [{}, {"test_share": 0.1}, {"uses_all_labels": True}, NOISE, NOISE | {"uses_all_labels": True}]


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def drawn(count, start=0):
    """The patients p0 to p4 also have other labels."""
    return [Row(f"t{i}.png", NAMES[i % 2], "test", f"{'p' if i < 5 else 'q'}{i}") for i in range(start, start + count)]


def split(rows, columns=COLUMNS, earlier=(), **options):
    data = Data.model_validate({"name": "csv", "params": {"file": labelled("a", rows, columns)}})
    images = with_copies(read_images(data, CACHE), CACHE)
    splitter = Splitter(data, seed=0, **options)
    record, changes = splitter.decide(images, earlier)
    (owner,) = splitter.owners(replace(images, copies=()), record).clients.values()
    return owner, record, changes


def names(owner, *parts):
    return {owner.images.paths[i].name for part in parts for i in part}


def assert_all_test(owner, rows):
    assert names(owner, owner.parts.tested) >= {row.path for row in rows}
    learned = np.concatenate([owner.parts.train, owner.parts.whole.val])
    assert len(learned) >= 20
    assert {owner.images.groups[i] for i in learned}.isdisjoint(owner.images.groups[i] for i in owner.parts.test)


@pytest.mark.parametrize("options", WAYS, ids=str)
def test_all_drawn_images_test_in_a_first_run_and_in_the_next(options):
    rows = [*batches(50, patients=23), *drawn(15)]
    owner, record, _ = split(rows, **options)
    assert_all_test(owner, drawn(15))
    owner, _, changes = split([*rows, *drawn(10, start=15)], earlier=[record], **options)
    assert_all_test(owner, drawn(25))
    assert changes.not_tested == 0


def test_they_join_the_test_of_a_given_split():
    given = [row._replace(selection="", split="train" if i < 40 else "test") for i, row in enumerate(batches(50))]
    given = [row._replace(group=f"p{i}") for i, row in enumerate(given)]
    assert_all_test(split([*given, *drawn(15)], COLUMNS + ",split")[0], [*given[40:], *drawn(15)])


def test_a_model_that_has_learned_from_their_patient_is_not_tested_on_them():
    rows = batches(50, patients=23)
    _, record, _ = split(rows, uses_all_labels=True)
    owner, _, changes = split([*rows, *drawn(15)], earlier=[record])
    assert names(owner, owner.parts.test) == {row.path for row in drawn(10, start=5)}
    assert changes.not_tested == 5


@pytest.mark.parametrize("by_patient", [True, False])
def test_under_noise_a_drawn_image_moves_no_other_unit(by_patient):
    rows = batches(50, patients=23)

    def sides(rows):
        owner, _, _ = split(rows, by_patient=by_patient, **NOISE)
        whole = owner.parts.whole
        return {name: part for part in ("train", "val", "test") for name in names(owner, getattr(whole, part))}

    before = sides(rows)
    after = sides([*rows, *drawn(15)])
    moved = {row.group for row in rows if before[row.path] != after[row.path]}
    assert bool(moved) == by_patient
    assert moved <= {row.group for row in drawn(5)}


@pytest.mark.parametrize("tests", [0, 30])
@pytest.mark.parametrize("rows", [batches(100), [row._replace(selection="random") for row in batches(50)]], ids=len)
def test_the_forecast_is_what_the_splits_do(rows, tests):
    rows = [*rows, *drawn(tests, start=5)]
    forecast = labels_tested(row.selection for row in rows)
    for uses_all_labels, others in ((False, forecast.others), (True, forecast.with_folds)):
        owner, _, _ = split(rows, "path,label,selection", uses_all_labels=uses_all_labels)
        assert len(owner.parts.tested) == pytest.approx(tests + others, abs=2 if tests else 0)


def test_a_run_knows_how_its_labels_were_chosen():
    owner, _, _ = split([*batches(50, patients=23), *drawn(15), Row("old.png", NAMES[0], "", "r1")])
    splits = [split_of(owner).model_dump(), {"train": 6, "val": 2, "test": 2}]
    idle = len(owner.parts.beside_val) + len(owner.parts.beside_test)  # chosen images of patients that are scored
    assert idle and label_origins(splits) == LabelOrigins(chosen=40 - idle, drawn=25, other=11)
    assert 40 - idle + 25 + 1 == split_of(owner).images
    assert label_origins([splits[1], {"uncounted": True}]) is None


def test_the_draw_has_the_share_of_hard_images_of_the_archive():
    """The model has taken all hard images, which are a third. A draw among the open ones would have none."""
    status = np.where(np.arange(3000) % 3, OPEN, ACTIVE).astype(np.int8)
    plan = batch_for_test(RandomOrder(list(map(str, range(3000))), [""] * 3000), status, 600)
    assert len(plan.images) == 600
    assert np.mean(status[list(plan.turns)] == ACTIVE) == pytest.approx(1 / 3, abs=0.04)


def test_the_test_takes_half_of_the_patients_at_most():
    order = RandomOrder(list(map(str, range(100))), [str(image % 10) for image in range(100)])
    status = np.full(100, OPEN, np.int8)
    for _ in range(2):
        status[list(batch_for_test(order, status, 15).images)] = TEST
    assert sorted(np.bincount(np.flatnonzero(status == TEST) % 10, minlength=10)) == [0] * 5 + [6] * 5
