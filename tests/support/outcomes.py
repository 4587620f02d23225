"""Checks of what users get from runs on generated patients. `CHECKS` lists them, and each takes a `Study`.

They use only the Python API and the commands. The expected figures come from the truth about the files.
"""

from collections import Counter
from functools import cached_property
from math import sqrt
from pathlib import Path
from statistics import NormalDist

import pytest
import yaml

import quorate
from tests.support.cohorts import CLASSES, LAYOUT, OWNERS, Cohort, moved, renamed, save
from tests.support.local_sites import sites_at_work
from tests.support.shell import shell

TOY = "tests.support.toys:ToyBackbone"
ROUNDS = {"versions": 5, "in_flight": 2, "quorum": 2, "floor": 2}
CHECKS = []


def check(function):
    CHECKS.append(function)
    return function


def train(name, **changes):
    asked = {"model": TOY, "method": "logistic", "rounds": ROUNDS, "evaluate": {"every": 0, "alone": False}}
    return quorate.run(asked | changes, name=name, verbose=False)


def images_in(root, layout=LAYOUT):
    return {"params": {"root": root, "layout": layout}}


def open_sites(root):
    """Make a site of each owner's folder. Return a context in which they work."""
    keys = {"data": images_in(".", "{class}/{group}_*"), "plugins": [TOY], "policy": {"protection": "none"}}
    for owner in OWNERS:
        Path(root, owner, "site.yaml").write_text(yaml.safe_dump(keys), encoding="utf-8")
    return sites_at_work(*(Path(root, owner) for owner in OWNERS))


def ask_sites(model):
    return shell(f"quorate evaluate {model} --at north --at south --plugin {TOY} --json").json


class Study:
    """Images and runs in the current folder. Each is made once, when a check first needs it."""

    def __init__(self, seed):
        self.seed, self.cohort = seed, Cohort(seed)
        self.january = self._month()
        self.february = self._month()
        gone, kept, other, _ = self.cohort.random.permutation(CLASSES).tolist()
        self.names = {gone: kept, other: "abscess"}  # a merge, and a rename that changes the order

    def _month(self):
        pictures = self.cohort.patients(each=8)
        return pictures + self.cohort.copies(pictures, 16)

    @cached_property
    def files(self):
        return save(self.january, "january")

    @cached_property
    def new_files(self):
        return save(self.february, "february")

    @cached_property
    def first(self):
        """A run on January's images, some of which only test it."""
        assert self.files
        return train("first", data=images_in("january"), use_all_labels=False, seed=self.seed)

    @cached_property
    def moved_files(self):
        """January's images after the classes have got `names`, and the files have moved."""
        return save(moved(renamed(self.january, self.names)), "moved")

    @cached_property
    def second(self):
        """The run that follows `first` on those. It has another seed, which alone would give another split."""
        assert self.moved_files
        return train("second", data=images_in("moved"), use_all_labels=False, seed=self.seed + 1, start_from=self.first)


def answers(model, files, names=None):
    """Return each picture with the class that `predict` gives its file. names: new ones for those classes."""
    said = [(names or {}).get(name, name) for name in model.predict(list(files))]
    return list(zip(files.values(), said, strict=True))


def accuracy(answered):
    """Return the share of right answers with Wilson's interval, for Kish's effective number of patients."""
    sizes = Counter(picture.person for picture, _ in answered).values()
    n, z = sum(sizes) ** 2 / sum(size**2 for size in sizes), NormalDist().inv_cdf(0.975)
    p = sum(picture.label == said for picture, said in answered) / len(answered)
    middle, half = p + z**2 / (2 * n), z * sqrt(p * (1 - p) / n + z**2 / (4 * n**2))
    bounds = {"low": (middle - half) / (1 + z**2 / n), "high": (middle + half) / (1 + z**2 / n)}
    return pytest.approx({"value": p} | bounds, abs=1e-6)


def at(owner, answered):
    return [(picture, said) for picture, said in answered if picture.owner == owner]


def of(label, answered):
    return [(picture, said) for picture, said in answered if picture.label == label]


def confusion(classes, cells):
    return {(classes[label].name, classes[said].name): images for label, said, images in cells}


def true_confusion(answered):
    return Counter((picture.label, said) for picture, said in answered)


def unseen(evaluation, files):
    """Return the files that the model has not learned from, after checking that it knows none of their patients."""
    learned = {Path(image).absolute() for image in evaluation.seen.images}
    others = {file: picture for file, picture in files.items() if file not in learned}
    assert learned and others
    assert not {files[file].person for file in learned} & {picture.person for picture in others.values()}
    return others


def assert_reports(result, answered):
    """The run's report is about exactly these answers."""
    assert result.headline.images == len(answered)
    assert result.headline.score.model_dump() == accuracy(answered)
    assert confusion(result.details.classes, result.details.confusion) == true_confusion(answered)


@check
def a_run_and_evaluate_give_the_same_score_and_interval_for_patients_that_the_model_does_not_know(study):
    found = quorate.evaluate(study.first, "january", layout=LAYOUT)
    answered = answers(study.first, unseen(found, study.files))
    assert_reports(study.first, answered)
    assert found.headline.score.model_dump() == found.unseen.accuracy.model_dump() == accuracy(answered)


@check
def evaluate_counts_a_patient_and_the_copies_of_its_pictures_once(study):
    answered = answers(study.first, study.new_files)
    found = quorate.evaluate(study.first, "february", layout=LAYOUT, by="owner")
    assert found.scores.groups == len({picture.person for picture in study.february})
    assert found.scores.accuracy.model_dump() == accuracy(answered)
    assert confusion(found.scores.classes, found.confusion) == true_confusion(answered)
    for owner in OWNERS:
        assert found.by["owner"][owner].accuracy.model_dump() == accuracy(at(owner, answered))
    for scores in found.scores.classes:
        assert scores.sensitivity.model_dump() == accuracy(of(scores.name, answered))


@check
def sites_give_the_scores_and_intervals_that_evaluate_gives_for_their_images(study):
    answered = answers(study.first, study.new_files)
    with open_sites("february"):
        found = ask_sites("first")
    assert found["total"] == {"images": len(answered), "accuracy": accuracy(answered)}
    assert found["headline"]["score"] == accuracy(answered)
    for owner in OWNERS:
        assert found["owners"][owner]["accuracy"] == accuracy(at(owner, answered))
    here = quorate.evaluate(study.first, "february", layout=LAYOUT)
    for sent, own in zip(found["classes"], here.scores.classes, strict=True):
        for name in ("sensitivity", "specificity", "precision"):
            assert sent[name] == pytest.approx(getattr(own, name).model_dump()), (own.name, name)


@check
def a_run_at_sites_agrees_with_evaluate_at_each_site_and_with_asking_them_again(study):
    files = save(study.january, "sites")
    with open_sites("sites"):
        joint = train("joint", sites=OWNERS, use_all_labels=False, seed=study.seed)
        asked = ask_sites("joint")
    answered = []
    for owner in OWNERS:
        found = quorate.evaluate(joint, f"sites/{owner}/site.yaml")
        at_site = {file: picture for file, picture in files.items() if picture.owner == owner}
        own = answers(joint, unseen(found, at_site))
        assert found.unseen.accuracy.model_dump() == accuracy(own)
        assert asked["owners"][owner]["accuracy"] == accuracy(own)
        answered += own
    assert_reports(joint, answered)
    assert asked["total"]["accuracy"] == accuracy(answered)


@check
def a_private_run_is_tested_on_patients_that_it_does_not_know(study):
    """The noise changes the model from run to run, but not the split."""
    files = save(Cohort(study.seed).patients(each=8), "noised")
    result = train("private", data=images_in("noised"), privacy={"epsilon": 8}, seed=study.seed)
    model = quorate.load("private", version=result.version, plugins=[TOY])
    assert_reports(result, answers(model, unseen(quorate.evaluate(model, "noised", layout=LAYOUT), files)))


@check
def labels_follow_their_pixels(study):
    assert study.first.predict([study.cohort.typical(name) for name in CLASSES]) == list(CLASSES)
    answered = answers(study.first, study.new_files)
    assert sum(picture.label == said for picture, said in answered) > len(answered) / 2  # chance is a quarter


@check
def labels_follow_their_pixels_after_a_rename_a_merge_and_a_move(study):
    now = [study.names.get(name, name) for name in CLASSES]
    assert sorted(study.second.classes) == sorted(set(now))
    assert study.second.predict([study.cohort.typical(name) for name in CLASSES]) == now


@check
def moved_and_renamed_test_images_still_only_test(study):
    before = unseen(quorate.evaluate(study.first, "january", layout=LAYOUT), study.files)
    after = unseen(quorate.evaluate(study.second, "moved", layout=LAYOUT), study.moved_files)
    assert Counter(one.person for one in after.values()) == Counter(one.person for one in before.values())
    assert_reports(study.second, answers(study.second, after))


@check
def two_models_are_compared_in_the_classes_that_they_share_after_a_merge(study):
    merged = dict(zip(study.new_files, renamed(study.february, study.names), strict=True))
    found = quorate.evaluate(study.second, "february", layout=LAYOUT, against=study.first)
    assert found.scores.accuracy.model_dump() == accuracy(answers(study.second, merged))
    assert found.other.scores.accuracy.model_dump() == accuracy(answers(study.first, merged, study.names))


@check
def files_that_swap_their_pixels_swap_their_answers(study):
    one, other = (next(picture for picture in study.february if picture.label == name) for name in CLASSES[:2])
    file, second_file = save([one, other], "swapped")
    before = study.first.predict_proba([file, second_file])
    file.rename("spare.png")
    second_file.rename(file)
    Path("spare.png").rename(second_file)
    assert study.first.predict_proba([second_file, file]) == pytest.approx(before)
    assert before[0] != pytest.approx(before[1], abs=0.01)


def assert_scores_at_chance(name, pictures, layout):
    """The model can learn these few patients by heart, so it would score far higher on any that it has seen."""
    save(pictures, name)
    result = train(name, data=images_in(name, layout))
    chance, patients = 1 / len(CLASSES), len({picture.person for picture in pictures})
    three_deviations = 3 * sqrt(chance * (1 - chance) / patients)
    assert result.headline.images == len(pictures)
    assert result.headline.value == pytest.approx(chance, abs=three_deviations)
    assert result.headline.units == pytest.approx(patients / 2)  # folds double the variance
    assert quorate.evaluate(result, name, layout=layout).accuracy > chance + three_deviations


@check
def random_labels_score_at_chance_although_patients_have_many_pictures(study):
    pictures = Cohort(study.seed, signal=0).patients(each=5, pictures=(4, 4))
    assert_scores_at_chance("patients", pictures, LAYOUT)


@check
def random_labels_score_at_chance_although_pictures_have_copies(study):
    cohort = Cohort(study.seed, signal=0)
    pictures = cohort.patients(each=5, pictures=(1, 1))
    assert_scores_at_chance("copies", pictures + [cohort.copy(picture) for picture in pictures * 3], LAYOUT)
