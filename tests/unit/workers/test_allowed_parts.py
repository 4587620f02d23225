"""Only what `schemas/disclosure.py` lists for the run and the policy leaves a site."""

import json
from typing import Any

import pytest
from pydantic import create_model

from quorate.schemas.scores._doubt import Margins
from quorate.schemas.scores._paired import Paired
from quorate.schemas.scores.class_scores import Predictions
from quorate.workers.execution import worker
from quorate.workers.governance import withheld_scores
from quorate.workers.governance.withheld_scores import allowed_part
from quorate.workers.scoring import evaluator
from tests.support.product import ClientResult, Description, Manifest, Policy
from tests.support.site_federation import site_in
from tests.support.worker_bench import Bench

RESTRICTIVE = [{"per_class": False}, {"min_count": 2}]
PAIR = {"before": 0.5, "after": 0.5, "variance": 0.1, "cubes": 0.1, "images": 20}
BLOB = {"key": "k", "sha256": "ab" * 32, "size": 1}
MATRIX = {"cells": [(0, 0, 16), (0, 1, 4)], "histograms": {0: {"own": {3: 1}}}}
METRICS = {"accuracy": 0.8, "examples": 20, "tail_examples": 4, "copies_searched": 20, "near_copies": 4}
RESULT = ClientResult(
    client="north", private=BLOB, encodes=20, metrics=METRICS | {"grouped_pairs": 40}, own_model=BLOB,
    predictions=MATRIX, comparisons={"own_images": PAIR, "equal_classes": PAIR}, class_changes={0: PAIR},
    baselines={"zero_shot": 0.5, "commonest": 0.5, "alone": 0.5, "joint": 0.5, "variance": 0.1},
    margins=Margins(right={0: 20}),
)  # fmt: skip
"""Its smallest cell, its rare images, its near copies and its patients are 4 each."""

PLAIN = "private encodes accuracy"
COMPARED = f"{PLAIN} near_copies baselines own_images"
BY_CLASS = f"{COMPARED} tail_examples predictions commonest"
DETAILED = f"{BY_CLASS} histograms equal_classes class_changes"
WATCHED = f"{DETAILED} margins own_model per_class_withheld balanced_withheld comparisons_withheld".split()


def with_new_field(model: Any) -> Any:
    """The class as a later change might have it."""
    return create_model(model.__name__, __base__=model, secret=(int, 7))


def manifest_of(*results: ClientResult) -> Manifest:
    encodes = sum(result.encodes for result in results)
    return Manifest(run="r", task_id="t", attempt=1, worker="w", seconds=0, results=results, encodes=encodes)


@pytest.mark.parametrize(
    ("policy", "experiment", "expected"),
    [
        ({}, {}, f"{DETAILED} margins"),
        ({"share_own_model": True}, {}, f"{DETAILED} margins own_model"),
        ({"share_own_model": True}, {"secure_aggregation": True}, f"{DETAILED} margins"),
        ({"share_own_model": True}, {"privacy": {"unit": "client"}}, DETAILED),
        ({"min_count": 4}, {}, f"{BY_CLASS} balanced_withheld"),
        ({"min_count": 5}, {}, f"{PLAIN} per_class_withheld balanced_withheld comparisons_withheld"),
        ({"per_class": False}, {}, f"{COMPARED} per_class_withheld balanced_withheld"),
        ({}, {"privacy": {"unit": "image"}}, "private"),
        ({"min_count": 5}, {"privacy": {"unit": "group"}}, "private"),
    ],
)
def test_what_leaves_of_an_evaluation(policy, experiment, expected):
    sent = withheld_scores.allowed_message(
        manifest_of(RESULT), Policy(protection="none", **policy), experiment, is_training=False
    )
    text = sent.model_dump_json(exclude_defaults=True)
    assert {name for name in WATCHED if f'"{name}":' in text} == set(expected.split())


@pytest.mark.parametrize("policy", RESTRICTIVE)
def test_a_new_field_stays_at_the_site_also_a_nested_one(policy):
    result = with_new_field(ClientResult)(
        client="north", secret=1, metrics={"accuracy": 0.5, "new_score": 0.5, "loss": 0.5},
        predictions=with_new_field(Predictions)(cells=((0, 0, 20),), secret=1),
        comparisons={"own_images": with_new_field(Paired)(**PAIR, secret=1)},
    )  # fmt: skip
    result.comparisons["new_question"] = Paired(**PAIR)
    sent = allowed_part(result, Policy(protection="none", **policy))
    assert "secret=1" not in repr(sent) and list(sent.comparisons) == ["own_images"]
    assert sent.metrics.keys() - {"per_class_withheld"} == {"accuracy"}


def test_a_field_without_a_default_stays_at_the_site_too():
    result = create_model("ClientResult", __base__=ClientResult, secret=(int, ...))(client="north", secret=1)
    assert "secret" not in allowed_part(result, Policy(protection="none", per_class=False)).model_dump_json()


@pytest.mark.parametrize(
    ("method", "protection", "expected"),
    [
        ("mine:Method", {}, "private_lost loss validation queries steps_taken"),
        ("fedavg", {}, "private_lost loss validation queries"),
        ("quorate.learning.methods.fedavg:FedAvg", {}, "private_lost loss validation queries"),
        ("mine:Method", {"secure_aggregation": True}, "private_lost"),
        ("mine:Method", {"privacy": {"unit": "client"}}, "private_lost"),
        ("mine:Method", {"privacy": {"unit": "image"}}, "private_lost"),
    ],
)
def test_only_a_method_from_outside_names_its_own_metrics(method, protection, expected):
    of_method = ["loss", "validation", "queries", "steps_taken"]
    metrics = dict.fromkeys([*of_method, "private_lost", "smallest_class", "tail_examples"], 1.0)
    trained, experiment = manifest_of(ClientResult(client="north", metrics=metrics)), {"method": {"name": method}}
    sent = withheld_scores.allowed_message(
        trained, Policy(protection="none", min_count=5), experiment | protection, is_training=True, of_method=of_method
    )
    assert sent == manifest_of(ClientResult(client="north", metrics=dict.fromkeys(expected.split(), 1.0)))


@pytest.mark.parametrize(("count", "told"), [(4, 0), (5, 5)])
def test_a_description_has_no_count_below_min_count(count, told):
    def described(count):
        changes = {"new": count, "not_tested": count, "is_complete": False}
        return Description(clients={}, classes=(), fingerprint="f", skipped=count, split_changes=changes)

    sent = withheld_scores.allowed_message(
        described(count), Policy(protection="none", min_count=5), {"start_from": "a"}, is_training=False
    )
    assert sent == described(told)


def test_a_worker_sends_no_new_field_or_metric(tmp_path, monkeypatch):
    def with_secret(model):
        return lambda **fields: with_new_field(model)(**fields, secret=1)

    monkeypatch.setattr("quorate.workers.execution.description.Description", with_secret(Description))
    monkeypatch.setattr(worker, "Manifest", with_secret(Manifest))
    monkeypatch.setattr(evaluator, "finite", lambda metrics: {"accuracy": 0.5, "secret": 1.0})
    bench = Bench(tmp_path, site=site_in(tmp_path, policy={"per_class": False}))
    _, answer = bench.say(bench.office.task("describe", "d"))
    assert "secret" not in answer
    description = bench.office.blobs.get(Manifest.model_validate_json(answer).outputs["description"])
    assert json.loads(description)["secret"] == 7
    (result,) = bench.do(bench.office.task("evaluate", "e", ["north"], model=bench.model())).results
    assert result.metrics["accuracy"] == 0.5 and "secret" not in result.metrics
