"""A site of format 11 keeps its owner's answers and its spent budget. An approval covers no more than it did."""

from pathlib import Path

import pytest
import yaml

from quorate.orchestrator.run import stored_experiment
from quorate.schemas.errors import ApprovalPending, Refused
from quorate.schemas.experiment import with_values
from quorate.schemas.migrations.experiments import stored
from quorate.schemas.privacy import Instructions
from quorate.schemas.scores.visitors import MixCounts
from quorate.workers.governance.approvals import as_agreed, experiment_hash
from quorate.workers.governance.gate import Gate
from quorate.workers.governance.site_file import read_site_file
from tests.support.messages import DESCRIBE_TASK
from tests.support.policies import unprotected
from tests.support.product import Approvals, ClientResult, Experiment, Manifest, read
from tests.support.stored_format_11 import SITES, open_sites

HASHES = [
    ({"method": {"name": "logistic"}, "objective": "multi_label"}, "ddaa9844d9f9bdb8"),
    (
        {"method": {"name": "logistic"}, "objective": "multi_label", "evaluate": {"thresholds": "auto", "score": "f1"}},
        "ca15592c9ee73838",
    ),
    (
        {
            "method": {"name": "fedavg"},
            "privacy": {"epsilon": 2},
            "secure_aggregation": {"running_sum": True},
            "evaluate": {"per_class": False},
        },
        "4c92119fff1897db",
    ),
    (
        {
            "method": {"name": "lora"},
            "augment": ["crop"],
            "device": "cuda",
            "start_from": "x",
            "evaluate": {"test_share": 0.2, "alone": False},
        },
        "da1812347e276d94",
    ),
    (
        {
            "method": {"name": "fedclip"},
            "model": {"backbone": {"name": "a/b", "params": {"reduced_decoding": False}}, "fit": "pad"},
        },
        "b59e31b4360840ba",
    ),
    (
        {
            "method": {"name": "fedavg"},
            "model": {"backbone": {"name": "a/b"}, "standardise": True, "zero_shot_for_visitors": 0.5},
        },
        "aca2ac49dff189d0",
    ),
]


@pytest.fixture
def run(name, tmp_path, monkeypatch):
    return open_sites(name, tmp_path, monkeypatch)


def north():
    """Its owner has chosen `none` after the upgrade, unless the policy had a level."""
    written = yaml.safe_load(Path("north.yaml").read_text())
    Path("north.yaml").write_text(yaml.safe_dump(written | {"policy": unprotected(written["policy"])}))
    return read_site_file(Path("north.yaml"))


def ask(run, experiment):
    """Ask north to begin a new run. Raises what its gate raises."""
    enrolment = north().key_holder
    protection = Instructions(public_key=enrolment.public_key) if enrolment else None
    task = DESCRIBE_TASK.model_copy(update={"run": "new", "protection": protection})
    gate = Gate(north(), run.sites.runtime().stream)
    gate.begin(task)
    gate.admit(task, experiment)
    return gate


def as_new(run, changes):
    """The stored experiment with these changes, as a new run would send it."""
    return with_values(stored_experiment(run.sites.runtime(), "r"), {"legacy": (), **changes})


@pytest.mark.parametrize("name", SITES)
def test_requests_and_runs_keep_their_hashes(run):
    """A run that has not yet begun makes its setting from the stored experiment."""
    approvals = Approvals(Path("north"))
    assert approvals.requests().keys() == {file.stem for file in approvals.folder.glob("*.json")}
    sha256 = experiment_hash(stored_experiment(run.sites.runtime(), "r"))
    assert approvals.is_approved(sha256)
    assert {line["experiment"] for line in run.expected["ledger"] if line["run"] == "r"} == {sha256}


@pytest.mark.parametrize("name", ["0.39"])
def test_a_new_run_of_a_file_that_resolves_as_it_did_is_still_approved(run):
    ask(run, run.experiment)
    assert as_agreed(run.experiment, north()).use_all_labels == bool(run.experiment.use_all_labels)


@pytest.mark.parametrize("name", ["0.39"])
@pytest.mark.parametrize("visitors", [0, 0.5])
def test_a_refusal_stays(run, visitors):
    """The stored hash did not depend on `zero_shot_for_visitors`."""
    refused = read(run.values | {"seed": 1}, "r", {})
    with pytest.raises(Refused, match="has refused"):
        ask(run, with_values(refused, {"model.zero_shot_for_visitors": visitors}))


@pytest.mark.parametrize("name", ["plain", "0.3", "0.39-masked"])
def test_a_new_run_of_a_file_that_now_gets_other_settings_is_asked_again(run):
    """`plain` gets cross-validation and personal models. "0.3" gets another split, and masks get more epochs."""
    with pytest.raises(ApprovalPending):
        ask(run, run.experiment)
    assert experiment_hash(run.experiment) in Approvals(Path("north")).requests()


@pytest.mark.parametrize("name", ["plain"])
@pytest.mark.parametrize(
    "more",
    [{"model.inner_blocks": True}, {"model.standardise": True}, {"model.zero_shot_for_visitors": 0.5},
     {"evaluate.personal": True}],
    ids=str,
)  # fmt: skip
def test_each_default_that_reveals_more_needs_a_new_approval(run, more):
    ask(run, as_new(run, {}))
    with pytest.raises(ApprovalPending):
        ask(run, as_new(run, more))


@pytest.mark.parametrize("name", ["plain"])
@pytest.mark.parametrize("was_shown", [False, True])
def test_a_run_that_calls_itself_stored_gets_no_counts_for_visitors_that_the_owner_has_not_seen(run, was_shown):
    asked = as_new(run, {"model.zero_shot_for_visitors": 0.5, "legacy": ("defaults",), "seed": 7 * was_shown})
    if was_shown:
        Approvals(Path("north")).request("new", asked)
        Approvals(Path("north")).approve(experiment_hash(asked))
    result = ClientResult(client="north", visitors={0: MixCounts.model_construct()})
    manifest = Manifest(run="new", task_id="e", attempt=1, worker="w", seconds=0, results=(result,))
    assert bool(ask(run, asked).allowed_part(manifest).results[0].visitors) == was_shown


@pytest.mark.parametrize("name", ["plain"])
def test_an_approval_does_not_cover_the_steps_of_a_stored_run(run):
    with pytest.raises(ApprovalPending):
        ask(run, as_new(run, {"legacy": ("steps",)}))


@pytest.mark.parametrize("name", ["plain"])
@pytest.mark.parametrize("value", [True, "auto"])
def test_an_approval_without_cross_validation_allows_none(run, value):
    assert as_agreed(as_new(run, {"use_all_labels": value}), north()).use_all_labels is False


@pytest.mark.parametrize("name", ["plain-private", "0.39-private"])
def test_a_spent_budget_stays_spent(run):
    with pytest.raises(ApprovalPending, match=r"has epsilon (0 of 6|2\.263 of 4\.6) left, and the run needs 3"):
        ask(run, run.experiment)


@pytest.mark.parametrize(("values", "sha256"), HASHES)
def test_keys_that_the_sample_lacks_hash_as_they_did(values, sha256):
    """Commit 6aef4b13 computed these hashes from the setting of a run."""
    values = {"name": "r", "sites": ["a"], "defaults": "0.39", "model": "tiny"} | values
    assert experiment_hash(Experiment.model_validate(stored(values)))[:16] == sha256
