"""Which images a run with `use_all_labels` learns from, and which folds they are in."""

from dataclasses import replace
from pathlib import Path

import numpy as np

from quorate.data.splitting.run_split import Splitter
from quorate.data.splitting.scoring_split import learned_from
from quorate.plugin import Images
from quorate.schemas.splits import SplitRecord
from tests.support.product import Data

PLAIN, FOLDING = Splitter(Data(), 0), Splitter(Data(), 0, uses_all_labels=True)


def images(numbers=range(100), **more):
    """Every fourth image is a dog. more: for each further field, its value by the number of an image."""
    fields = {name: tuple(map(of, numbers)) for name, of in ({"domains": lambda _: "all"} | more).items()}
    labels = np.array([i % 4 == 0 for i in numbers], dtype=np.int64)
    paths, contents = [Path(f"x/{i}.png") for i in numbers], tuple(f"{i:08}" for i in numbers)
    return Images(paths, labels, classes=("cat", "dog"), contents=contents, **fields)


def split(of, splitter=FOLDING, *earlier):
    record = splitter.decide(of, earlier)[0]
    return record, splitter.owners(of, SplitRecord.model_validate_json(record.model_dump_json()))


def numbers(owner, part):
    return {int(owner.images.paths[i].stem) for i in part}


def folds(owner):
    return [numbers(owner, fold) for fold in owner.parts.folds]


def test_all_images_train_and_each_is_tested_once_with_the_classes_spread_evenly():
    record, owners = split(images())
    (owner,) = owners.clients.values()
    assert len(owner.parts.train) == 100 and sorted(owner.parts.tested) == list(range(100))
    assert [(len(fold), sum(i % 4 == 0 for i in fold)) for fold in folds(owner)] == [(20, 5)] * 5
    assert learned_from(images(), record)[0].all()


def test_groups_and_copies_are_in_one_fold_also_at_two_owners():
    found = images(groups=lambda i: f"p{i // 5}", clients=lambda i: "ab"[i % 2], copies=lambda i: f"{i % 95:08}")
    a, b = split(found)[1].clients.values()
    both = [one | other for one, other in zip(folds(a), folds(b), strict=True)]
    assert all(len(fold) >= 15 for fold in both)
    for unit in ({*range(5), *range(95, 100)}, *(set(range(i, i + 5)) for i in range(5, 95, 5))):
        assert sum(bool(unit & fold) for fold in both) == 1


def test_owners_with_one_patient_are_spread_over_the_folds_in_the_pool_and_at_sites():
    found = images(groups=lambda i: f"p{i // 10}", clients=lambda i: f"c{i // 10}")
    sizes = np.sum([list(map(len, owner.parts.folds)) for owner in split(found)[1].clients.values()], axis=0)
    assert sizes.tolist() == [20] * 5
    sites = (split(images(groups=lambda _: "p"), replace(FOLDING, site=f"s{i}"))[0] for i in range(12))
    assert len({[bool(fold) for fold in record.folds].index(True) for record in sites}) >= 4


def test_a_given_test_split_stays_and_the_folds_only_choose():
    found = images(parts=lambda i: "train" if i < 50 else "val" if i < 70 else "test")
    (owner,) = split(found)[1].clients.values()
    assert numbers(owner, owner.parts.tested) == set(range(70, 100)) and not len(owner.parts.val)
    assert set.union(*folds(owner)) == numbers(owner, owner.parts.train) == set(range(70))


def test_an_error_rate_keeps_the_validation_images_out_of_the_folds():
    (owner,), (plain,) = (split(images(), s)[1].clients.values() for s in (replace(FOLDING, keeps_val=True), PLAIN))
    assert numbers(owner, owner.parts.val) == numbers(plain, plain.parts.val)
    assert set.union(*folds(owner)) == set(range(100)) - numbers(plain, plain.parts.val)


def test_a_held_out_image_is_not_tested_if_its_patient_is_in_any_fold():
    found = images(domains=lambda i: "there" if i >= 50 else "here", groups=lambda i: f"p{i % 80}")
    record, owners = split(found, replace(FOLDING, data=Data(hold_out=("there",))))
    assert numbers(owners.held_out["there"], owners.held_out["there"].parts.test) == set(range(50, 80))
    assert not np.any(learned_from(found, record), axis=0)[50:80].any()


def test_images_keep_their_folds_when_others_are_deleted_or_the_run_is_described_again():
    record, owners = split(images())
    before = folds(*owners.clients.values())
    (fewer,) = FOLDING.owners(images(range(30, 100)), record).clients.values()
    assert folds(fewer) == [fold - set(range(30)) for fold in before]
    assert folds(next(iter(owners.clients.values())).without(range(30))) == folds(fewer)
    more = images(range(130))
    (again,) = FOLDING.owners(more, FOLDING.decide(more, namesake=record)[0]).clients.values()
    assert [fold & set(range(100)) for fold in folds(again)] == before and len(again.parts.tested) == 130


def test_a_later_run_tests_only_what_the_earlier_model_has_not_learned():
    plain, first = split(images(), PLAIN)
    (before,) = first.clients.values()
    (owner,) = split(images(range(150)), FOLDING, plain)[1].clients.values()
    assert len(owner.parts.train) == 150
    assert set.union(*folds(owner)) == numbers(before, before.parts.test) | set(range(100, 150))


def test_after_cross_validation_images_keep_their_folds_also_with_another_seed():
    record, first = split(images(groups=lambda i: f"p{i // 2}"))
    before = folds(*first.clients.values())
    later = images(range(1, 150), groups=lambda i: "p0" if i == 149 else f"p{i // 2}")
    after = folds(*split(later, replace(FOLDING, seed=1), record)[1].clients.values())
    assert [fold & set(range(100)) for fold in after] == [fold - {0} for fold in before]
    assert sum(map(len, after)) == 149 and any({1, 149} <= fold for fold in after)


def test_a_group_that_joins_images_of_two_earlier_folds_is_in_no_fold():
    record, first = split(images())
    one, other = (min(fold) for fold in folds(*first.clients.values())[:2])
    later = images(groups=lambda i: "both" if i in (one, other) else "")
    (owner,) = split(later, FOLDING, record)[1].clients.values()
    assert len(owner.parts.train) == 100 and set.union(*folds(owner)) == set(range(100)) - {one, other}


def test_a_later_run_without_folds_divides_the_new_images_and_trains_on_most():
    between, _ = split(images(), PLAIN, split(images())[0])
    (owner,) = split(images(range(200)), PLAIN, between)[1].clients.values()
    assert min(numbers(owner, [*owner.parts.val, *owner.parts.test])) >= 100
    assert 145 <= len(owner.parts.train) <= 175 and len(owner.parts.test) >= 10


def test_independent_parts_train_on_the_validation_images_and_keep_their_test_images():
    (wide,), (narrow,) = (split(images(), replace(s, independent=True))[1].clients.values() for s in (FOLDING, PLAIN))
    assert numbers(wide, wide.parts.train) == numbers(narrow, [*narrow.parts.train, *narrow.parts.val])
    assert list(wide.parts.test) == list(narrow.parts.test) and len(narrow.parts.val) and not wide.parts.folds
    assert list(wide.parts.tuning) == list(narrow.parts.val)
