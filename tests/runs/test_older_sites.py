"""Sites of other releases beside current ones. Two tables say what they lack."""

import re

import pytest

from quorate.schemas import releases
from quorate.schemas.experiment import Setting
from quorate.workers.execution import description, failures
from quorate.workers.execution.resources import Resources
from tests.support import sources
from tests.support.four_sites import FOUR, NARROW, images, joint, sites
from tests.support.small_runs import events

__all__ = ["images", "sites"]


def let_south_lack(monkeypatch, version, *keys):
    read = Resources.read_setting

    def as_in_that_version(resources, ref):
        for key in keys if resources.site.name == "south" else ():
            Setting.model_validate_json(resources.blobs.get(ref).replace(key.encode(), b"unknown"))
        return read(resources, ref)

    monkeypatch.setattr(Resources, "read_setting", as_in_that_version)
    monkeypatch.setattr(failures, "__version__", version)


def times_asked(sites):
    return sum((site, task.kind) == ("east", "describe") for site, task in sites.done)


@pytest.mark.parametrize("masks", [None, True])
def test_a_site_of_0_34_takes_part_in_fedclip(sites, monkeypatch, masks):
    let_south_lack(monkeypatch, "0.34.0", "restart")
    made = joint(method=NARROW, defaults="0.36", secure_aggregation=masks, rounds={"versions": 2, "restart": True})
    assert sites.run(made).report.ledger.keys() == set(FOUR)


def test_the_sites_are_asked_again_only_once_and_the_run_keeps_what_the_older_one_knows(sites, monkeypatch):
    let_south_lack(monkeypatch, "0.22.0", "restart", "zero_shot_for_visitors")
    model = {"backbone": "tests.support.toys:ToyBackbone", "zero_shot_for_visitors": 0.5}
    evaluate = {"tuning_images": 100, "every": 0}
    outcome = sites.run(
        joint(method="fedclip", defaults="0.36", model=model, evaluate=evaluate, rounds={"versions": 2})
    )
    agreed = Setting.model_validate_json(sites.runtime().blobs.get(outcome.commit.setting)).experiment
    assert outcome.report.ledger.keys() == set(FOUR) and times_asked(sites) == 2
    assert agreed.evaluate.tuning_images == 100


def test_a_run_gives_nothing_up_for_a_site_that_is_too_old_anyway(sites, monkeypatch):
    let_south_lack(monkeypatch, "0.22.0", "restart")
    outcome = sites.run(joint(method=NARROW, defaults="0.36", rounds={"versions": 2}))
    (refused,) = events(outcome.events, "refused")
    assert "narrow" in refused.facts["reason"] and times_asked(sites) == 1


def test_a_worker_of_release_1_0_gets_short_tasks_and_whole_numbers(sites, monkeypatch):
    monkeypatch.setattr(description, "__version__", "1.0.0")
    report = sites.run(joint(method=NARROW, defaults="0.36", secure_aggregation=True, rounds={"versions": 2})).report
    assert all(task.portion for task in sites.sent if task.kind == "train") and not report.split_numbers


@pytest.mark.parametrize(
    ("peer", "is_known"),
    [("0.36.9", False), ("0.4.0", False), ("", False), (0, False), ("0.37.0", True), ("1.0.0", True), (None, True)],
)
def test_whole_versions_are_compared(peer, is_known):
    assert releases.Since("0.37").is_known_to(peer) == is_known


def test_only_the_tables_compare_releases():
    comparing = re.compile(r"\bSince\(|\.release [<>]|release_of\(.*\) [<>]|version(__)?\.split")
    found = {
        path.name for path in sources.product_files().values() if comparing.search(path.read_text(encoding="utf-8"))
    }
    assert found == {"earlier_defaults.py", "releases.py", "worker_needs.py"}
