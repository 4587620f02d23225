"""The method `lora`: its probe, its schedule, its split, its settings, and what it tells the user."""

import re
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import numpy as np
import pytest
import torch
from torch.nn import functional

from quorate import ConfigError
from quorate.api import training_time
from quorate.data.encoding import tensor_cache
from quorate.data.splitting.owners import owners_of
from quorate.discovery.show.new_experiment import common_texts
from quorate.learning.linear.frozen_probe import PENALTY, Probe
from quorate.learning.methods.lora import WEIGHT, FederatedLora, lr_factor
from quorate.orchestrator.engine.core.decide import attendance
from quorate.orchestrator.engine.core.facts import Listened
from quorate.orchestrator.monitoring.time_left import TimeLeft, time_left_of
from quorate.orchestrator.outcome import tuning
from quorate.plugin import Examples
from quorate.schemas.decisions import Expired, Resent, Started
from quorate.schemas.from_events.timeline import RunTimeline, TimelineRound
from quorate.schemas.scores._paired import Difference
from quorate.schemas.scores.benefit import Question
from tests.support import toys
from tests.support.product import ALL, Cause, Data, OpenTask, plan, read, read_images
from tests.support.states import (
    applied,
    state_of,
)

SETTING = toys.setting(toys.experiment(method={"name": "lora"}, rounds={"in_flight": 2, "quorum": 2, "floor": 2}))
OWNERS = [toys.examples(SETTING, 30, 1), toys.examples(SETTING, 10, 2)]


def update_of(examples, model, base, **params):
    client = toys.client(SETTING, "a", model, base=base, train=toys.pictured(examples), frozen=examples)
    return FederatedLora(FederatedLora.Params(**params)).train(client).tensors


def version_1(owners, **params):
    method, images = FederatedLora(FederatedLora.Params(**params)), sum(map(len, owners))
    state = method.init(SETTING)
    updates = [(len(own) / images, update_of(own, state.tensors[ALL], 0, **params)) for own in owners]
    mean = {name: sum(share * update[name] for share, update in updates) for name in state.tensors[ALL]}
    return method.merge(state, {ALL: mean}, 1.0).tensors[ALL]


def test_the_probe_is_the_ridge_regression_of_the_pooled_images():
    x, y = torch.cat([own.x for own in OWNERS]), functional.one_hot(torch.cat([own.y for own in OWNERS])).float()
    unit = functional.normalize(x, dim=1)
    z = (unit - unit.mean(dim=0)) / unit.std(dim=0, correction=0) / SETTING.dim**0.5
    expected = z @ z.T @ torch.linalg.solve(z @ z.T + PENALTY * torch.eye(40), y - y.mean(dim=0)) + y.mean(dim=0)
    torch.testing.assert_close(Probe(version_1(OWNERS), SETTING.dim)(x), expected, atol=1e-4, rtol=0)


def test_the_head_follows_the_labels_and_not_the_class_names():
    shifted, method = [Examples(own.x, (own.y + 1) % 3) for own in OWNERS], FederatedLora(FederatedLora.Params())
    new = toys.pictured(toys.examples(SETTING, 100, 3))
    answers = method.restore(SETTING, ALL, version_1(shifted))(new.x).argmax(dim=1)
    assert (answers == (new.y + 1) % 3).sum() > 90


def test_a_class_that_missed_round_1_can_still_be_learned():
    model = version_1([Examples(own.x[own.y < 2], own.y[own.y < 2]) for own in OWNERS])
    step = update_of(OWNERS[0], model, 3, lr=0.05, epochs=20)
    trained = FederatedLora(FederatedLora.Params()).restore(SETTING, ALL, {k: t + step[k] for k, t in model.items()})
    assert not step[WEIGHT].any() and trained(toys.pictured(OWNERS[0]).x).argmax(dim=1).equal(OWNERS[0].y)


@pytest.mark.parametrize("change", [{"lr": 0.01}, {"epochs": 2}, {"batch": 2}, {"class_weight": "balanced"}], ids=str)
def test_each_parameter_of_the_training_changes_the_update(change):
    model = version_1(OWNERS)
    usual, changed = (update_of(OWNERS[0], model, 3, **params)["1-weight-up"] for params in ({}, change))
    assert (changed - usual).norm() > 0.1 * usual.norm()


@pytest.mark.parametrize("variant", ["bf16", "int8"])
def test_it_trains_in_bf16_where_the_backbone_does_and_sends_float32(monkeypatch, variant):
    model = version_1(OWNERS)
    exact = update_of(OWNERS[0], model, 3)["1-weight-up"]
    monkeypatch.setattr(type(toys.TOY), "image_variant", variant, raising=False)
    monkeypatch.setattr("quorate.learning.adapters._image_tower.has_fast_bf16", lambda _: True)
    rounded = update_of(OWNERS[0], model, 3)["1-weight-up"]
    assert rounded.dtype == torch.float32 and 0 < (rounded - exact).norm() < 0.3 * exact.norm()
    assert update_of(OWNERS[0], model, 3, precision="fp32")["1-weight-up"].equal(exact)


def test_the_learning_rate_rises_and_then_falls_towards_zero():
    factors = [lr_factor(base, 11) for base in range(1, 11)]
    assert factors == pytest.approx([1 / 3, 0.6, 0.8, 0.7, 0.6, 0.5, 0.4, 0.3, 0.2, 0.1])
    early, late = (update_of(OWNERS[0], version_1(OWNERS), base)["1-weight-up"].norm() for base in (3, 19))
    assert early > 10 * late


def test_the_test_share_keeps_patients_whole_and_a_given_test_split(tmp_path):
    data = Data(params={"root": str(toys.paint(tmp_path, domains=["a"], per_class=16))})
    images = read_images(data, tmp_path)

    def parts_of(**changes):
        return owners_of(replace(images, **changes), data, seed=0, test_share=0.125).clients["client-0"].parts

    plain, grouped = parts_of(), parts_of(groups=tuple(str(i // 2) for i in range(48)))
    assert (len(plain.train), len(plain.val), np.bincount(images.labels[plain.test]).tolist()) == (42, 0, [2, 2, 2])
    assert len(grouped.test) == 6 and set(grouped.test // 2).isdisjoint(grouped.train // 2)
    given = parts_of(parts=("train", "val", "test") * 16)
    assert (len(given.train), given.test.tolist()) == (32, list(range(2, 48, 3)))


def resolved(**changes):
    return plan(read({"sites": ["a", "b", "c"], "method": "lora"} | changes, "r", {})).experiment


def test_the_defaults_neither_flip_nor_turn_and_give_way_to_written_keys():
    assert resolved().augment == ("crop",) and resolved().evaluate.test_share
    assert common_texts("lora", "small", "single_label")["options"].startswith("# augment: [crop, flip, turn]  # if")
    plain = resolved(augment=[], evaluate={"patience": 2}, rounds={"task_s": None})
    assert (plain.augment, plain.evaluate.test_share, plain.rounds.task_s) == ((), None, None)
    assert read(plain.model_dump(mode="json"), "r", {}).model_dump() == plain.model_dump()


@pytest.mark.parametrize(
    ("changes", "said"),
    [
        ({"method": "logistic", "augment": ["flip"]}, "encoded only once"),
        ({"evaluate": {"test_share": 0.2, "error_rate": 0.1}}, "error_rate needs validation images"),
        ({"aggregator": "median"}, "leave out aggregator"),
        ({"codec": "fp16"}, "exact numbers"),
        ({"privacy": {"epsilon": 3, "unit": "image"}}, "use logistic"),
        ({"privacy": {"epsilon": 3, "unit": "client"}}, "use another method"),
    ],
)
def test_what_would_spoil_the_run_is_refused(changes, said):
    with pytest.raises(ConfigError, match=said):
        resolved(**changes)


@pytest.mark.parametrize(
    ("gain", "start", "end"),
    [
        (0.05, "tuning paid: 85.0 % against 80.0 % for a frozen probe (+5.0 ± 3.0)", "a few points too"),
        (0.01, "tuning may have paid", "on more images"),
        (0.0, "no sign that tuning paid", "logistic costs far less"),
        (-0.05, "tuning did not pay", "use method logistic instead"),
    ],
)
def test_the_verdict_follows_the_interval(gain, start, end):
    mean = Difference(before=0.8, after=0.8 + gain, gain=gain, margin=0.03)
    (said,) = tuning.sentences(SimpleNamespace(tuning=Question(mean=mean), accuracy=SimpleNamespace(final={})))
    assert said.startswith(start) and said.endswith(end)


@pytest.mark.parametrize(("now", "started_at", "gives_up"), [(600, None, False), (1300, None, True), (1300, 1, False)])
def test_the_last_scores_do_not_wait_for_hours_if_the_pool_is_dead(now, started_at, gives_up):
    state = state_of(plan(resolved()).experiment.model_copy(update={"sites": None}), version=15)
    state.open["t"] = OpenTask(task_id="t", kind="evaluate", base=15, clients=(), asked_at=0, started_at=started_at)
    applied(state, Listened(0))
    assert any(isinstance(action, Expired) for action in attendance.check(state, now)) == gives_up
    applied(state, Started(version=15, task_ids=("t",)), at=now)
    applied(state, Listened(now))
    applied(state, Resent(version=15, task_id="t", attempt=2, reason=Cause.WORKER_GONE.reason()), at=now)
    applied(state, Listened(now))
    assert not attendance.check(state, now + 100), "a worker that has just died gets time to return"


def test_the_time_left_follows_the_last_rounds_and_counts_down():
    left = TimeLeft()
    left.note_version(5000)
    assert left.text(10, 5000) == ""
    left.note_version(5120)
    assert [left.text(10, now) for now in (5120, 5180, 9999)] == [f"about {n} min left" for n in (20, 19, 18)]


def test_fast_attention_is_on_unless_the_file_turns_it_off():
    assert resolved().method.params == {"fast_attention": True}
    assert not plan(resolved(method={"name": "lora", "params": {"fast_attention": False}})).method.params.fast_attention


def test_the_live_page_shows_the_time_left():
    rounds = tuple(TimelineRound(version=version, wall=120.0 * version) for version in (1, 2, 3))
    run = RunTimeline(run="r", status="running", version=3, versions=8, rounds=rounds)
    assert "10 min" in time_left_of(run, 360) and not time_left_of(run.model_copy(update={"status": "failed"}), 360)


@pytest.mark.parametrize(("cached_share", "cores"), [(2, 0), (0.5, 12), (0, 22)])
def test_a_site_learns_how_many_cores_a_card_needs_for_images_beyond_the_cache(cached_share, cores, monkeypatch):
    paths, findings = [Path(f"{number}.png") for number in range(40)], Mock()
    monkeypatch.setattr(tensor_cache, "MAX_BYTES", cached_share * len(paths) * 3 * 224**2)
    monkeypatch.setattr(training_time, "cpu_seconds", Mock(side_effect=[0.0205, 0.0009]))  # decoded, and then cached
    training_time.check_cores_of_site(paths, findings)
    facts = " ".join(call.args[0] for call in findings.add_fact.call_args_list)
    assert re.findall(r"needs (\d+) cores", facts) == ([str(cores)] if cores else [])
    assert ("smaller images" in facts) == (cores > 17)
