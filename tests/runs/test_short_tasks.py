"""A slow owner gets a portion of a task, by its measured speed."""

from collections import defaultdict
from functools import partial

import pytest
import torch
from pydantic import ValidationError

from quorate import ConfigError
from quorate.learning.local_steps import LocalSteps
from quorate.learning.training import epochs, fit
from quorate.orchestrator.engine.core import short_tasks
from quorate.orchestrator.engine.core.facts import Timed
from quorate.plugin import Examples, Recipe
from quorate.schemas.events import AcceptedEvent, of_type
from quorate.schemas.messages import SHORTEST_SHARE, Portion
from quorate.schemas.run_records import Pace
from tests.support.four_sites import FOUR, IMAGES, four, images, joint
from tests.support.hospitals import assert_sites_survive_crashes
from tests.support.product import ClientResult, OpenTask, Rounds, plan
from tests.support.states import applied, state_of

__all__ = ["images"]

SLOW = dict.fromkeys(FOUR, 1.0) | {"west": 6.0}
ROUNDS = {"versions": 4, "min_updates": 3}
ONE_IMAGE_PER_STEP = {"name": "fedavg", "params": {"batch": 1}}


def experiment(rounds=None, **changes):
    return joint(**{"method": ONE_IMAGE_PER_STEP, "rounds": ROUNDS | (rounds or {})} | changes)


def scripted(root, images, seconds=SLOW):
    return four(root, images, seconds=dict(seconds), is_scripted=True)


def updates(outcome):
    """The facts of each owner's admitted updates."""
    found = defaultdict(list)
    for event, facts in of_type(outcome.events, AcceptedEvent):
        found[event.client].append(facts)
    return found


def shares(outcome):
    return {client: [update.share for update in own] for client, own in updates(outcome).items()}


@pytest.mark.parametrize("masks", [False, True])
def test_a_slow_site_takes_a_fifth_of_the_steps_and_keeps_its_weight(images, tmp_path, masks):
    sites = four(tmp_path, images, seconds=SLOW, is_scripted=masks)
    outcome = sites.run(experiment({"versions": 14}, secure_aggregation=masks))
    found = updates(outcome)
    first, *later = found.pop("west")
    assert first.steps == IMAGES["west"]
    assert len(later) >= 3
    assert {(update.share, update.weight) for update in later} == {(SHORTEST_SHARE, IMAGES["west"])}
    assert {update.steps for update in later} <= {1, 2}
    assert not later[-1].lag
    assert {client: {u.steps for u in own} for client, own in found.items()} == {c: {IMAGES[c]} for c in found}


@pytest.mark.parametrize(
    "method",
    [
        {"name": "fedclip", "params": {"preset": "narrow"}},
        {"name": "fedclip", "params": {"epochs": 5}},
        {"name": "fedprox", "params": {"batch": 1}},
        {"name": "fedlalr", "params": {"batch": 1}},
        {"name": "fedins", "params": {"batch": 1}},
        {"name": "pfedmac"},
        {"name": "lora", "params": {"batch": 1}},
    ],
    ids=lambda method: method["name"],
)
def test_methods_that_average_models_take_the_steps_of_their_portion(images, tmp_path, method):
    model = {"model": {"backbone": "tiny"}} if method["name"] == "lora" else {}
    outcome = four(tmp_path, images, seconds=SLOW, is_scripted=not model).run(experiment(method=method, **model))
    whole, *_, short = [update.steps for update in updates(outcome)["west"] if update.steps]
    assert short == pytest.approx(SHORTEST_SHARE * whole, abs=1)
    assert 0 < short < whole


def test_sites_of_similar_speed_make_the_model_of_whole_tasks(images, tmp_path):
    seconds = dict.fromkeys(FOUR, 1.0) | {"west": 2.0}
    runs = [
        scripted(tmp_path / str(is_on), images, seconds).run(experiment({"short_tasks": is_on}))
        for is_on in (True, False)
    ]
    assert runs[0].report.adapter_sha256 == runs[1].report.adapter_sha256


def test_a_site_that_is_fast_again_gets_whole_tasks(images, tmp_path):
    federation = scripted(tmp_path, images)

    def recover(event):
        if event.facts.get("share", 1) < 1:
            federation.seconds["west"] = 1.0

    found = shares(federation.run(experiment({"versions": 8, "min_updates": 6}), watch=recover))["west"]
    assert found[:2] == [1, SHORTEST_SHARE]
    assert found[-1] == 1


def with_one_slow_task(images, tmp_path, seconds=6.0):
    """West's third task takes so many times as long as all others."""
    federation = scripted(tmp_path, images, dict.fromkeys(FOUR, 1.0))

    def slow_down(event):
        if event.client == "west" and event.event in ("asked", "accepted", "late"):
            federation.seconds["west"] = seconds if (event.event, event.version) == ("asked", 2) else 1.0

    return federation.run(experiment({"versions": 8}), watch=slow_down)


def test_one_slow_task_earns_no_short_one(images, tmp_path):
    west = updates(with_one_slow_task(images, tmp_path))["west"]
    assert west[2].lag and west[3].share == 1


@pytest.mark.parametrize(("seconds", "share"), [(1.9, 1), (6, SHORTEST_SHARE)])
def test_an_owner_that_is_always_slower_misses_no_later_round(images, tmp_path, seconds, share):
    federation = scripted(tmp_path, images, SLOW | {"west": seconds})
    _, *later = updates(federation.run(experiment({"versions": 8})))["west"]
    assert {update.share for update in later} == {share} and not any(update.lag for update in later[1:])


def test_a_killed_run_gives_the_same_portions(images, tmp_path, sweep):
    made = experiment({"versions": 3, "min_updates": 3})
    assert_sites_survive_crashes(lambda root: scripted(root, images), made, tmp_path, sweep)


@pytest.mark.parametrize(
    "changes",
    [
        {"rounds": {"quorum": 4}},
        {"rounds": {"keep_latest": False}},
        {"rounds": {"max_staleness": 0}},
        {"sites": FOUR[:3], "secure_aggregation": True},
        {"privacy": {"epsilon": 8, "unit": "client", "delta": 1e-5}},
        {"method": "logistic"},
    ],
    ids=str,
)
def test_synchronous_and_private_runs_keep_whole_tasks(changes):
    assert not plan(experiment(**changes)).experiment.rounds.short_tasks
    with pytest.raises(ConfigError, match=r"rounds\.short_tasks"):
        plan(experiment(**changes | {"rounds": changes.get("rounds", {}) | {"short_tasks": True}}))


def test_a_run_with_sites_has_short_tasks_by_default():
    assert plan(experiment()).experiment.rounds.short_tasks


def test_a_worker_refuses_a_smaller_portion():
    with pytest.raises(ValidationError):
        Portion(share=SHORTEST_SHARE / 2)


def state_with(**paces):
    return state_of(Rounds(short_tasks=True, grace_s=0, grace_factor=1), paces=paces)


def task_for(state, client):
    (task,) = short_tasks.with_portions(
        state, (OpenTask(task_id="t", kind="train", base=0, clients=(client,), asked_at=0),)
    )
    return task


@pytest.mark.parametrize(
    ("steps_s", "other_s", "share"),
    [
        (19, 1, 1),  # within the grace period
        (30, 1, 0.3),  # 1 + 0.3 x 30 is the others' time
        (900, 1, SHORTEST_SHARE),
        (9, 100, 1),  # a slow line: fewer steps would not help
        (48, 24, 0.25),  # the other work alone is too long
    ],
)
def test_the_portion_makes_a_task_as_long_as_the_others(steps_s, other_s, share):
    usual = Pace(steps_s=9, other_s=1)
    state = state_with(a=usual, b=usual, slow=Pace(steps_s=steps_s, other_s=other_s))
    assert task_for(state, "slow").portion.share == share
    assert task_for(state, "a").portion.share == 1


@pytest.mark.parametrize(("whole_s", "last_share", "is_short"), [(19, 1, False), (19, 0.5, True), (14, 0.5, False)])
def test_an_owner_returns_to_whole_tasks_only_if_it_clearly_keeps_up(whole_s, last_share, is_short):
    usual = Pace(steps_s=10)
    state = state_with(a=usual, b=usual, slow=Pace(steps_s=whole_s, share=last_share))
    assert (task_for(state, "slow").portion.share < 1) == is_short


@pytest.mark.parametrize(("slower_by", "is_late"), [(7, False), (9, True)])
def test_no_round_takes_nearly_twice_as_long_for_a_short_task(images, tmp_path, slower_by, is_late):
    """The shortest task takes 1.4 or 1.8 times as long as the others', and both fit into the grace period."""
    federation = scripted(tmp_path, images, SLOW | {"west": slower_by})
    _, _, *later = updates(federation.run(experiment({"versions": 20, "min_updates": 2})))["west"]
    assert {(update.share, bool(update.lag)) for update in later} == {(SHORTEST_SHARE, is_late)}


@pytest.mark.parametrize(
    ("other_s", "earlier_s", "too_slow"), [(18, 19, set()), (100, 101, {"slow"}), (100, None, set()), (100, 10, set())]
)
def test_no_round_waits_for_a_slow_line_that_is_known_to_miss_it(other_s, earlier_s, too_slow):
    usual = Pace(steps_s=9, other_s=1)
    state = state_with(a=usual, b=usual, slow=Pace(steps_s=1, other_s=other_s, earlier_s=earlier_s))
    tasks = [task_for(state, client) for client in ("a", "slow")]
    assert [task.portion.share for task in tasks] == [1, 1]
    assert short_tasks.too_slow(state, tasks, tasks[0].group) == too_slow


@pytest.mark.parametrize(("weight", "share"), [(3, SHORTEST_SHARE), (4, 1)])
def test_an_owner_with_most_of_the_images_keeps_whole_tasks(weight, share):
    state = state_with(**dict.fromkeys("abc", Pace(steps_s=1)), slow=Pace(steps_s=6, weight=weight))
    assert task_for(state, "slow").portion.share == share


@pytest.mark.parametrize("count", [1, 3, 7, 50, 333])
@pytest.mark.parametrize("steps_s", [30, 900])
def test_a_slow_owner_goes_through_all_its_images(count, steps_s):
    state = state_with(fast=Pace(steps_s=10), slow=Pace(steps_s=steps_s))
    examples, seen, done = Examples(torch.zeros(count, 1), torch.zeros(count)), set(), 0.0
    while done < 0.999:
        task = task_for(state, "slow")
        steps = LocalSteps(task.portion, seed=1)
        (batches,) = steps.choose(lambda draw: epochs(examples, Recipe(batch=4), draw), torch.Generator())
        seen |= set(torch.cat(batches).tolist())
        done += task.portion.share
        seconds = steps_s * task.portion.share
        result = ClientResult(client="slow", weight=1, steps=len(batches), training_s=seconds)
        applied(state, Timed(task, result, seconds, is_simulated=False))
        assert task.portion.share < 1
    assert seen == set(range(count))


def test_a_quarter_of_the_steps_moves_the_model_half_as_far_as_all():
    examples, recipe = Examples(torch.ones(8, 1), torch.zeros(8, dtype=torch.int64)), Recipe(batch=1, lr=1e-4)
    moved = []
    for share in (1, 0.25):
        model = torch.nn.Linear(1, 2, bias=False)
        torch.nn.init.zeros_(model.weight)
        fit(model, examples, recipe, torch.Generator(), steps=LocalSteps(Portion(share=share)))
        moved.append(float(model.weight.detach().norm()))
    assert moved[1] == pytest.approx(moved[0] / 2, rel=0.01)


def test_short_tasks_with_balanced_classes_keep_drawing_new_images():
    examples = Examples(torch.zeros(100, 1), (torch.arange(100) < 20).long())
    draw, seen = partial(epochs, examples, Recipe(batch=4, class_weight="balanced")), set()
    for task in range(100):
        (batches,) = LocalSteps(Portion(start=task / 5, share=0.2)).choose(draw, torch.Generator())
        seen |= set(torch.cat(batches).tolist())
    assert seen == set(range(100))


def test_a_site_with_a_min_count_takes_whole_tasks(images, tmp_path):
    federation = four(tmp_path, images, seconds=SLOW, settings={"west": {"policy": {"min_count": 2}}})
    found = shares(federation.run(experiment()))
    assert len(found["west"]) >= 3
    assert {task.portion.share for task in federation.sent if task.portion} == {1}
