"""A site has a budget by default, and its owner is asked before a run exceeds it."""

import json
import re
from contextlib import nullcontext
from datetime import UTC, datetime, timedelta

import pytest

from quorate.protection.accounting import cost_of, epsilon_of
from quorate.schemas.errors import ApprovalPending
from quorate.schemas.site_records import SentRecord
from quorate.workers.governance import budget
from quorate.workers.governance.approvals import experiment_hash
from quorate.workers.governance.site_file import read_site_file
from tests.support.product import Ledger
from tests.support.site_federation import command
from tests.support.toys import experiment

PRIVATE = {"method": {"name": "clipped_logistic"}, "privacy": {"epsilon": 8}}
COST = cost_of(8, 1e-5)
FITTING = next(runs for runs in range(9) if epsilon_of((runs + 1) * COST, 1e-5) > 16)


@pytest.fixture(autouse=True)
def default_site(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "site.yaml").write_text("data: {params: {root: images}}\n")


def spend(run):
    """A whole run with epsilon 8, an hour ago. Raises ApprovalPending."""
    site, asked = read_site_file(), experiment(**PRIVATE)
    ledger, sha256 = Ledger(site.private), experiment_hash(asked)
    budget.check(site, ledger.spending(), (run, sha256), asked, "train")
    charge = {"epsilon": 8, "delta": 1e-5, "noise_multiplier": COST**-0.5, "release": "all", "protection": "noise"}
    sent = {"what": "update", "to": "key", "bytes": 1, "sha256": sha256, "experiment": sha256}
    ledger.append(SentRecord(time=datetime.now(UTC) - timedelta(hours=1), run=run, **sent, **charge))


@pytest.fixture
def spent():
    for number in range(FITTING):
        spend(f"run-{number}")
    with pytest.raises(ApprovalPending, match=r"of 16 left.*quorate approve"):
        spend("more")


def test_exact_accounting_fits_more_runs_than_their_sum_and_the_ledger_shows_the_level(spent):
    assert 8 * FITTING >= 16 > epsilon_of(FITTING * COST, 1e-5)
    said = command("ledger").stdout
    assert re.search(r"run-0 +noise ", said) and " of 16" in said
    assert json.loads(command("ledger", "--json").stdout)[0]["protection"] == ["noise"]


def test_the_owner_sees_the_new_total_and_a_yes_holds_for_that_run_alone(spent):
    assert re.search(r"more +clipped_logistic +waits", command("approve").stdout)
    said = " ".join(command("approve", "more", typed="n\n").stdout.split())
    total = float(re.search(r"up to ([\d.]+\d)", said)[1])
    assert 0 <= total - epsilon_of((FITTING + 1) * COST, 1e-5) < 0.01 and "level: noise" in said
    with pytest.raises(ApprovalPending):
        spend("more")
    command("approve", "more", "--yes")
    assert "waits" not in command("approve").stdout.partition("no experiment waits")[0]
    with pytest.raises(ApprovalPending):
        spend("again")
    spend("more")
    spend("more")
    command("approve", "more", "--revoke")
    with pytest.raises(ApprovalPending):
        spend("more")


def test_two_yeses_never_add_up_to_more_than_the_owner_was_shown(spent):
    with pytest.raises(ApprovalPending):
        spend("other")
    command("approve", experiment_hash(experiment(**PRIVATE))[:12], "--yes")
    spend("more")
    with pytest.raises(ApprovalPending):
        spend("other")


def ask(run, epsilon):
    site, asked = read_site_file(), experiment(**PRIVATE | {"privacy": {"epsilon": epsilon}})
    budget.check(site, Ledger(site.private).spending(), (run, experiment_hash(asked)), asked, "describe")


def test_a_run_above_epsilon_8_needs_a_yes_of_its_own_although_it_fits_into_the_budget():
    ask("usual", 8)
    with pytest.raises(ApprovalPending, match=r"epsilon 8 .* needs 8\.5.*quorate approve"):
        ask("large", 8.5)
    assert re.search(r"large +clipped_logistic +waits", command("approve").stdout)
    assert "up to 8.5" in " ".join(command("approve", "large", "--yes").stdout.split())
    ask("large", 8.5)
    for run, epsilon in (("another", 8.5), ("large", 9)):
        with pytest.raises(ApprovalPending):
            ask(run, epsilon)


@pytest.mark.parametrize(
    ("policy", "is_asked"),
    [("epsilon: 100", True), ("run_epsilon: 11", True), ("run_epsilon: 12", False), ("approve: true", False)],
)
def test_only_a_policy_about_single_runs_spares_that_question(tmp_path, policy, is_asked):
    (tmp_path / "site.yaml").write_text(f"data: {{name: folder}}\npolicy: {{protection: noise, {policy}}}\n")
    with pytest.raises(ApprovalPending) if is_asked else nullcontext():
        ask("large", 12)
    assert ("waits" in command("approve").stdout.partition("no experiment waits")[0]) == is_asked


def test_a_yes_to_exceed_the_budget_covers_a_run_above_epsilon_8():
    with pytest.raises(ApprovalPending, match="of 16 left"):
        ask("huge", 20)
    command("approve", "huge", "--yes")
    ask("huge", 20)
