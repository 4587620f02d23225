"""`rounds.restart` is on for the runs that need it, and for no others."""

import pytest

from quorate import ConfigError
from quorate.orchestrator.run import continues
from quorate.protection.choice import protection_of
from quorate.workers.governance.approvals import experiment_hash
from tests.support.hospitals import BACKBONE
from tests.support.product import Experiment, canonical, plan, read

FOUR = ["a", "b", "c", "d"]
FEDCLIP = {"name": "r", "sites": FOUR, "model": BACKBONE, "method": "fedclip"}
LORA = {"method": "lora"}
NEEDING = [{}, LORA, LORA | {"sites": FOUR[:2]}]
OTHERS = {
    "no new start": {"method": "logistic"},
    "method fedavg": {"method": "fedavg"},
    "private": {"method": "logistic", "privacy": {"epsilon": 3, "unit": "image"}},
    "floor is 3": {"sites": FOUR[:3], "rounds": {"floor": 3}},
    "floor is 1": LORA | {"sites": FOUR[:1]},
    "quorum": {"rounds": {"quorum": 4}},
    "do not go on": {"evaluate": {"every": 1, "patience": 2}},
    "simulation": {"sites": None, "data": {"params": {"root": "nowhere"}}, "rounds": {"in_flight": 4}},
}


def resolved(changes, **rounds) -> Experiment:
    return read(FEDCLIP | changes | {"rounds": changes.get("rounds", {}) | rounds}, "r", {})


@pytest.mark.parametrize("changes", NEEDING)
def test_a_method_that_needs_every_owner_in_round_1_gets_a_restart_and_keeps_its_approval(changes):
    on, off = resolved(changes), resolved(changes, restart=False)
    assert on.rounds.restart and not off.rounds.restart
    assert experiment_hash(on) == experiment_hash(off)


@pytest.mark.parametrize(("reason", "changes"), OTHERS.items())
def test_any_other_run_has_no_restart_and_refuses_the_key(reason, changes):
    assert not resolved(changes).rounds.restart
    with pytest.raises(ConfigError, match=f"rounds.restart is true, but .*{reason}"):
        resolved(changes, restart=True)


@pytest.mark.parametrize("restart", [False, True])
def test_a_dump_that_is_read_again_keeps_the_key(restart):
    experiment = resolved({}, restart=restart)
    assert canonical(read(experiment.model_dump(mode="json"), "r", {})) == canonical(experiment)


def test_a_run_that_gets_more_sites_goes_on_without_a_restart():
    stored, grown = resolved(LORA | {"sites": FOUR[:1]}), resolved(LORA)
    assert grown.rounds.restart and not grown.continuing(stored).rounds.restart
    assert continues(stored, grown)


@pytest.mark.parametrize("method", ["logistic", "fedclip", "lora"])
def test_with_masks_the_key_is_off_and_a_written_one_only_warns(method):
    masked = {"method": method, "secure_aggregation": True}
    unset, written = resolved(masked), resolved(masked, restart=True)
    assert not unset.rounds.restart and not protection_of(written).limits.may_restart
    assert [any("rounds.restart" in said for said in plan(e).warnings) for e in (unset, written)] == [False, True]
    assert continues(written, unset)
