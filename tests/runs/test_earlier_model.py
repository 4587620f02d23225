"""With `start_from`, the earlier model is scored as it was trained, and a run says if version 0 is another one."""

from pathlib import Path

import numpy as np
import pytest
import torch

import quorate
from quorate.learning.inference.adapter_file import of_group, serialise
from quorate.orchestrator.engine.effects.continuation import Continuation
from quorate.schemas.scores.class_changes import AS_TRAINED, EarlierFacts
from quorate.workers.scoring import earlier_model
from tests.support import embedded
from tests.support.api_experiments import TOY, asked
from tests.support.findings import FINDINGS, write_table
from tests.support.mini_clip import save_with_inner_blocks
from tests.support.product import read_adapter, run_folder
from tests.support.site_federation import Federation
from tests.support.small_runs import JOINT_ONLY
from tests.support.toys import experiment, paint

ROUNDS = {"versions": 1, "in_flight": 2, "quorum": 2, "floor": 2}
BRIEF = {"rounds": ROUNDS, "evaluate": JOINT_ONLY}
PLAIN_SPLIT = {"use_all_labels": False}
"""`scored` needs test images that no model has learned."""


@pytest.fixture(autouse=True)
def images(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    paint(Path("images"), domains=("flat", "noisy"))


@pytest.fixture
def scored(monkeypatch):
    """For each owner its test images, and the logits that the comparison has got from the earlier model."""
    found, tested = [], earlier_model.EarlierScorer.tested

    def noting(self, owner, examples):
        result = tested(self, owner, examples)
        found.append(([owner.images.paths[i] for i in owner.parts.test], result.logits))
        return result

    monkeypatch.setattr(earlier_model.EarlierScorer, "tested", noting)
    return found


def assert_as_predicted(scored, result):
    """Probabilities have a temperature, so compare the centred logits up to a factor."""
    assert scored
    for paths, logits in scored:
        predicted = np.log(result.predict_proba(paths), dtype=np.float64)
        kept = (predicted > -80).all(axis=1)
        both = [x[kept] - x[kept].mean(dim=1, keepdim=True) for x in (torch.tensor(predicted), logits.double())]
        assert kept.any()
        torch.testing.assert_close(*(x / x.norm() for x in both), atol=1e-3, rtol=0)


def method(name, **params):
    return {"method": {"name": name, "params": params}}


def adapter(name, **params):
    return method("fedavg", adapter={"name": name, "params": params}, lr=0.01, epochs=2)


def run(name, changes, **more):
    return quorate.run(asked(**BRIEF | changes | more), name=name, verbose=False)


def on_version_0(warnings):
    return [text for text in warnings if "version 0" in text]


def test_an_earlier_lora_model_keeps_its_alpha():
    data = {"name": "shapes", "params": {"per_class": 4}, "partition": {"name": "iid", "params": {"clients": 2}}}
    first = run("first", adapter("lora", alpha=8, blocks=1), data=data, model="tiny")
    second = run("second", adapter("lora", alpha=64), data=data, model="tiny", start_from="first")
    assert second.details.change.mean.before == pytest.approx(first.accuracy)
    assert second.history[0]["accuracy"] < first.accuracy - 0.1
    assert "alpha was 8, and is now 64" in on_version_0(second.details.warnings)[0]


CHANGES = [
    (adapter("residual"), adapter("residual", ratio=1), "ratio was 0.2, and is now 1"),
    (method("fedins", chosen=1), method("fedins", chosen=20), "chosen was 1, and is now 20"),
    (method("tripleplay", rare=0), method("tripleplay", rare=0, alpha=900), "alpha was 16, and is now 900"),
    (method("gda"), method("fedavg"), "trained for method gda, and now serve adapter linear"),
    ({}, {"model": {"backbone": TOY, "prompts": ["a green {}"]}}, "had other prompts"),
    (method("fedavg"), method("perada", distilled=0), ""),
    (method("fedlalr", adapter="linear"), method("fedlalr", adapter="linear", shared="nothing"), ""),
    (method("fedavg"), method("logistic") | PLAIN_SPLIT, ""),
    (adapter("gate"), method("fedclip", preset="paper") | {"seed": 1}, ""),
    (adapter("residual", ratio=0.9), method("fedprox"), ""),
]


@pytest.mark.parametrize(("before", "after", "reason"), CHANGES)
def test_the_comparison_has_the_answers_of_predict_and_version_0_has_them_or_a_warning(scored, before, after, reason):
    first, second = run("first", before), run("second", after, start_from="first")
    assert_as_predicted(scored, first)
    assert second.details.change.mean.before == pytest.approx(first.accuracy)
    said = on_version_0(second.details.warnings)
    assert said == on_version_0(quorate.check(asked(**BRIEF | after, start_from="first")).warnings)
    if reason:
        assert reason in said[0]
    else:
        assert not said and second.history[0]["accuracy"] == pytest.approx(first.accuracy)


def vit(inner_blocks=True, **changes):
    params = {"weights": "vit", "precision": "fp32", "reduced_decoding": False} | changes
    return {"backbone": {"name": "open_clip", "params": params}, "inner_blocks": inner_blocks}


def test_the_earlier_model_keeps_its_inner_blocks(scored):
    save_with_inner_blocks(Path("vit"))
    first = run("first", method("logistic") | PLAIN_SPLIT, model=vit(), rounds=ROUNDS | {"versions": 3})
    run("second", method("fedavg"), model=vit(), start_from="first")
    assert_as_predicted(scored, first)


@pytest.mark.parametrize(
    ("name", "params", "reason"),
    [
        ("linear", {"reduced_decoding": True}, "reduced_decoding was false, and is now true"),
        ("linear", {"precision": "int8"}, "precision was fp32, and is now int8"),
        ("lora", {"precision": "int8"}, ""),
    ],
)
def test_the_earlier_model_is_not_scored_on_other_features(scored, name, params, reason):
    save_with_inner_blocks(Path("vit"))
    inner_blocks = name == "linear"
    first = run("first", adapter(name), model=vit(inner_blocks))
    second = run("second", adapter(name), model=vit(inner_blocks, **params), start_from="first").details
    if reason:
        assert not scored and second.change.mean is None and reason in second.change.not_asked
        assert reason in on_version_0(second.warnings)[0]
    else:
        assert_as_predicted(scored, first)
        assert not on_version_0(second.warnings)


def test_variants_on_other_backbones_keep_their_settings_and_their_classes():
    def variants(ratio):
        other = {"backbone": {"name": TOY, "params": {"seed": 1}}, "clients": ["noisy"]}
        residual = {"adapter": {"name": "residual", "params": {"ratio": ratio}}}
        return method("feddf", distilled=0, adapters={"a": {}, "b": other | residual})

    first, wider = run("first", variants(0.1)), {"backbone": TOY, "classes": ["red", "amber", "blue", "green"]}
    second = run("second", variants(1), start_from="first", model=wider)
    assert second.details.change.mean.before == pytest.approx(first.accuracy) != second.history[0]["accuracy"]


@pytest.mark.parametrize(("name", "count"), [("fedclip", 1), ("fedavg", 0)])
def test_a_renamed_class_is_warned_of_if_the_model_reads_its_name(name, count):
    first = run("first", method(name))
    for folder in Path("images").glob("*/blue"):
        folder.rename(folder.with_name("navy"))
    second = run("second", method(name), start_from="first")
    assert second.details.change.mean.before == pytest.approx(first.accuracy)
    for warnings in (second.details.warnings, quorate.check(asked(**BRIEF, method=name, start_from="first")).warnings):
        assert ["navy" in text for text in on_version_0(warnings)] == [True] * count


def test_a_new_label_does_not_count_against_the_earlier_model():
    def recording(labels):
        params = {"file": "data/{owner}/labels.csv", "label_columns": list(labels)}
        return method("logistic") | {"objective": "multi_label", "data": {"name": "csv", "params": params}}

    for seed, owner in enumerate(["north", "south"]):
        write_table(f"data/{owner}", FINDINGS, seed=seed)
    first = run("first", recording(FINDINGS[:2]))
    second = run("second", recording(FINDINGS), start_from="first")
    assert second.details.change.mean.before == pytest.approx(first.accuracy)


def test_check_says_beforehand_that_personal_models_are_not_compared():
    run("first", method("perada", distilled=0))
    (said,) = on_version_0(quorate.check(asked(**BRIEF, method="fedavg", start_from="first")).warnings)
    assert "will not be compared" in said and "personal models" in said


def test_a_model_for_visitors_keeps_its_share_of_zero_shot(scored):
    first = run("first", method("logistic") | PLAIN_SPLIT, model={"backbone": TOY, "zero_shot_for_visitors": 0.5})
    mixed = of_group(read_adapter(first.adapter_file), "visitors")
    Path("mixed.safetensors").write_bytes(serialise(mixed.facts, mixed.tensors))
    second = run("second", method("logistic") | PLAIN_SPLIT, start_from="mixed.safetensors")
    assert_as_predicted(scored, quorate.load("first", group="visitors", plugins=[TOY]))
    assert "mixed with zero-shot" in on_version_0(second.details.warnings)[0]


def at_sites(root, after, **keys_of_north):
    """The accuracy of a run on sites, and the comparison of the next one with it."""
    before = adapter("residual")
    outcome = Federation(root / "before").run("first", **before)
    folder = run_folder.save(outcome, experiment(sites=("north", "south"), **before))
    report = Federation(root / "after", **keys_of_north).run("second", **after, start_from=str(folder)).report
    assert report.status == "finished"
    return outcome.report.accuracy.final, report.change


def test_sites_score_the_earlier_model_if_their_policy_allows_its_method(tmp_path):
    after = method("fedprox", adapter={"name": "residual", "params": {"ratio": 1}})
    accuracies, change = at_sites(tmp_path, after, policy={"methods": ["fedprox"]})
    assert list(change.owners) == ["south"] and change.mean.before == pytest.approx(accuracies["south"])


@pytest.mark.parametrize("named", [method("unlisted:Method"), method("zoopfl", black_box="unlisted:box")])
def test_a_site_loads_no_code_that_only_the_earlier_model_names(tmp_path, monkeypatch, named):
    Path("unlisted.py").write_text("open('imported', 'w').close()")
    monkeypatch.syspath_prepend(tmp_path)
    facts, metadata = EarlierFacts(**named, prompts=("{}",), seed=0, group="all"), Continuation._metadata
    monkeypatch.setattr(
        Continuation, "_metadata", lambda *args: metadata(*args) | {AS_TRAINED: facts.model_dump_json()}
    )
    _, change = at_sites(tmp_path, adapter("residual", ratio=1))
    assert change.mean is None and not Path("imported").exists()


@pytest.mark.parametrize("ratio", [0.2, 1])
def test_a_run_that_release_0_24_began_compares_only_if_the_settings_are_the_same(tmp_path, monkeypatch, ratio):
    first = run("first", adapter("residual"))
    changes = adapter("residual", ratio=ratio) | {"start_from": str(first.adapter_file.absolute())}
    planned = experiment(paint(tmp_path / "more"), rounds=ROUNDS | {"versions": 2}, **changes)
    with monkeypatch.context() as released:
        released.setattr(Continuation, "put_earlier_models", lambda _: {})
        embedded.stopped(planned, tmp_path, 1)
    assert (embedded.run(planned, tmp_path).report.change.mean is None) == (ratio == 1)
