"""A run with `start_from` whose data lack classes of the earlier model keeps them, or says that it may not."""

import shutil
from pathlib import Path

import pytest

import quorate
from tests.support.api_experiments import asked
from tests.support.small_runs import JOINT_ONLY
from tests.support.toys import paint

ROUNDS = {"versions": 5, "in_flight": 2, "quorum": 2, "floor": 2}
LACKING = "start_from: the data have no images of blue, green, which run first knew; "


@pytest.fixture(scope="module", autouse=True)
def first(tmp_path_factory):
    """A run on blue and green. The folder `new` has only amber, which comes first in the alphabet."""
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(tmp_path_factory.mktemp("user"))
        patch.setenv("QUORATE_CACHE", str(Path("cache").absolute()))
        paint(Path("images"))
        shutil.move("images/striped", "unseen")
        shutil.copytree("images", "old", ignore=shutil.ignore_patterns("amber"))
        shutil.copytree("images", "new", ignore=shutil.ignore_patterns("blue", "green"))
        yield quorate.run(on("old"), name="first", verbose=False)


def on(root, **changes):
    data = {"params": {"root": str(Path(root).absolute())}, "partition": "by_domain"}
    return asked(**{"data": data, "method": "logistic", "rounds": ROUNDS, "evaluate": JOINT_ONLY} | changes)


def fewest_found(result):
    """Of the 10 unseen images of each class."""
    return min(result.predict(sorted(folder.iterdir())).count(folder.name) for folder in Path("unseen").iterdir())


def said(warnings):
    (warning,) = (text.removeprefix(LACKING) for text in warnings if text.startswith(LACKING))
    return warning


@pytest.mark.parametrize("start", ["first", "copy.safetensors"])
def test_logistic_keeps_them_with_the_sums_in_the_store(first, start):
    shutil.copy(first.adapter_file, "copy.safetensors")
    second = quorate.run(on("new", start_from=start), verbose=False)
    assert fewest_found(second) >= 9
    assert said(second.details.warnings).startswith("the model keeps them only for images like that run's")


def test_another_run_of_the_same_name_gives_no_sums_and_the_head_must_do(first, tmp_path, monkeypatch):
    copy, other, new = (
        shutil.copy(first.adapter_file, tmp_path),
        on("images"),
        on("new", rounds=ROUNDS | {"versions": 20}),
    )
    with monkeypatch.context() as patch:
        patch.chdir(tmp_path)
        quorate.run(other, name="first", verbose=False)
        second = quorate.run(new, start_from=copy, verbose=False)
    assert fewest_found(second) >= 7
    assert second.version == 20 and second.accuracy > 0.9, "the model seems to settle while it hardly finds amber"
    assert said(second.details.warnings).startswith("the store has no sums of that run")


def test_another_method_warns_before_it_trains():
    experiment = on("new", start_from="first", method="fedavg")
    expected = (
        "with fedavg the model may never name them again (add some of their images, or use logistic for both runs; "
        "to drop them, list the others in model.classes)"
    )
    assert said(quorate.check(experiment).warnings) == expected
    assert said(quorate.run(experiment, verbose=False).details.warnings) == expected


def test_data_with_all_earlier_classes_need_no_warning():
    assert not any("no images of" in text for text in quorate.check(on("images", start_from="first")).warnings)
