"""`defaults: "0.36"` turn `rounds.restart` on for the runs that need it, and change nothing else."""

import json

import pytest

from quorate.api.functions import read
from quorate.orchestrator.experiment.loader import plan, resolve_file
from quorate.orchestrator.run import continues
from quorate.schemas.base import canonical
from quorate.schemas.errors import ConfigError
from quorate.schemas.experiment import Experiment, Setting
from quorate.workers.governance.approvals import experiment_hash
from tests.support.hospitals import BACKBONE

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
    "do not go on": {"rounds": {"min_updates": 0}},
    "simulation": {"sites": None, "data": {"params": {"root": "nowhere"}}, "rounds": {"in_flight": 4}},
}


def resolved(changes, defaults="0.36", **rounds) -> Experiment:
    return read(FEDCLIP | changes | {"defaults": defaults, "rounds": changes.get("rounds", {}) | rounds}, "r", {})


def as_sent(experiment: Experiment) -> bytes:
    return canonical(Setting(experiment=experiment))


@pytest.mark.parametrize("changes", NEEDING)
def test_a_method_that_needs_every_owner_in_round_1_gets_a_restart_and_keeps_its_approval(changes):
    new, old = resolved(changes), resolved(changes, "0.32")
    assert new.rounds.restart and not old.rounds.restart and b"restart" not in canonical(old)
    assert as_sent(resolved(changes, restart=False)) == as_sent(old) != as_sent(new)
    sent = (Setting.model_validate_json(as_sent(experiment)).experiment for experiment in (new, old))
    assert len(set(map(experiment_hash, sent))) == 1


@pytest.mark.parametrize(("reason", "changes"), OTHERS.items())
def test_workers_get_any_other_experiment_as_before_and_the_key_is_refused_there(reason, changes):
    assert as_sent(resolved(changes)) == as_sent(resolved(changes, "0.32"))
    with pytest.raises(ConfigError, match=f"rounds.restart is true, but .*{reason}"):
        resolved(changes, restart=True)


def test_older_defaults_take_the_written_key_or_say_why_not(tmp_path):
    assert resolved({}, "0.32", restart=True).rounds.restart
    (file := tmp_path / "r.yaml").write_text(
        json.dumps(FEDCLIP | {"rounds": {"floor": 3, "quorum": 3, "restart": True}})
    )
    found = resolve_file(file)
    assert [one.key for one in found.adjustments] == ["rounds.restart"] and not found.experiment.rounds.restart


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
    assert not unset.rounds.restart and as_sent(written) == as_sent(unset)
    assert [any("rounds.restart" in said for said in plan(e).warnings) for e in (unset, written)] == [False, True]
    assert continues(written, unset), "release 0.37 has stored the key"
