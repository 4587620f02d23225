"""No split scores a unit that its model has learned from, and that rests on the one guard."""

import random
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path

import numpy as np
import pytest

from quorate.data.disjoint_sets import connected
from quorate.data.splitting.guard import may_score
from quorate.data.splitting.owners import Owners
from quorate.data.splitting.run_split import Splitter
from quorate.data.splitting.scoring_split import ScoringSplitter
from quorate.plugin import Images
from quorate.schemas.scores.central_test import CENTRAL_TEST
from quorate.schemas.splits import SplitRecord
from tests.support.product import Data

KINDS = ("given", "folds", "start_from", "held_out", "central", "label_test", "near_copies", "private", "all_images")


@dataclass(frozen=True)
class Photo:
    """Files of one picture are copies, and pictures of one scene near copies."""

    name: int
    file: str
    picture: str
    scene: str
    patient: str
    label: int
    domain: str
    client: str
    part: str
    selection: str


@dataclass(frozen=True)
class Used:
    """A photo in a run. place: its part, or the number of its fold."""

    photo: Photo
    owner: str
    place: str | int


def more_photos(draw: random.Random, kinds, photos=(), count=40) -> list[Photo]:
    photos = list(photos)
    domains = ["home"] * 4 + ["away"] * ("held_out" in kinds) + [CENTRAL_TEST] * ("central" in kinds)
    for number in draw.sample(range(10**7), count):
        other = draw.choice(photos) if photos else None
        shared = draw.choice([0] * 12 + [1, 2, 3]) if other else 0
        scene = other.scene if shared > (0 if "near_copies" in kinds else 1) else f"s{number:07}"
        picture = other.picture if shared > 1 else f"p{number:07}"
        file = other.file if shared > 2 else f"f{number:07}"
        patient = draw.choice(["", f"patient {draw.randrange(40)}"])
        domain = draw.choice(domains)
        part = "test" if domain == CENTRAL_TEST else draw.choice(["train", "train", "val", "test"])
        selection = draw.choice(["", "random", "active", "test"])
        label, client = draw.randrange(2), draw.choice("ab")
        photos.append(Photo(number, file, picture, scene, patient, label, domain, client, part, selection))
    return photos


def next_month(draw: random.Random, kinds, photos) -> list[Photo]:
    """Some photos are deleted, renamed, moved to another part or domain, or given a patient, and some are new."""
    changes = [{}] * 8 + [{"part": "test"}, {"domain": photos[0].domain}, {"patient": "patient 0"}]
    left = [replace(photo, **draw.choice([*changes, {"name": -photo.name}])) for photo in draw.sample(photos, 35)]
    return more_photos(draw, kinds, left, 25)


def images_of(photos, kinds) -> Images:
    def column(field, is_known=True):
        return tuple(getattr(photo, field) for photo in photos) if is_known else ()

    return Images(
        paths=[Path(f"x/{photo.name}.png") for photo in photos], labels=np.array(column("label")), classes=("a", "b"),
        domains=column("domain"), clients=column("client"), groups=column("patient"), contents=column("file"),
        copies=column("picture"), near_copies=column("scene", "near_copies" in kinds),
        pictures=column("picture", "private" in kinds), parts=column("part", "given" in kinds),
        selection=column("selection", "label_test" in kinds),
    )  # fmt: skip


def any_splitter(draw: random.Random, kinds, photos, *, has_folds: bool, by_patient: bool) -> Splitter:
    central = {"name": "folder", "params": {"root": "central"}} if "central" in kinds else None
    data = Data(hold_out=tuple({"away"} & {photo.domain for photo in photos}), test=central)
    return Splitter(
        data, draw.randrange(100), independent="private" in kinds, by_patient=by_patient, uses_all_labels=has_folds,
        keeps_val=draw.random() < 0.3, test_share=draw.choice([None, None, 0.3]),
    )  # fmt: skip


def run(splitter: Splitter, photos, kinds, *earlier: SplitRecord) -> tuple[SplitRecord, list[Used], list[Used]]:
    """The record, and the learned and the scored photos of a worker that reads it and knows no copies."""
    images = images_of(photos, kinds)
    record = SplitRecord.model_validate_json(splitter.decide(images, earlier)[0].model_dump_json())
    owners = splitter.owners(replace(images, copies=(), near_copies=()), record)
    return record, list(used(owners, photos, learned_places)), list(used(owners, photos, scored_places))


def used(owners: Owners, photos, places) -> Iterator[Used]:
    by_name = {str(photo.name): photo for photo in photos}
    for name, owner in (owners.clients | owners.held_out).items():
        for place, part in places(owner.parts):
            holder = name if name in owners.clients else ""
            yield from (Used(by_name[owner.images.paths[i].stem], holder, place) for i in part)


def learned_places(parts):
    outside = np.setdiff1d(parts.train, np.concatenate([parts.train[:0], *parts.whole_folds]))
    return [("train", outside), ("val", parts.whole.val), *enumerate(parts.whole_folds)]


def scored_places(parts):
    return [("val", parts.val), ("test", parts.test), *enumerate(parts.folds)]


def is_leak(scored: Used, learned: Used, *, is_earlier: bool) -> bool:
    """Whether the model that scores a photo has learned from another one. Validation images only choose a model."""
    if learned.place == "val":
        return scored.place == "test" or (is_earlier and scored.place != "val")
    return scored.place != learned.place


def plain_leaks(photos, scored, now, before) -> Iterator[Used]:
    """A unit is all that patients and copies connect. Of a deleted photo, only the file and the patient are known."""
    units = {}
    for link in ("picture", "scene"):
        roots = connected([photo.file, photo.patient, getattr(photo, link)] for photo in photos)
        units[link] = {key: root for p, root in zip(photos, roots, strict=True) for key in (p.file, p.patient) if key}
    for one in scored:
        unit = units["picture" if one.place == "val" else "scene"]
        for is_earlier, learned in ((False, now), (True, before)):
            related = (x for x in learned if unit[one.photo.file] in map(unit.get, (x.photo.file, x.photo.patient)))
            if any(is_leak(one, other, is_earlier=is_earlier) for other in related):
                yield one


def private_leaks(scored, now, before, *, by_patient: bool) -> Iterator[Used]:
    """A unit is a patient or a picture at one client. A held-out one and an earlier one count at all clients."""

    def unit(one: Used) -> str:
        return (by_patient and one.photo.patient) or one.photo.picture

    for one in scored:
        learned = [*before, *(other for other in now if one.owner in ("", other.owner))]
        if one.place == "test" and unit(one) in map(unit, learned):
            yield one


def scored_and_leaks(seed: int, kinds) -> tuple[list[Used], list[Used]]:
    draw = random.Random(seed)
    by_patient = draw.random() < 0.7
    photos = more_photos(draw, kinds)
    earlier, before = [], []
    if {"start_from", "all_images"} & kinds:
        first = any_splitter(draw, kinds, photos, has_folds=draw.random() < 0.5, by_patient=by_patient)
        record, before, _ = run(first, photos, kinds)
        earlier, photos = [record], next_month(draw, kinds, photos)
    splitter = any_splitter(draw, kinds, photos, has_folds="folds" in kinds, by_patient=by_patient)
    only_scores = "all_images" in kinds and "private" not in kinds
    _, now, scored = run(ScoringSplitter(splitter.data, 0) if only_scores else splitter, photos, kinds, *earlier)
    if "private" in kinds:
        return scored, list(private_leaks(scored, now, before, by_patient=by_patient))
    return scored, list(plain_leaks(photos, scored, now, before))


def test_an_image_may_be_scored_if_its_unit_is_learned_nowhere_but_in_its_own_place():
    learned = [("trained", "train"), ("validated", "val"), ("in one fold", 1), ("in two", 1), ("in two", 2)]
    allowed = {"new": ["test", "val", 1, 2], "trained": [], "validated": ["val"], "in one fold": [1], "in two": []}
    for unit, places in allowed.items():
        images = [(unit, place) for place in ("test", "val", 1, 2)]
        assert may_score(images, learned).tolist() == [place in places for _, place in images]


def test_no_mixture_of_the_kinds_of_split_scores_a_unit_that_was_learned():
    places = set()
    for seed in range(150):
        draw = random.Random(f"kinds {seed}")
        kinds = {kind for kind in KINDS if draw.random() < (0.15 if kind in ("private", "all_images") else 0.5)}
        scored, leaks = scored_and_leaks(seed, kinds)
        assert not leaks, (seed, kinds)
        places |= {one.place for one in scored}
    assert places == {"val", "test", 0, 1, 2, 3, 4}


@pytest.mark.parametrize(
    ("kinds", "place"),
    [
        ({"given"}, "test"),
        ({"given"}, "val"),
        ({"start_from"}, "test"),
        ({"folds", "start_from"}, 0),  # a first run deals whole units into its folds, so only a later one can leak
        ({"held_out"}, "test"),
        ({"held_out", "folds"}, "test"),
        ({"central"}, "test"),
        ({"label_test", "near_copies"}, "test"),
        ({"all_images"}, "test"),
        ({"private", "given"}, "test"),
        ({"private", "held_out"}, "test"),
        ({"private", "start_from"}, "test"),
    ],
    ids=lambda value: "+".join(sorted(value)) if isinstance(value, set) else None,
)
def test_without_the_guard_each_kind_of_split_scores_a_unit_that_was_learned(kinds, place, monkeypatch):
    def allow_all(images, learned):
        return np.ones(len(list(images)), dtype=np.bool_)

    def leaks_in_place(seed):
        return any(leak.place == place for leak in scored_and_leaks(seed, kinds)[1])

    with monkeypatch.context() as patch:
        patch.setattr(may_score, "__code__", allow_all.__code__)  # reaches the modules that have imported it too
        seed = next(filter(leaks_in_place, range(20)))
    assert not scored_and_leaks(seed, kinds)[1]
