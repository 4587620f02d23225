"""A user's months in random order. After any change, runs use every image, test fairly, and have the right classes."""

import re
from collections import Counter
from collections.abc import Callable

import pytest

import quorate
from tests.support.months import FILE, User
from tests.support.watched_runs import Seen, Watcher

SPLITS = {"folds": (True,), "split": (False,), "both": (True, False)}
"""The values of `use_all_labels` that each run chooses from."""

CHANGES = (
    User.add_images,
    User.add_broken_file,
    User.correct_labels,
    User.add_class,
    User.remove_class,
    User.rename_class,
    User.merge_classes,
    User.add_owner,
)
TRAININGS = (User.train, User.train, User.review)


def assert_check_counts_every_image(user: User) -> None:
    found = quorate.check(FILE)
    assert not found.problems
    used = {owner: int(images) for owner, images in re.findall(r"(?m)^(\w+): (\d+) images of", repr(found))}
    assert used == Counter(picture.owner for picture in user.pictures if picture.label)
    assert len(found.skipped) == len(user.broken)
    reviewed = re.search(r"left out \(in a review\): (?:(\d+), such as)?", repr(found))
    assert (int(reviewed[1] or 1) if reviewed else 0) == len(user.pictures) - len(user.labels)


def assert_run_uses_every_image(user: User, seen: Seen, result: quorate.Result) -> None:
    assert seen.labels.keys() | seen.tested == user.labels.keys()
    assert seen.labels == {image: user.labels[image] for image in seen.labels}
    assert sum(result.details.skipped.values()) == len(user.broken)
    reported = {scores.name: scores.images for scores in result.details.classes if scores.images}
    assert reported == Counter(user.labels[image] for image in seen.tested)


def assert_no_model_knows_its_test(user: User, seen: Seen) -> None:
    for weights, images in seen.scorings:
        known = {user.patients[image] for image in user.watcher.learned(weights)}
        leaked = sorted(image for image in images & seen.tested if user.patients[image] in known)
        assert not leaked, "a model is tested on images of patients that it has learned from"


def assert_classes_follow_the_user(user: User, result: quorate.Result) -> None:
    """A removed class stays. A renamed or merged one goes, or stays with a warning if more has happened to it."""
    warned = set(re.findall(r"of (\w+) (?:is|are) now labelled", " ".join(result.details.warnings)))
    gone = user.only_renamed() | (user.renamed.keys() - warned)
    assert sorted(result.classes) == sorted((user.classes - gone) | set(user.labels.values()))


def plan(user: User, length: int) -> list[Callable[[User], str]]:
    """So many steps between a first and a last run. No step is repeated before all have had their turn."""
    steps = []
    while len(steps) < length:
        steps += user.random.sample(CHANGES + TRAININGS, len(CHANGES + TRAININGS))
    return [User.train, *steps[:length], User.train]


def play(user: User, length: int, steps: list[str]) -> None:
    for step in plan(user, length):
        steps.append(step.__name__)
        steps[-1] = step(user)
        if step in TRAININGS:
            result = quorate.load(user.runs[-1])
            seen = user.watcher.finish(user.runs[-1])
            assert_run_uses_every_image(user, seen, result)
            assert_no_model_knows_its_test(user, seen)
            assert_classes_follow_the_user(user, result)
            user.take_model(result.classes)
            # Only a plain split after folds may be left without a test.
            assert seen.tested or len(user.splits) > 1
        if step is not User.train:
            assert_check_counts_every_image(user)


@pytest.mark.parametrize(
    ("seed", "splits", "length"),
    [
        (3, "folds", 20),
        (4, "split", 20),
        (5, "both", 20),
    ],
)
def test_every_image_counts_no_test_leaks_and_the_classes_are_right(seed, splits, length, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    steps: list[str] = []
    try:
        play(User(seed, SPLITS[splits], Watcher(monkeypatch)), length, steps)
    except Exception as error:
        error.add_note("\n  ".join([f"seed {seed}, after these steps:", *steps]))
        raise
