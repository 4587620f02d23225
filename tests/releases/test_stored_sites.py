"""Sites of commit 6aef4b13 keep their protection, and wait if they have chosen none.

`starts_of_0_39.json` has some policies, each with the record that the commit wrote for a site with a ledger.
"""

import json
from pathlib import Path

import pytest

from quorate.schemas.experiment import SiteData
from quorate.workers.governance.last_start import LastStart
from quorate.workers.governance.ledger import FILE
from quorate.workers.governance.site_file import read_site_file
from tests.support.stored_samples import unpack

STARTS = json.loads(Path(__file__).with_name("starts_of_0_39.json").read_text())
LEVELS = {"masks": "masks", "same members": "masks", "epsilon": "noise", "all": "noise"}


def stored(name, folder):
    record = LastStart("north", folder, folder / "cache")
    record.places[0].parent.mkdir()
    record.places[0].write_text(json.dumps(STARTS[name]["record"]))
    (folder / "private").mkdir()
    (folder / "private" / FILE).write_text("a line\n")
    return record


def site(folder, policy):
    return SiteData(data={"params": {"root": "images"}}, private=folder / "private", policy=policy)


@pytest.mark.parametrize("name", LEVELS)
def test_an_owner_who_wrote_masks_or_a_budget_has_chosen_and_is_asked_before_a_lower_level(tmp_path, name):
    record, unchanged = stored(name, tmp_path), site(tmp_path, STARTS[name]["policy"])
    assert unchanged.policy.level == LEVELS[name]
    assert not record.lacks_choice(unchanged) and not record.weakenings(unchanged)
    assert "policy.protection" in record.weakenings(site(tmp_path, {"protection": "none"}))[0]


def test_a_stored_budget_keeps_its_accounting(tmp_path):
    record = stored("epsilon", tmp_path)
    for policy in ({}, {"protection": "noise", "epsilon": 16}):
        (change,) = record.weakenings(site(tmp_path, policy))
        assert "policy.accounting" in change


@pytest.mark.parametrize("name", ["plain", "approve", "own model"])
def test_any_other_site_waits_for_a_choice_and_then_needs_no_confirmation(tmp_path, name):
    record, policy = stored(name, tmp_path), STARTS[name]["policy"]
    assert record.lacks_choice(site(tmp_path, policy))
    chosen = site(tmp_path, policy | {"protection": "none"})
    assert not record.lacks_choice(chosen) and not record.weakenings(chosen)
    (tmp_path / "private" / FILE).unlink()
    assert "ledger" in record.weakenings(chosen)[0]


def test_a_weakening_of_which_the_owner_was_only_warned_still_counts(tmp_path):
    record = stored("only warned", tmp_path)
    assert record.lacks_choice(site(tmp_path, {})) and record.weakenings(site(tmp_path, {"protection": "none"}))


@pytest.mark.parametrize("sample", ["runs_of_0_9.tar.xz", "runs_of_0_10.tar.xz"])
def test_a_site_that_has_only_a_ledger_waits_for_a_choice(tmp_path, sample):
    unpack(sample, tmp_path, only=("site/site.yaml", f"site/private/{FILE}"))
    assert LastStart("north", tmp_path / "site", tmp_path).lacks_choice(read_site_file(tmp_path / "site/site.yaml"))
