"""Which images and names a site at the level `masks` keeps out of a run."""

from dataclasses import replace
from pathlib import Path

from quorate.data.label_matrix import recorded_labels
from quorate.data.splitting.owners import Owner, Owners
from quorate.data.train_test_split import predefined
from quorate.plugin import ListedImage, build_images
from quorate.workers.governance.rare_images import without_rare_images
from tests.support.product import Policy

MASKS = Policy(protection="masks")


def training(name, labels, groups=None):
    rows = enumerate(zip(labels, groups or [""] * len(labels), strict=True))
    images = build_images([ListedImage("all", label, Path(f"{name}-{i}"), group=group) for i, (label, group) in rows])
    return Owner(name, images, predefined(["train"] * len(labels)))


def left_of(*owners, policy=MASKS):
    classes = tuple(sorted({name for owner in owners for name in owner.images.classes}))
    return without_rare_images(Owners({owner.name: owner for owner in owners}, {}, classes), policy)


def labelled(texts, unknown=()):
    """An owner with the columns `a` and `b`. texts, unknown: each image's labels, as letters."""
    owner = training("north", ["a"] * len(texts))
    columns = {"classes": ("a", "b"), "recorded": ("a", "b"), "objective": "multi_label"}
    images = replace(owner.images, texts=tuple(map(tuple, texts)), unknown=tuple(map(tuple, unknown)), **columns)
    return replace(owner, images=images)


def test_a_class_needs_five_patients_however_many_images_they_have():
    groups = [f"p{i % 4}" for i in range(20)] + [f"q{i}" for i in range(5)]
    left, hidden = left_of(training("north", ["cyst"] * 20 + ["normal"] * 5, groups))
    images = left.clients["north"].images
    assert hidden == ("cyst",) and left.classes == images.classes == ("normal",)
    assert images.labels.tolist() == [0] * 5


def test_identical_files_count_once():
    owner = training("north", ["cyst"] * 5 + ["normal"] * 5)
    assert left_of(replace(owner, images=replace(owner.images, contents=tuple("aabcdvwxyz"))))[1] == ("cyst",)


def test_the_owners_of_a_site_count_together():
    owners = [training(name, ["cyst"] * 3 + ["normal"] * 5) for name in ("north.a", "north.b")]
    assert left_of(*owners)[1] == () and left_of(owners[0])[1] == ("cyst",)


def test_a_stricter_min_count_holds():
    owner = training("north", ["cyst"] * 7 + ["normal"] * 8)
    assert left_of(owner, policy=Policy(protection="masks", min_count=8))[1] == ("cyst",)


def test_a_rare_label_takes_its_images_and_its_column_along():
    left, hidden = left_of(labelled(["a"] * 5 + [""] * 5 + ["ab"] * 2))
    images = left.clients["north"].images
    assert hidden == ("b",) and len(images) == 10 and recorded_labels(images) == ("a",)


def test_leaving_images_out_can_make_another_label_rare():
    assert left_of(labelled(["a"] * 4 + [""] * 9 + ["ab"] * 2))[1] == ("a", "b")


def test_the_only_image_with_an_unknown_label_stays_out():
    """The sums of that label would differ from the others by this image."""
    left, hidden = left_of(labelled(["a"] * 6 + ["b"] * 6, unknown=["b"] + [""] * 11))
    assert not hidden and len(left.clients["north"].images) == 11
