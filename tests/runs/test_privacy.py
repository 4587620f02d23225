"""Whole runs with differential privacy and secure aggregation."""

import contextlib
import shutil
from collections import Counter

import numpy as np
import pytest
import torch
from scipy import stats

from quorate import AggregationError, ConfigError
from quorate.compute.tensors import norm
from quorate.learning.pipeline import read_label
from quorate.learning.privacy import noise
from quorate.orchestrator.audit.event_rules import History
from quorate.orchestrator.engine.core.facts import UpdateRejected
from quorate.orchestrator.engine.loop import Loop
from quorate.orchestrator.run import execute
from quorate.orchestrator.storage.keys import sum_members
from quorate.orchestrator.storage.lease import Lease
from quorate.protection.budget import epsilon
from quorate.protection.steps.masked_sum import MASKED, SEALED, unmasked_sum
from quorate.schemas.privacy import Terms
from tests.support.crashes import assert_survives_crashes, counted_run, places
from tests.support.embedded import Fuse, Killed, run, runtime, stopped
from tests.support.product import ClientResult, KeyHolder, OpenTask, canonical, plan, read_experiment, unpack
from tests.support.small_runs import SLOW, SYNC, events, small
from tests.support.toys import paint

TWO_OF_FOUR = {"versions": 6, "in_flight": 4, "quorum": 2, "floor": 2, "grace_s": 0, "deadline_s": 4, "retries": 30}
TWO_OF_FOUR |= {"min_updates": 0, "keep_latest": False}  # so that rounds close without slow owners
FLAKY = {**SLOW, "dropout": 0.2}
MODES = {
    "synchronous": {"rounds": SYNC},
    "k of n": {"rounds": {**TWO_OF_FOUR, "max_staleness": 2}, "simulate": FLAKY},
    "buffered": {"rounds": {**TWO_OF_FOUR, "refill": "at_arrival", "max_staleness": 5}, "simulate": FLAKY},
}
TWICE = {"epsilon": 4, "unit": "client", "participations": 2}


@pytest.fixture(scope="module")
def images(tmp_path_factory):
    return paint(tmp_path_factory.mktemp("images"))


def counted(outcome):
    return [[client for client, _ in e.facts["updates"]] for e in events(outcome.events, "closed")]


def spent(outcome, number="epsilon"):
    return [e.facts["privacy"][number] for e in events(outcome.events, "closed")]


def test_masks_change_the_model_only_by_rounding(images, tmp_path):
    method = {"name": "fedavg", "params": {"weight": "uniform", "optimiser": "sgd", "lr": 0.5}}
    plain, masked, start = (
        run(small(images, method=method, **keys), tmp_path, name=f"r{i}").tensors["all"]
        for i, keys in enumerate(({}, {"secure_aggregation": True}, {"rounds": {**SYNC, "versions": 0}}))
    )
    torch.testing.assert_close(masked, plain, rtol=0, atol=2e-5)
    assert (masked["weight"] - start["weight"]).abs().max() > 1e-3


@pytest.mark.parametrize("mode", ["k of n", "buffered"])
def test_clients_that_vanish_or_are_late_spoil_no_sum(images, tmp_path, mode):
    outcome = run(small(images, secure_aggregation=True, **MODES[mode]), tmp_path)
    assert (outcome.report.status, outcome.report.version) == ("finished", 6)
    assert events(outcome.events, "lost") and events(outcome.events, "late")
    assert not events(outcome.events, "warned")
    assert all(len(set(clients)) == len(clients) >= 2 for clients in counted(outcome))


def test_a_stored_update_is_uniform_noise_without_loss_or_weight(images, tmp_path):
    method = {"name": "fedins", "params": {"slots": 500}}  # many numbers, and most of them 0

    def stored(name, **keys):
        commits, last = stopped(small(images, method=method, **keys), tmp_path / name, 1)
        return commits.blobs.get(last.counted[0].update)

    def uniformity(tensors):
        words = np.concatenate([t.numpy().ravel() for t in tensors]).view(np.uint8).reshape(-1, 4)
        assert len(words) > 5000
        return min(stats.chisquare(np.bincount(byte, minlength=256)).pvalue for byte in words.T)

    blob = stored("masked", secure_aggregation=True)
    assert set(unpack(blob)) == {MASKED, SEALED}
    assert (read_label(blob).weight, read_label(blob).metrics) == (1, {})
    assert uniformity(unpack(stored("plain")).values()) < 1e-9 < uniformity([unpack(blob)[MASKED]])


def test_a_client_clips_before_it_uploads(images, tmp_path, monkeypatch):
    monkeypatch.setattr(noise, "gaussian", lambda length, _: torch.zeros(length))
    commits, last = stopped(small(images, privacy={"epsilon": 8, "unit": "client", "clip": 1e-4}), tmp_path, 1)
    assert [norm(unpack(commits.blobs.get(a.update))) for a in last.counted] == pytest.approx([1] * 4)


@pytest.mark.parametrize("mode", ["synchronous", "buffered"])
def test_killed_anywhere_a_masked_run_ends_in_the_same_bytes(images, tmp_path, mode, sweep):
    made = small(images, secure_aggregation=True, **MODES[mode])
    assert_survives_crashes(made, tmp_path, sweep, 10)


def test_a_sum_that_the_key_holder_refuses_costs_one_version_and_is_reported(images, tmp_path):
    stores, accepted = runtime(tmp_path), []

    def use_the_seeds(event):
        accepted.extend([event] if event.event == "accepted" else [])
        if event.event == "accepted" and len(accepted) == 2:
            keys = [next(k for k in stores.blobs.keys("runs/r/updates/") if e.facts["task"] in k) for e in accepted]
            blobs = [unpack(stores.blobs.read(key, limit=10**6)) for key in keys]
            sent = [(e.client, e.facts["task"], blob) for e, blob in zip(accepted, blobs, strict=True)]
            terms = Terms(run="r", length=len(blobs[0][MASKED]), threshold=2)
            unmasked_sum(sent, terms, KeyHolder(tmp_path / "key-holder"))

    made = small(images, secure_aggregation=True, rounds={**SYNC, "floor": 2})
    outcome = execute(plan(made), stores, "r", use_the_seeds)
    assert (outcome.report.status, outcome.report.version) == ("finished", 3)
    assert [e.facts["reason"] for e in events(outcome.events, "warned")] == [
        "version 1 keeps the previous model: one of the updates was already part of another sum"
    ]


def test_a_run_goes_on_with_a_key_holder_that_has_lost_its_key(images, tmp_path):
    made = small(images, secure_aggregation=True, **MODES["buffered"])
    assert stopped(made, tmp_path, 2)[1].held  # updates for the old key are on their way
    shutil.rmtree(tmp_path / "key-holder")
    outcome = run(made, tmp_path)
    assert (outcome.report.status, outcome.report.version) == ("finished", 6)
    assert "key holder" in {e.facts["reason"] for e in events(outcome.events, "rejected")}


@pytest.mark.parametrize("masked", [False, True])
@pytest.mark.parametrize("mode", MODES)
def test_a_run_stops_before_it_exceeds_its_budget(images, tmp_path, mode, masked):
    privacy = {"epsilon": 3.5, "unit": "client", "noise_multiplier": 2}  # two updates cost 2.94, three cost 3.71
    outcome = run(small(images, privacy=privacy, secure_aggregation=masked, **MODES[mode]), tmp_path)
    report, taken_part = outcome.report, Counter()
    assert report.status == "finished" and "privacy budget" in report.reason
    assert report.accuracy.mean is not None
    for clients, recorded in zip(counted(outcome), spent(outcome), strict=True):
        taken_part.update(clients)
        assert recorded == epsilon(2, max(taken_part.values()), 1e-5) < 3.5
    assert max(taken_part.values()) == 2


def test_the_budget_survives_crashes(images, tmp_path, sweep):
    made = small(images, privacy=TWICE, **MODES["k of n"])
    undisturbed, count = counted_run(made, tmp_path / "undisturbed")
    for place, after in sweep(places(count, 12)):
        with contextlib.suppress(Killed):
            run(made, tmp_path / str(place), fuse=Fuse(place, after))
        resumed = run(made, tmp_path / str(place))
        assert (counted(resumed), spent(resumed)) == (counted(undisturbed), spent(undisturbed)), place
        assert resumed.report.reason == undisturbed.report.reason
        assert resumed.report.adapter_sha256 != undisturbed.report.adapter_sha256  # the seed does not tell the noise


def test_a_sum_that_was_unmasked_before_the_stream_was_lost_is_paid_for(images, tmp_path):
    made = small(images, secure_aggregation=True, privacy=TWICE, **MODES["k of n"])
    first = counted(run(made, tmp_path / "undisturbed"))[0]
    other = next(client for client in ("flat-0", "flat-1", "noisy-0", "noisy-1") if client not in first)
    runtime(tmp_path).blobs.put(sum_members("r", 1), canonical({other: "0" * 64, first[0]: "0" * 64}))
    stopped(made, tmp_path, 1)
    outcome = run(made, tmp_path)
    assert "version 1 keeps the previous model: another sum was unmasked" in outcome.report.warnings[-1]
    assert outcome.commit.revealed == {other: 1}
    assert sum(other in clients for clients in counted(outcome)) <= 1


def test_a_run_finishes_if_only_silent_clients_have_budget_left(images, tmp_path):
    method = {"name": "tests.support.plugins:Poisoned", "params": {"client": "flat-1"}}
    made = small(images, method=method, privacy=TWICE, rounds={**SYNC, "floor": 1})
    report = run(made, tmp_path).report
    assert (report.status, report.version) == ("finished", 2) and "too few of the others answer" in report.reason


def loaded(made, root):
    """A loop at version 1, and the updates that this version has counted."""
    commits, last = stopped(made, root, 1)
    stores = runtime(root)
    loop = Loop(plan(made), stores, commits, Lease("r", "test", stores.state), lambda _: None)
    loop.load(last)
    return loop, list(last.counted)


@pytest.mark.parametrize(
    ("participations", "waiting", "weight", "reason"),
    [(2, False, 1, None), (1, False, 1, "privacy budget"), (2, True, 1, "counted"), (2, False, 9, "weight")],
)
def test_admission_keeps_the_limits_whoever_was_asked(images, tmp_path, *, participations, waiting, weight, reason):
    loop, (a, *_) = loaded(small(images, privacy=TWICE | {"participations": participations}), tmp_path)
    loop.state.accepted = {("other", a.client): a} if waiting else {}
    task = OpenTask(task_id=a.task_id, kind="train", base=1, clients=[a.client], asked_at=0)
    result = ClientResult(client=a.client, update=a.update, weight=weight)
    checked = loop.rounds.admission._check_update(task, result, 0.0)
    assert (checked.rejection.reason if isinstance(checked, UpdateRejected) else None) == reason


def test_a_step_gets_the_mean_discount_and_spoilt_sums_end_the_run(images, tmp_path):
    masks = {"running_sum": False}  # a running sum has no discount
    loop, late = loaded(small(images, secure_aggregation=masks, rounds={**SYNC, "max_staleness": 1}), tmp_path)
    fresh = [a.model_copy(update={"base": 1}) for a in late]

    def step(updates):
        loop.context.lease.acquire()
        try:
            after = loop.rounds.protected.merge(updates, loop.rounds.admission.tensors).tensors["all"]
        finally:
            loop.context.lease.release()
        return norm({name: t - loop.context.model.tensors["all"][name] for name, t in after.items()})

    assert step(late[:1] + fresh[1:]) / step(fresh) == pytest.approx((0.5**0.5 + 3) / 4, rel=1e-3)
    assert [step(fresh[1:]) for _ in range(4)] == [0] * 4
    with pytest.raises(AggregationError, match="5 sums in a row"):
        step(fresh[1:])


def test_the_audit_finds_an_understated_budget_and_the_run_warns_of_few_clients(images, tmp_path):
    outcome, history = run(small(images, privacy=TWICE), tmp_path), History()
    assert "needs about 31 owners per version" in outcome.report.warnings[0]  # 1.081 * sqrt(2) / 0.05
    events(outcome.events, "closed")[1].facts["privacy"]["participations"] = 1
    for event in outcome.events:
        history.add(event)
    assert [v for v in history.violations if "has counted 2 times" in v]


@pytest.mark.parametrize("key", ["privacy", "secure_aggregation"])
def test_a_key_without_a_value_does_not_turn_the_protection_off(tmp_path, key):
    (tmp_path / "e.yaml").write_text(f"name: e\nsites: [a]\nmethod: fedavg\n{key}:\n")
    with pytest.raises(ConfigError, match=f"{key} has no value"):
        read_experiment(tmp_path / "e.yaml")


def test_more_versions_get_no_more_budget(images, tmp_path):
    for versions, reached in ((1, 1), (5, 2), (9, 2)):
        outcome = run(small(images, privacy=TWICE, rounds={**SYNC, "versions": versions}), tmp_path)
        assert (outcome.report.status, outcome.report.version) == ("finished", reached)


def test_the_adaptive_norm_reaches_the_clients_and_survives_a_crash(images, tmp_path):
    adaptive = {"lr": 1, "budget_share": 0.5}
    made = small(
        images,
        privacy={"epsilon": 10_000, "unit": "client", "participations": 3, "clip": 1e-5, "adaptive_clip": adaptive},
    )
    stopped(made, tmp_path, 1)
    stores, told = runtime(tmp_path), set()
    send = stores.bus.send
    stores.bus.send = lambda task, site: (task.protection and told.add(task.protection.clip), send(task, site))
    clips = spent(execute(plan(made), stores, "r", lambda _: None), "clip")
    assert clips == pytest.approx(1e-5 * np.exp([0.5, 1, 1.5]), rel=0.06)  # every update is clipped
    assert sorted(told) == clips[:2]


ROBUST = ("median", "trimmed_mean", "krum", "geometric_median", "centered_clipping", "norm_bound", "ca2fl")
NOT_A_SUM = ("ridge", "gda", "fedlalr", "fedmd", "feddf", "licfl", "perada", "user_centric", "centralised")


@pytest.mark.parametrize("protection", [{"privacy": TWICE}, {"secure_aggregation": True}], ids=["privacy", "masks"])
@pytest.mark.parametrize(
    ("keys", "named"),
    [
        *(({"aggregator": {"name": name}}, f"aggregator {name}") for name in ROBUST),
        *(({"method": {"name": name}}, f"method {name}") for name in NOT_A_SUM),
        *(({"selector": {"name": name}}, f"selector {name}") for name in ("adafl", "oort")),
        ({"rounds": {"apply": "mix"}}, "rounds.apply"),
        ({"rounds": {"max_norm": 1}}, "rounds.max_norm"),
    ],
)
def test_what_needs_more_than_the_sum_is_refused(images, protection, keys, named):
    with pytest.raises(ConfigError, match=f"(?m)^{next(iter(protection))} .*, but {named}"):
        plan(small(images, **protection, **keys))


@pytest.mark.parametrize(
    ("keys", "cure"),
    [
        ({"secure_aggregation": True, "codec": {"name": "cvlc"}}, "use codec: raw"),
        ({"secure_aggregation": True, "rounds": {"quorum": 1, "floor": 1}}, "use rounds.floor: 3"),
        ({"secure_aggregation": True, "rounds": {"in_flight": 1001}}, "lower rounds.in_flight"),
        ({"privacy": TWICE, "method": {"name": "pfedmac"}, "rounds": {"clients_per_task": 2}}, "clients_per_task: 1"),
    ],
)
def test_settings_that_would_not_protect_are_refused(images, keys, cure):
    with pytest.raises(ConfigError, match=cure):
        plan(small(images, **keys))


@pytest.mark.parametrize(
    "keys",
    [
        *({"method": {"name": m}, "secure_aggregation": True} for m in ("fedprox", "fedins", "local_only")),
        {"method": {"name": "pfedmac", "params": {"penalty_unit": "weights"}}, "secure_aggregation": True},
        {"method": {"name": "tripleplay", "params": {"generator_steps": 2}}, "secure_aggregation": True},
        *({"codec": {"name": codec}} for codec in ("fp16", "int8", "cvlc", "sparse")),
        {"transforms": [{"name": "momentum"}]},
    ],
    ids=str,
)
def test_other_methods_and_codecs_run(images, tmp_path, keys):
    privacy = {"epsilon": 1000, "unit": "client", "clip": 0.01, "adaptive_clip": {}}
    outcome = run(small(images, privacy=privacy, rounds={**SYNC, "versions": 2}, **keys), tmp_path)
    assert [len(clients) for clients in counted(outcome)] == [4, 4]
    assert not events(outcome.events, "warned")
