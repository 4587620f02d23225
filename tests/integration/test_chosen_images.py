"""Images that a model chose for labelling may only train: how their table is read, and how it is split."""

from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest
import torch

from quorate.data.image_contents import with_contents
from quorate.data.image_copies import with_copies
from quorate.data.image_list_cache import ImageListCache
from quorate.data.splitting.group_split import units_of
from quorate.data.splitting.run_split import Splitter
from quorate.data.splitting.scoring_split import ScoringSplitter
from quorate.data.splitting.split_gaps import find_gaps
from quorate.discovery.check.all_findings import all_findings
from quorate.discovery.decision import decide
from quorate.discovery.show.field_list import folders_of
from quorate.learning.linear.folds import fold_numbers, learns, models_without, votes
from quorate.schemas.splits import FOLDS
from quorate.workers.execution.site_result import split_of
from quorate.workers.governance.refusals import of_counts
from tests.support.chosen_images import NAMES, Row, batches, draw, labelled
from tests.support.product import Choices, Data, Policy, read_images
from tests.support.reading import read_data, read_table, warning_kinds

CACHE = Path("cache")
WITH_GROUPS = "path,label,group,selection"
WITH_SPLIT = "path,label,group,split,selection"


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def names(images, places):
    return {images.paths[i].name for i in places}


def chosen(images):
    return names(images, np.flatnonzero(~images.may_test))


def of_kind(rows, selection):
    return {Path(row.path).name for row in rows if row.selection == selection and row.label}


# --- reading


@pytest.mark.parametrize(
    ("name", "params"),
    [
        ("csv", {"file": "a/labels.csv"}),
        ("csv", {"file": "a/labels.csv", "key": "path", "roles": {"class": "label"}}),
        ("folder", {"root": "a", "roles": {"class": "labels.csv:label"}, "tables": {"labels.csv": {"key": "path"}}}),
    ],
)
def test_an_experiment_that_does_not_name_the_columns_reads_the_selection_and_the_patients(name, params):
    rows = [*batches(10, patients=3), Row("skipped.png", "", "random"), Row("old.png", "boat", "", "p9")]
    labelled("a", rows, WITH_GROUPS)
    images = read_data(name, **params)
    assert chosen(images) == of_kind(rows, "active") and len(set(images.groups)) == 4
    patients, line = (own for own in images.findings if own.kind != "not images")
    assert line.level == patients.level == "note" and "3 of the 11" in line.text and "'group'" in patients.text
    assert ImageListCache(CACHE).get("key", lambda: images, refresh=True) is images
    assert ImageListCache(CACHE).load("key").selection == images.selection


@pytest.mark.parametrize("cells", [("active", "inactive"), ("random", "manual"), ("random", "active", "x", "y"), ("",)])
def test_an_unrelated_column_with_that_title_is_ignored(cells):
    rows = [row._replace(selection=cells[i % len(cells)]) for i, row in enumerate(batches(12, patients=3))]
    images = read_table(labelled("a", rows, WITH_GROUPS))
    assert not (images.selection or images.groups)
    assert ("ignored selection" in warning_kinds(images)) == ({"random", "active"} <= set(cells))


def test_a_warning_names_the_cell_for_which_a_table_of_the_command_loses_its_selection():
    added = [Row(f"m{i}.png", "boat", "manual") for i in range(3)]
    (warning,) = read_table(labelled("a", [*batches(10), *added])).warnings
    assert all(fact in warning for fact in ("labels.csv", "12", "'manual'"))


def test_a_column_that_has_a_role_keeps_it():
    images = read_table(labelled("a", batches(10)), key="path", roles={"class": "selection"})
    assert images.classes == ("active", "random") and images.may_test.all()


def test_an_image_with_a_misspelt_or_disputed_selection_only_trains():
    rows = [
        *batches(10),
        Row("0.png", "boat", "active"),
        Row("a.png", "boat", "randon"),
        Row("b.png", "boat", "Random"),
    ]
    images = read_table(labelled("a", rows))
    assert names(images, np.flatnonzero(images.may_test)) == {"5.png", "b.png"}
    assert warning_kinds(images) == {"unknown selection"}


def found_by_init(folder):
    decision = decide(Path(folder).absolute(), Choices(), CACHE)
    findings = all_findings(decision.trial, decision.files, [])
    assert [own.kind for own in findings if own.kind != "unused tables"] == ["can test"]
    assert not folders_of(decision.files, decision.trial)
    return decision.trial.images


@pytest.mark.parametrize("path", ["{i}.png", "{name}{i}.png", "p{patient}/{i}.png", "{old}/{i}.png"])
def test_init_takes_the_table_although_most_images_have_no_label(path):
    rows = [
        row._replace(path=path.format(i=i, name=row.label, patient=i % 25, old=row.label if i < 4 else "new"))
        for i, row in enumerate(batches(60, patients=25))
    ]
    for row in rows[20:]:
        draw(Path("a"), row)
    labelled("a", [*rows[:20], rows[20]._replace(label="")], WITH_GROUPS)
    Path("a/batch.csv").write_text(
        "path,label,selection\n" + "".join(f"{r.path},{r.label},active\n" for r in rows[21:])
    )
    images = found_by_init("a")
    assert (len(images), images.may_test.sum(), len(set(images.groups)), images.clients) == (20, 4, 20, ())


@pytest.mark.parametrize(("labels", "owners"), [(60, 1), (100, 2), (300, 4)])
def test_init_simulates_an_owner_for_every_ten_images_that_may_test(labels, owners):
    labelled("a", batches(labels))
    assert len(decide(Path("a").absolute(), Choices(), CACHE).trial.owners.clients) == owners


@pytest.mark.parametrize("knows_patients", ["north", "south"])
def test_init_reads_the_table_of_each_owner_also_if_only_one_knows_patients(knows_patients):
    for owner, count in (("north", 20), ("south", 15)):
        columns = WITH_GROUPS if owner == knows_patients else "path,label,selection"
        labelled(f"a/{owner}", batches(count, patients=7), columns)
    decision = decide(Path("a").absolute(), Choices(), CACHE)
    images = decision.trial.images
    assert (len(images), images.may_test.sum()) == (35, 7) and not decision.trial.doubts
    assert {owner for owner, group in zip(images.clients, images.groups, strict=True) if group} == {knows_patients}


# --- splitting


def split(rows, columns=WITH_GROUPS, earlier=(), data=None, **options):
    """The images with their copies, the owners as a later task has them, and the record."""
    data = Data.model_validate({"name": "csv", "params": {"file": labelled("a", rows, columns)}, **(data or {})})
    images = with_copies(read_images(data, CACHE), CACHE)
    splitter = Splitter(data, **{"seed": 0} | options)
    record, _ = splitter.decide(images, earlier)
    return images, splitter.owners(replace(images, copies=()), record), record


def turns(parts):
    """Each pair of what a model learns from, and what scores it."""
    for turn in [parts, parts.tuning_turn()]:
        yield turn.train, turn.val
        yield np.concatenate([turn.train, turn.val, turn.beside_val]), turn.test
    for fold in range(len(parts.folds)):
        turn = parts.fold_turn((fold + 1) % FOLDS, fold)
        yield turn.train, turn.val
        yield np.concatenate([turn.train, turn.val, turn.beside_val]), turn.test
        yield parts.train[learns(fold_numbers(parts))[:, models_without([fold])].any(dim=1).numpy()], turn.test


def assert_honest(images, owners):
    unit_of = dict(zip(images.paths, units_of(images), strict=True))
    clients = list(owners.clients.values())
    for same_turn in zip(*(turns(owner.parts) for owner in clients), strict=True):
        learned, scored = (
            {owner.images.paths[i] for owner, part in zip(clients, side, strict=True) for i in part}
            for side in zip(*same_turn, strict=True)
        )
        assert chosen(images).isdisjoint(path.name for path in scored)
        assert {unit_of[path] for path in learned}.isdisjoint(map(unit_of.get, scored))


def with_near_copies(rows):
    return [*rows, *(Row(f"c{row.path}", row.label, "active", like=row.path) for row in rows[:40:5])]


WAYS = [{}, {"test_share": 0.125}, {"uses_all_labels": True}, {"uses_all_labels": True, "keeps_val": True}]


@pytest.mark.parametrize("options", WAYS, ids=str)
@pytest.mark.parametrize("patients", [0, 13, 47])
def test_no_chosen_image_is_scored_and_no_model_is_scored_on_a_patient_or_copy_that_it_learned(options, patients):
    data = {"partition": {"name": "iid", "params": {"clients": 2}}}
    images, owners, record = split(with_near_copies(batches(80, patients=patients)), data=data, **options)
    assert len(set(images.copies)) == 80
    assert_honest(images, owners)
    assert sum(len(owner.parts.tested) for owner in owners.clients.values()) >= 2
    assert sum(len(owner.parts.train) for owner in owners.clients.values()) >= 44
    grown = with_near_copies(batches(110, patients=patients))
    assert_honest(*split(grown, data=data, earlier=[record], seed=1, **options)[:2])


@pytest.mark.parametrize(("options", "sizes"), [({}, (80, 10, 10)), ({"test_share": 0.125}, (88, 0, 12))])
def test_without_folds_the_random_images_are_spent_on_scores(options, sizes):
    (owner,) = split(batches(100), **options)[1].clients.values()
    assert np.allclose([len(owner.parts.train), len(owner.parts.val), len(owner.parts.test)], sizes, atol=1)


def test_the_test_has_the_mix_of_classes_of_the_images_that_may_test():
    earlier = [row._replace(selection="") for row in batches(100)]
    hard = [Row(f"h{i}.png", NAMES[i < 38], "active") for i in range(40)]
    (owner,) = split([*earlier, *hard])[1].clients.values()
    assert np.allclose(owner.images.take(owner.parts.test).class_counts(), 14, atol=1)


def test_a_table_without_chosen_images_is_split_as_one_without_the_column():
    rows = [row._replace(selection="random") for row in batches(30)]
    assert (
        split(rows, "path,label,selection", uses_all_labels=True)[2]
        == split(rows, "path,label", uses_all_labels=True)[2]
    )


def test_the_sums_of_a_fold_cover_a_fifth_of_all_images_but_only_random_ones_vote():
    _, owners, _ = split(batches(50), uses_all_labels=True)
    (owner,) = owners.clients.values()
    numbers = fold_numbers(owner.parts)
    assert learns(numbers).sum(dim=0).tolist() == [50, *[30] * FOLDS] and list(map(len, owner.parts.folds)) == [2] * 5
    assert torch.equal(votes(numbers).any(dim=2).any(dim=1), torch.from_numpy(owner.images.may_test))
    assert (split_of(owner).cross_validated, split_of(owner).tested) == (50, 10)
    assert len(owner.without([0, 1, 2]).parts.whole_folds[0]) >= 7 and len(owner.without([]).parts.tested) == 10


@pytest.mark.parametrize("has_folds", [False, True])
def test_an_image_that_becomes_random_is_tested_only_by_models_that_never_learned_it(has_folds):
    _, before, record = split(batches(50), uses_all_labels=has_folds)
    rows = [row._replace(selection="random") for row in batches(50)]
    _, after, _ = split(rows, earlier=[record], seed=1, uses_all_labels=has_folds)
    old, new = before.clients["client-0"].parts, after.clients["client-0"].parts
    assert np.array_equal(new.train, old.train) and np.array_equal(new.test, old.test)
    assert list(map(list, new.folds)) == list(map(list, old.whole_folds)) and len(new.tested) == (
        50 if has_folds else 5
    )


@pytest.mark.parametrize("params", [{}, {"key": "path", "roles": {"class": "label", "split": "split"}}])
@pytest.mark.parametrize("has_folds", [False, True])
def test_a_given_split_stays_and_new_labels_follow_their_patients_and_copies(params, has_folds):
    earlier = [Row(f"{i}.png", NAMES[i % 2], "", f"p{i}", "test" if i < 4 else "train") for i in range(24)]
    new = [
        Row("mate.png", "boat", "active", "p0"), Row("copy.png", "fish", "active", like="1.png"),
        Row("random.png", "boat", "random", "p2"), Row("marked.png", "boat", "active", "p90", "test"),
        Row("free.png", "boat", "active", "p91"),
    ]  # fmt: skip
    data = {"params": {"file": "a/labels.csv", **params}}
    images, owners, _ = split([*earlier, *new], WITH_SPLIT, data=data, uses_all_labels=has_folds)
    assert_honest(images, owners)
    (owner,) = owners.clients.values()
    assert names(owner.images, owner.parts.test) == {"0.png", "1.png", "2.png", "3.png", "random.png"}
    assert names(owner.images, owner.parts.train) & {row.path for row in new} == {"free.png"}
    assert decide(Path("a").absolute(), Choices(), CACHE).trial.images.parts.count("test") == 5
    assert sum("4 new labels" in line for line in images.notes) == 1


def test_a_central_test_and_a_scoring_run_leave_out_chosen_images():
    test = {"name": "csv", "params": {"file": labelled("b", batches(10))}}
    images, owners, _ = split(batches(20), data={"test": test})
    (central,) = owners.held_out.values()
    assert names(central.images, central.parts.test) == {"0.png", "5.png"} and not central.not_tested
    scoring = ScoringSplitter(Data.model_validate(test), 0)
    images = read_images(scoring.data, CACHE)
    record, changes = scoring.decide(images)
    assert len(scoring.owners(images, record).clients["client-0"].parts.test) == 2 and not changes.not_tested


@pytest.mark.parametrize("all_labels", [False, True])
def test_with_privacy_no_image_affects_the_part_of_another(all_labels):
    def parts(rows):
        images, owners, _ = split(rows, independent=True, uses_all_labels=all_labels)
        (owner,) = owners.clients.values()
        assert_honest(with_contents(images), owners)
        return [names(owner.images, part) for part in (owner.parts.train, owner.parts.val, owner.parts.test)]

    rows = batches(60, patients=23)
    only_chosen = parts([row for row in rows if row.selection == "active"])
    assert [part - of_kind(rows, "random") for part in parts(rows)] == only_chosen and not any(only_chosen[1:])


@pytest.mark.parametrize("has_folds", [False, True])
def test_an_owner_without_random_images_trains_on_all_and_the_cause_is_named(has_folds):
    _, owners, _ = split([row._replace(selection="active") for row in batches(10)], uses_all_labels=has_folds)
    assert len(owners.clients["client-0"].parts.train) == 10 and find_gaps(owners).chosen == ("client-0",)


def test_min_count_counts_the_images_that_are_scored():
    def refusals(columns):
        return list(
            of_counts(
                Policy(protection="none", min_count=5), split(batches(30), columns)[1].clients.values(), masked=True
            )
        )

    assert not refusals("path,label") and len(refusals("path,label,selection")) == 2
