"""The rule that tells a renamed class from corrected labels, from the images of each site to the run's decision."""

from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pytest

from quorate.data.splitting.label_records import with_labels, with_relabelled
from quorate.data.splitting.record_keys import name_key
from quorate.orchestrator.experiment.renamed_classes import Holding, Renames
from quorate.plugin import Images
from quorate.schemas.splits import SplitChanges, SplitRecord

EXPERIMENT = SimpleNamespace(model=SimpleNamespace(classes=()), evaluate=SimpleNamespace(all_images=False))
KNOWN = ("boat", "fish")


def images_of(labels, *, several=False):
    """labels: by the number of the image."""
    classes = sorted(set(labels.values()))
    return Images(
        paths=tuple(Path(name, f"{number}.png") for number, name in labels.items()),
        labels=np.array([classes.index(name) for name in labels.values()]),
        classes=tuple(classes),
        domains=("",) * len(labels),
        contents=tuple(f"{number:08}" for number in labels),
        **{"texts": tuple((name,) for name in labels.values()), "objective": "multi_label"} if several else {},
    )


def site(boats, now, added=(), *, has_labels=True, several=False):
    """It had so many boats. now: how many have each name; the rest is deleted. added: classes of new images."""
    fish = dict.fromkeys(range(100, 140), "fish")
    before = images_of(dict.fromkeys(range(boats), "boat") | fish, several=several)
    left = dict(enumerate(name for name, count in now.items() for _ in range(count)))
    images = images_of(left | fish | dict(enumerate(added, 200)), several=several)
    record = SplitRecord(
        keys={"train": "".join([*before.contents, *(name_key(before, i) for i in range(len(before)))])}
    )
    record = with_labels(record, before, None) if has_labels else record
    changes = SplitChanges(new=0, not_tested=0, is_complete=True)
    return Holding(images.classes, with_relabelled(changes, images, record, KNOWN))


@pytest.mark.parametrize(
    ("sites", "new"),
    [
        ([site(40, {"ship": 5})], "ship"),
        ([site(400, {"fish": 5})], "fish"),
        ([site(3, {"ship": 3})], "ship"),
        ([site(40, {"ship": 39, "fish": 1})], "ship"),
        ([site(40, {"ship": 40}, ["boat"] * 40)], "ship"),
        ([site(40, {"ship": 5}, has_labels=False)], "ship"),
        ([site(40, {"ship": 39, "fish": 1}, several=True)], "ship"),
        ([site(10, {}), site(10, {"ship": 10})], "ship"),
        ([site(1, {"fish": 1}), site(10, {"ship": 10})], "ship"),
    ],
)
def test_a_class_is_carried_over_if_nearly_all_of_several_images_have_one_name(sites, new):
    renames = Renames(EXPERIMENT, KNOWN, sites)
    assert renames.clear == {"boat": new} and not list(renames.warnings())


@pytest.mark.parametrize(
    ("sites", "names"),
    [
        ([site(40, {"tree": 1}, ["tree"] * 40)], "tree"),
        ([site(40, {"ship": 4})], "ship"),
        ([site(40, {"fish": 1}, has_labels=False)], "fish"),
        ([site(10, {}), site(1, {"fish": 1})], "fish"),
        ([site(40, {"ship": 29, "fish": 11})], "fish and ship"),
        ([site(40, {"ship": 39, "boat": 1})], "boat and ship"),
        ([site(40, {"ship": 1}, several=True)], "ship"),
    ],
)
def test_a_less_clear_case_keeps_the_class_and_names_both(sites, names):
    renames = Renames(EXPERIMENT, KNOWN, sites)
    (warning,) = renames.warnings()
    assert not renames.clear and "of boat" in warning and f"now labelled {names}" in warning


@pytest.mark.parametrize(
    "sites",
    [
        [site(40, {"boat": 39, "tree": 1}, ["tree"] * 40)],
        [site(40, {"boat": 39, "fish": 1})],
        [site(40, {"fish": 1}, ["boat"] * 40)],
        [site(10, {"boat": 10}), site(1, {"fish": 1})],
    ],
)
def test_a_correction_gets_no_advice(sites):
    renames = Renames(EXPERIMENT, KNOWN, sites)
    assert not renames.clear and not list(renames.warnings())
