"""FedCLIP's narrow gate ends when it has learned, and its width follows the classes."""

import pytest
import torch
from safetensors.torch import load_file

import quorate
from quorate import QuorateError
from quorate.learning.methods._training_error import ERROR, followed
from quorate.learning.methods.fedclip import FedClip
from quorate.plugin import Recipe
from quorate.schemas.presets import HIDDEN_UNITS
from tests.support import toys
from tests.support.four_sites import FOUR, NARROW, images, joint, sites
from tests.support.hospitals import BACKBONE
from tests.support.product import Stop
from tests.support.small_runs import events

__all__ = ["images", "sites"]


@pytest.mark.parametrize("masks", [False, True])
def test_the_stale_model_of_a_slow_site_holds_back_neither_the_error_nor_the_end(sites, masks):
    sites.seconds = dict.fromkeys(FOUR, 1.0)

    def slow_down(event):
        if event.event == "committed":
            sites.seconds["west"] = 3.0 if event.version in (2, 6) else 1.0

    made = joint(method=NARROW, secure_aggregation=masks, rounds={"min_updates": 2})
    outcome = sites.run(made, watch=slow_down)
    closed = [e.facts for e in events(outcome.events, "closed")]
    assert closed[2]["stand_ins"] == closed[-1]["stand_ins"] == ["west"]
    assert [facts["change"] for facts in closed] == pytest.approx([0.5**n for n in range(1, len(closed) + 1)], abs=1e-4)
    assert len(closed) == 7 and outcome.report.reason == Stop.SETTLED.words()


def test_a_run_that_has_not_learned_goes_on(sites, tmp_path):
    sites.images = toys.paint(tmp_path / "swapped", domains=["east"], per_class=5)
    first, second, _ = sorted((sites.images / "east").iterdir())
    first.rename(tmp_path / "aside")
    second.rename(first)
    (tmp_path / "aside").rename(second)
    timid = NARROW | {"params": NARROW["params"] | {"lr": 1e-7}}
    assert sites.run(joint(method=timid, sites=["east"], rounds={"versions": 9})).report.version == 9


@pytest.mark.parametrize(("classes", "units"), [(2, 8), (17, 8), (81, 40), (200, 64)])
def test_the_width_follows_the_classes(classes, units):
    method = FedClip(FedClip.Params(**joint(method=NARROW).method.params))
    assert len(method.init(toys.setting(classes=classes)).tensors["all"][HIDDEN_UNITS]) == units


def test_a_continued_gate_keeps_its_width_with_more_classes(images, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    experiment = {"data": {"params": {"root": str(images / "east")}}, "method": NARROW}
    experiment |= {"model": {"backbone": BACKBONE}, "rounds": {"versions": 1}, "evaluate": {"final": False}}
    quorate.run(experiment, name="first", verbose=False)
    classes = [*toys.COLOURS, *(f"class {n}" for n in range(20))]
    second = quorate.run(experiment, start_from="first", model={"classes": classes}, verbose=False)
    assert len(load_file(second.folder / "adapter.safetensors")[HIDDEN_UNITS]) == 8


def test_a_written_false_turns_the_ending_off():
    experiment = joint(method=NARROW | {"params": NARROW["params"] | {"track_error": False}})
    assert not experiment.method.params["track_error"] and experiment.rounds.tolerance is None


@pytest.mark.parametrize(
    ("classes", "before", "own", "share", "after"),
    [(3, 1, 0, 1, 1 / 2), (81, 1, 0, 1, 2 / 3), (3, 1 / 12, 0, 0.5, 1 / 24), (3, 0, 0.5, 1, 0.25), (3, 0, 0, 0.1, 0)],
)
def test_the_learning_rate_follows_the_joint_error_or_a_higher_own_one(classes, before, own, share, after):
    client = toys.client(toys.setting(classes=classes), "east", {ERROR: torch.tensor([float(before)])})
    recipe, tracked = followed(client, Recipe(lr=1), own)
    assert (recipe.lr, float(tracked[ERROR])) == pytest.approx((share, after))


@pytest.mark.parametrize("hidden", ["wide", 0, 99_999])
def test_a_wrong_width_is_refused_with_both_forms(hidden):
    with pytest.raises(QuorateError, match="hidden: write a whole number from 1 to 1024, or auto"):
        joint(method=NARROW | {"params": NARROW["params"] | {"hidden": hidden}})
