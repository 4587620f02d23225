"""What a report says about joining, from journals written by hand."""

import io
from pathlib import Path

import pytest
from rich.console import Console

from quorate.orchestrator.engine.core import validation
from quorate.orchestrator.engine.effects.update_checks import unusable_personal_model
from quorate.orchestrator.outcome import summary
from quorate.reports import run_screen
from quorate.reports.run_document import verdicts
from quorate.schemas.run_records import Candidate, Validation
from quorate.schemas.scores.benefit import Benefit
from quorate.schemas.scores.class_scores import Predictions
from tests.support.product import BlobRef, ClientResult, OpenTask
from tests.support.summary_events import DESCRIBED, FINISHED, SHA256, STARTED, make_event


def report(*earlier, **owners):
    last = [make_event("evaluated", 9, 2, name, examples=100, **facts) for name, facts in owners.items()]
    return summary.build_report("r", [STARTED, DESCRIBED, *earlier, *last, FINISHED], SHA256)


def owner(joint, **more):
    """From a worker of 0.7.0. The federation and the owner alone differ on 17 of 100 images."""
    return {"accuracy": joint, "baselines": {"zero_shot": 0.3, "alone": 0.8, "joint": joint, "variance": 17e-4, **more}}


def pair(after, before=0.8, differing=17, images=100):
    return {"before": before, "after": after, "variance": differing / images**2, "cubes": images**-2, "images": images}


def answering(joint, personal=None, **others):
    comparisons = {"own_images": pair(joint), **({"personal": pair(personal)} if personal else {}), **others}
    return owner(joint, personal=personal) | {"comparisons": comparisons}


def started(**experiment):
    return make_event("started", 0.0, 0, experiment={"name": "r", **experiment})


def printed(found):
    console = Console(file=io.StringIO(), width=80)
    run_screen.print_report(found, Path("elsewhere"), console)
    return console.file.getvalue()


def test_each_question_gets_its_own_sentence_from_the_interval_of_the_paired_difference():
    # Three means share 4 %, so z is 2.475. The margin is 2.475 * sqrt(17 + 17 + 2 * 2 / 2) / 200 = 0.0742.
    each = answering(0.75, equal_classes=pair(0.72), other_owners=pair(0.88))
    found = report(ann=each, bob=each)
    assert list(verdicts(found)) == [
        "joining hurt with each class counting the same (-8.0 ± 7.4)",
        "if rare classes matter, try method logistic with class_weight: balanced",
        "joining helped on the other owners' images (+8.0 ± 7.4)",
        "too few images to tell on the owners' own images (-5.0 ± 7.4)",
    ]
    assert found.benefit.mean.margin == found.benefit.own_images.mean.margin
    assert found.benefit.clients["ann"].margin == found.benefit.own_images.owners["ann"].margin > 0.13
    assert "3. on the other owners' images 80.0 88.0 +8.0 ± 7.4" in " ".join(printed(found).split())


def test_many_images_that_show_no_difference_are_not_called_too_few():
    each = owner(0.801) | {"comparisons": {"own_images": pair(0.801, differing=100, images=10_000)}}
    assert next(verdicts(report(ann=each, bob=each))).startswith("next to no difference on the owners' own images")


def test_personal_models_do_not_hide_a_joint_model_that_fails_one_owner():
    found = report(ann=answering(0.1, personal=0.8), bob=answering(0.9, personal=0.9))
    first, advice, *said = verdicts(found)
    assert first == "the joint model is far worse than the owners' own at ann" and "--owner" in advice
    assert said[0].startswith("joining hurt on the owners' own images (-30.0")
    assert said[1] == "joining hurt on the owners' own images at ann"
    assert "mixes of classes" in said[2] and "labels disagree" in said[2]
    assert said[3].startswith("too few images to tell for personal models on the owners' own images (+5.0")
    assert found.benefit.mean.gain == pytest.approx(0.05)
    assert max(map(len, printed(found).splitlines())) <= 80


@pytest.mark.parametrize(
    ("experiment", "facts", "question", "reason"),
    [
        ({"evaluate": {"per_class": False}}, {}, "equal_classes", "evaluate.per_class is false"),
        ({"sites": ["a", "b"]}, {"balanced_withheld": 1}, "equal_classes", "withhold scores per class"),
        ({"sites": ["a", "b"]}, {}, "other_owners", "fewer than two owners have sent their own model"),
        ({"sites": ["a", "b"], "secure_aggregation": {"max_value": 8}}, {}, "other_owners", "with masks or privacy"),
        ({}, {"no_shared_model": 1}, "other_owners", "each owner another model"),
        ({}, {"alone_overdue": 1}, "equal_classes", "raise rounds.deadline_s"),
    ],
)
def test_a_question_that_was_not_asked_is_shown_with_the_reason(experiment, facts, question, reason):
    found = report(started(**experiment), ann=answering(0.9) | facts, bob=answering(0.9))
    assert reason in getattr(found.benefit, question).not_asked
    assert any(line.startswith("not asked") and reason in line for line in verdicts(found))


def test_a_run_without_any_comparison_says_why():
    found = report(started(evaluate={"alone": False}), ann={"accuracy": 0.5})
    assert list(verdicts(found)) == ["none of the three questions was asked: evaluate.alone is false"]


@pytest.mark.parametrize("is_stored", [False, True], ids=["journal", "report.json"])
def test_a_run_of_an_earlier_release_shows_its_joint_model_and_says_what_it_lacks(is_stored):
    found = report(ann=owner(0.5, personal=0.97, commonest=0.7), bob=owner(0.5, personal=0.7, commonest=0.7))
    if is_stored:
        kept = found.benefit.model_dump(include={"balanced", "baseline", "mean", "clients", "never_found"})
        found = found.model_copy(update={"benefit": Benefit.model_validate(kept)})
    said = "\n".join(verdicts(found))
    assert "commonest class: bob" in said and "count images, not patients" in said and said.count("not asked") == 2
    assert (
        f"{'no interval for the joint model' if is_stored else 'joining hurt'} on the owners' own images (-30.0" in said
    )
    assert found.benefit.mean.gain == pytest.approx(0.035) and "personal" in printed(found)


def test_a_run_that_starts_from_another_names_the_classes_that_got_worse_or_were_not_tested():
    described = make_event("described", 1.0, 0, clients={}, held_out=[], classes=["x", "y", "z", "new"])
    classes = {"0": pair(0.1, 0.9, 40, 50), "1": pair(0.5, 1.0, 2, 4), "3": pair(1.0, 0.0, 46, 46), "9": pair(0.5)}
    facts = {"accuracy": 0.6, "comparisons": {"earlier": pair(0.6, 0.5, 86)}, "class_changes": classes}
    found = report(started(start_from="old", evaluate={"alone": False}), described, ann=facts)
    assert list(verdicts(found))[1:] == [
        "against the earlier model: no clear difference, 50.0 to 60.0 % (+10.0 ± 19.3, 1 of 2 owners)",
        "1 class got worse: x (90 to 10 %)",
        "much lower, but that may be chance: y (100 to 50 %)",
        "1 class had no test image, and could not be compared: z",
    ]


def test_only_the_owners_of_an_earlier_release_are_said_to_count_images():
    said = list(verdicts(report(ann=answering(0.9), bob=owner(0.9))))
    assert said[0] == "the intervals count images, not patients, at bob"


def test_a_second_owner_with_the_same_patients_does_not_narrow_the_mean():
    each = answering(0.9) | {"owners_per_group": 2.0}
    once, twice = report(ann=answering(0.9)), report(ann=each, bob=each)
    assert twice.benefit.own_images.mean.margin == pytest.approx(once.benefit.own_images.mean.margin)
    assert twice.benefit.own_images.owners == report(ann=answering(0.9), bob=answering(0.9)).benefit.own_images.owners


def test_a_version_0_that_is_not_the_earlier_model_is_not_compared():
    continued = make_event("continued", 0.0, 0, run="old", differs="run old had other prompts")
    facts = {"accuracy": 1.0, "comparisons": {"earlier": pair(1.0, 0.5, 50)}}
    found = report(started(start_from="old", evaluate={"alone": False}), continued, ann=facts)
    assert list(verdicts(found))[1:] == ["not compared with the earlier model: run old had other prompts"]


def test_a_model_that_always_names_one_class_is_exposed():
    assert list(verdicts(report(ann={"accuracy": 0.9, "predictions": {"cells": [(0, 0, 90), (1, 0, 10)]}}))) == [
        "the joint model is no better than always naming the commonest class, x (90.0 %)",
        "the model never finds 1 class: y",
    ]


def test_an_owner_without_time_for_its_own_model_is_reported():
    found = report(ann=answering(0.9), bob={"accuracy": 0.5, "alone_overdue": 1})
    assert "1 of 2 owners" in next(verdicts(found)) and "rounds.deadline_s" in found.warnings[0]


def test_a_site_that_comes_late_or_leaves_early_invents_no_gain():
    ann, bob = (
        make_event("evaluated", 1, 0, name, accuracy=a, zero_shot=a) for name, a in (("ann", 0.5), ("bob", 0.1))
    )
    for found in (report(ann, ann={"accuracy": 0.5}, bob={"accuracy": 1.0}), report(ann, bob, ann={"accuracy": 0.5})):
        assert "mean 50.0 50.0 worst 50.0 50.0" in " ".join(printed(found).split())


@pytest.mark.parametrize(("score", "best"), [("accuracy", 0), ("balanced_accuracy", 1), ("f1", 1)])
def test_the_score_picks_the_best_version(score, best):
    search = Validation()
    for version, (accuracy, cells) in enumerate(
        {0.9: [(0, 0, 9), (1, 0, 1)], 0.8: [(0, 0, 7), (0, 1, 2), (1, 1, 1)]}.items()
    ):
        search = validation.add(validation.begin(search, Candidate(version=version, models={})), version, "", accuracy)
        if score != "accuracy":
            search = validation.add_predictions(search, version, "", Predictions(cells=cells), score)
    assert validation.judge(Validation.model_validate_json(search.model_dump_json()), ()).best.version == best


@pytest.mark.parametrize(("client", "size", "is_used"), [("ann", 9, True), ("bob", 9, False), ("ann", 2**40, False)])
def test_a_personal_model_must_be_the_clients_own_and_of_a_sane_size(client, size, is_used):
    task = OpenTask(task_id="t", kind="evaluate", base=1, clients=("ann",), asked_at=0)
    model = BlobRef(key=f"runs/r/personal/t/1/{client}.safetensors", sha256=SHA256, size=size)
    assert bool(unusable_personal_model(ClientResult(client="ann", private=model), task, "r")) != is_used


@pytest.mark.parametrize(
    ("right", "wrong", "warns"),
    [(30, 20, True), (21, 4, False), (4400, 600, False), (49, 1, False)],
    ids=["far worse", "chance", "a small loss", "better"],
)
def test_a_model_that_training_made_worse_gets_a_warning_with_a_cure(right, wrong, warns):
    cells = [(0, 0, right), (0, 1, wrong)]
    scores = {"examples": right + wrong, "accuracy": right / (right + wrong), "zero_shot": 0.92}
    last = make_event("evaluated", 9, 2, "ann", predictions={"cells": cells}, **scores)
    found = summary.build_report("r", [STARTED, DESCRIBED, last, FINISHED], SHA256)
    said = [line for line in verdicts(found) if line.startswith("training made the model worse")]
    assert len(said) == warns and all("(92.0 to 60.0 %)" in line and "lower its lr" in line for line in said)
