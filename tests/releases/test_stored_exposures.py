"""Opens `exposed_runs_of_0_39.tar.xz`, which commit 6aef4b13 wrote, with what Quorate no longer does.

It has the stores, the folders `runs/`, and the private folders of four sites. `first` is a masked run without south.
`second` has south too, so it paused until its operator agreed to expose that site. The coordinator added the noise of
`noisy`, which was interrupted after version 1 of 3. expected.json has their experiments, and what that commit said.
"""

import json
import shutil
from pathlib import Path

import pytest

from quorate import ConfigError
from quorate.orchestrator.run import stored_experiment
from quorate.schemas.messages import read_message
from quorate.schemas.migrations import exposures, leftovers, sums
from quorate.workers.governance.approvals import experiment_hash
from tests.support.hospitals import Federation
from tests.support.messages import TASK
from tests.support.objectives import command
from tests.support.product import Event, Policy, Stop, read, run_folder
from tests.support.small_runs import events
from tests.support.stored_samples import unpack


@pytest.fixture
def expected(tmp_path, monkeypatch):
    unpack("exposed_runs_of_0_39.tar.xz", tmp_path)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_BLOBS", f"file:{tmp_path / 'blobs'}")
    monkeypatch.setenv("QUORATE_STATE", f"file:{tmp_path / 'state'}")
    return json.loads(Path("expected.json").read_text())


@pytest.fixture
def sites(expected, tmp_path):
    return Federation(tmp_path, tmp_path / "images")


def words(*arguments):
    return " ".join(command(*arguments).split())


def as_site(name):
    """Make the present folder that of a site."""
    Path("site.yaml").write_text(json.dumps({"data": {"params": {"root": f"images/{name}"}}, "private": name}))


def test_the_exposures_of_a_report_become_its_first_warnings(expected):
    report = run_folder.read_report(Path("runs/second/report.json"))
    (exposure,), (first, paused) = expected["exposures"], report.warnings
    assert exposures.grave(report.warnings) == [first] and exposure in first and "south" in paused
    assert report.accuracy.final == expected["accuracy"]
    assert not run_folder.read_report(Path("runs/first/report.json")).warnings


def test_the_journal_gives_the_same_warning_and_passes_the_audit(expected, sites):
    (exposure,) = expected["exposures"]
    assert exposure in words("report", "second")
    shutil.rmtree("runs/second")
    report = sites.run(read(expected["values"]["second"], "second", {}), name="second").report
    assert (report.status, report.accuracy.final) == ("finished", expected["accuracy"])
    assert exposure in report.warnings[0] and "paused" in report.warnings[1]


def test_only_the_last_findings_of_a_journal_count_and_earlier_runs_are_not_grave():
    old, new = {"case": "missed", "sites": ["east"]}, {"case": "classes", "sites": ["west"], "classes": ["rare"]}
    earlier = {"case": "constants", "sites": ["south"], "runs": ["may"], "is_earlier": True}
    findings = ({"exposures": [old]}, {"exposures": [earlier, new | {"cause": "folds"}], "note": "9 images changed"})
    warnings = exposures.in_journal(Event(event="exposed", at=0, wall=0, version=1, facts=facts) for facts in findings)
    of_class, of_earlier_run, note = warnings
    assert all(word in of_class for word in ("west", "'rare'", "fold")) and "east" not in str(warnings)
    assert "south" in of_earlier_run and "may" in of_earlier_run and note == "9 images changed"
    assert exposures.grave(warnings) == [of_class]


@pytest.mark.usefixtures("expected")
def test_a_report_with_damaged_findings_is_refused():
    file = Path("runs/second/report.json")
    file.write_text(json.dumps(json.loads(file.read_text()) | {"exposures": [{"sites": 3}]}))
    with pytest.raises(ConfigError, match="is not a report"):
        run_folder.read_report(file)


def test_a_ledger_keeps_what_its_site_was_told(expected):
    as_site("south")
    (told,) = expected["told"]
    assert told in words("ledger") and told in words("ledger", "second")


def test_a_run_whose_coordinator_added_the_noise_keeps_its_hash_and_ends_with_its_last_version(expected, sites):
    stored = stored_experiment(sites.runtime(), "noisy")
    assert experiment_hash(stored) == expected["hash"]
    outcome = sites.run(stored, name="noisy")
    (finished,) = events(outcome.events, "finished")
    assert (outcome.report.status, outcome.report.version) == ("finished", 1)
    assert finished.facts["cause"] == Stop.CANNOT_RESUME and sums.SERVER_NOISE in outcome.report.reason
    assert outcome.report.privacy.participations == 1 and "train" not in {task.kind for task in sites.sent}


def test_a_task_that_has_waited_with_a_notice_can_still_be_read():
    stored = TASK.model_dump(mode="json") | {"notice": {"exposures": ["south missed some masked sums"], "members": 4}}
    assert read_message(json.dumps(stored)) == TASK


def test_a_new_run_whose_owners_add_the_noise_is_another_experiment(expected, sites):
    stored = stored_experiment(sites.runtime(), "noisy")
    assert experiment_hash(stored.model_copy(update={"legacy": ("defaults",)})) != expected["hash"]


def test_a_file_may_say_that_owners_add_the_noise_but_not_that_the_coordinator_does(expected):
    values, privacy = expected["values"]["noisy"], {"epsilon": 8, "unit": "client"}
    plain, by_clients = (read(values | {"privacy": privacy | more}, "r", {}) for more in ({}, {"noise_by": "clients"}))
    assert by_clients == plain
    with pytest.raises(ConfigError, match="leave out noise_by") as refusal:
        read(values | {"privacy": privacy | {"noise_by": "server"}}, "r", {})
    assert "\n" not in str(refusal.value)


@pytest.mark.parametrize(
    ("written", "level"), [({"same_members": True}, "masks"), ({"same_members": True, "epsilon": 3}, "noise")]
)
def test_a_policy_that_demanded_the_same_members_needs_masks(written, level):
    policy = Policy.model_validate(written | {"share_lone_labels": True})
    assert (policy.protection, policy.needs_masks) == (level, True)
    assert Policy.model_validate({"same_members": False, "masks": True}).level == "masks"


@pytest.mark.usefixtures("expected")
def test_delete_takes_the_record_of_its_run_and_no_other():
    def records():
        return sorted(file.name.partition("-")[0] for file in Path("blobs", leftovers.MEMBERS).iterdir())

    assert records() == ["first", "noisy", "second"]
    command("delete", "second", "--yes")
    assert records() == ["first", "noisy"]
    assert not leftovers.of_run("a", ["members/a-2-1700000000.000000.json"]), "that is the run a-2"


@pytest.mark.usefixtures("expected")
def test_delete_at_a_site_takes_the_list_of_its_images():
    as_site("south")
    history = Path("south", leftovers.IMAGE_HISTORY)
    assert any(history.iterdir())
    command("delete", "second", "--yes")
    assert not history.exists()
