"""What a report says about joining, from journals written by hand."""

import pytest

from quorate.orchestrator.engine import validation
from quorate.orchestrator.engine.update_checks import unusable_personal_model
from quorate.orchestrator.reports import plain_text, summary
from quorate.orchestrator.reports.verdict import verdicts
from quorate.schemas.class_scores import Predictions
from quorate.schemas.messages import BlobRef, ClientResult
from quorate.schemas.run_records import Candidate, OpenTask, Validation
from tests.support.summary_events import DESCRIBED, FINISHED, SHA256, STARTED, make_event


def report(*earlier, **owners):
    last = [make_event("evaluated", 9, 2, name, examples=100, **facts) for name, facts in owners.items()]
    return summary.build_report("r", [STARTED, DESCRIBED, *earlier, *last, FINISHED], SHA256)


def owner(joint, **more):
    """The federation and the owner alone differ on 17 of 100 images."""
    return {"accuracy": joint, "baselines": {"zero_shot": 0.3, "alone": 0.8, "joint": joint, "variance": 17e-4, **more}}


@pytest.mark.parametrize(
    ("joint", "verdict", "gain"),
    [(0.87, "helped", "+7.0"), (0.85, "brought no clear gain", "+5.0"), (0.79, "did not help", "-1.0")],
)
def test_the_verdict_follows_the_interval_of_the_paired_difference(joint, verdict, gain):
    # 1.96 * sqrt(17 + 17 + 2) / 200 = 0.0588
    line = f"joining {verdict}: zero-shot 30.0, alone 80.0, federation {100 * joint:.1f} % ({gain} ± 5.9)"
    assert line in plain_text.closing_lines(report(ann=owner(joint), bob=owner(joint))).splitlines()


def test_owners_that_lose_are_named_and_a_personal_model_counts_as_the_federation():
    found = report(ann=owner(0.5, personal=0.97, commonest=0.7), bob=owner(0.9, personal=0.7, commonest=0.7))
    assert [line.rpartition(": ")[2] for line in verdicts(found)][:2] == ["bob", "bob"]
    assert found.benefit.mean.gain == pytest.approx(0.035)


def test_a_model_that_always_names_one_class_is_exposed():
    assert list(verdicts(report(ann={"accuracy": 0.9, "predictions": {"cells": [(0, 0, 90), (1, 0, 10)]}}))) == [
        "the joint model is no better than always naming the commonest class, x (90.0 %)",
        "the model never finds 1 class: y",
    ]


def test_an_owner_without_time_for_its_own_model_is_reported():
    found = report(ann=owner(0.9), bob={"accuracy": 0.5, "alone_overdue": 1})
    assert "1 of 2 owners" in next(verdicts(found)) and "rounds.deadline_s" in found.warnings[0]


def test_a_site_that_comes_late_or_leaves_early_invents_no_gain():
    ann, bob = (
        make_event("evaluated", 1, 0, name, accuracy=a, zero_shot=a) for name, a in (("ann", 0.5), ("bob", 0.1))
    )
    for found in (report(ann, ann={"accuracy": 0.5}, bob={"accuracy": 1.0}), report(ann, bob, ann={"accuracy": 0.5})):
        assert "mean 50.0 to 50.0 %, worst client 50.0 to 50.0 %" in plain_text.closing_lines(found)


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
